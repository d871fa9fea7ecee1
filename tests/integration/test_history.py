"""The run history on real nodes: restarts, failovers, snapshots, the budget and a full disk."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from coord.cli.exits import CommandError
from coord.client import Client, CoordError, FailedPreconditionError, Stale
from coord.client.erasure.eraser import Eraser
from coord.client.erasure.planning import Selection
from coord.node.history import copier, history
from coord.node.history.search import list_runs
from coord.node.history.terms import Filter
from coord.storage.values import front
from tests.support.backup_files import restore_into
from tests.support.disk_nodes import DiskNodes
from tests.support.history import finish, ids
from tests.support.pages import Shell
from tests.support.people import files_with
from tests.support.value_machine import QUICK
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]


@pytest.fixture(autouse=True)
def _work_often(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(front, "ValueLimits", lambda: replace(QUICK, collect_s=0.01))
    monkeypatch.setattr(history, "_TICK_S", 0.02)
    monkeypatch.setattr(copier, "_POLL_S", 0.05)


async def finish_large(client: Client, number: int) -> tuple[str, bytes]:
    payload = Random(number).randbytes(60_000)
    return await finish(client, payload=payload, retention_ms=1), payload


async def test_values_outlive_the_state_and_a_restart_until_they_are_evicted(
    tmp_path: Path,
) -> None:
    async with DiskNodes(tmp_path) as nodes, nodes.client() as client:
        await nodes.serving()
        await client.history.configure(budget_bytes=1 << 20)
        task_id, payload = await finish_large(client, 0)
        await eventually(lambda: nodes.nodes["n1"].server.history.value_bytes == 120_000)
        await nodes.stop()
        await nodes.serving()
        server = nodes.nodes["n1"].server
        values = server.backend.values
        await finish_large(client, 1)
        await eventually(lambda: server.history.value_bytes == 240_000)
        found = await client.history.get(task_id)
        assert (found.input, found.result) == (payload, payload.upper())
        assert (await client.history.status()).gaps == ()

        for number in range(2, 20):
            task_id, payload = await finish_large(client, number)
        await eventually(lambda: not len(values.inventory))
        await eventually(lambda: values.used_bytes - values.reusable_bytes < 1 << 20)
        # The values just adopted count first; the next tick evicts for them.
        kept = server.history
        await eventually(lambda: kept.usage.database_bytes + kept.value_bytes <= 1 << 20)
        status = await client.history.status()
        assert status.used_bytes <= 1 << 20
        assert [gap.reason for gap in status.gaps] == ["evicted"]
        assert (await client.history.get(task_id)).input == payload

        server.backend.quota._free_disk_bytes = lambda: 1_000_000
        await eventually(
            lambda: not server.history.usage.records and not server.history.value_bytes
        )
        assert "disk is nearly full" in (await client.history.status()).problem


async def test_a_failover_keeps_the_history_and_a_snapshot_brings_erasures(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(copier, "LOWEST_LEVEL", 1_000)  # so that the gap stays
    async with DiskNodes(tmp_path, 3, snapshot_entries=100, keep_entries=1) as nodes:
        await nodes.serving()
        async with nodes.client() as client:
            kept, erased, _ = [await finish(client, queue) for queue in ("a", "a", "deleted")]
            servers = {node_id: node.server for node_id, node in nodes.nodes.items()}
            await eventually(
                lambda: all(one.history.usage.records == 3 for one in servers.values())
            )
            absent = next(one for one in servers if servers[one].leadership.is_leader)
            last_index = servers.pop(absent).replicator.status().last_log_index
            await nodes.stop(absent)

            assert await client.history.erase(erased)
            await client.queues.delete("deleted")
            missed = await finish(client, "a")
            while any(
                one.replicator.status().first_log_index < last_index + 50
                for one in servers.values()
            ):
                await client.kv.put("key", "value")
            assert await ids(client) == [kept, missed]
            assert (await client.history.list()).gaps == ()
            finished_ms = (await client.history.get(missed)).run.finished_unix_ms

        await nodes.serving(absent)
        back = nodes.nodes[absent].server
        await eventually(lambda: back.replicator.status().snapshot_index > last_index)
        await nodes.stop(*servers)
        async with nodes.client(absent) as alone:
            page = await alone.history.list(stale=Stale())
        assert [run.id for run in page.runs] == [kept]
        (gap,) = page.gaps
        assert (gap.reason, gap.from_unix_ms <= finished_ms <= gap.to_unix_ms) == ("snapshot", True)


async def test_an_erased_value_leaves_the_value_store(tmp_path: Path) -> None:
    async with DiskNodes(tmp_path) as nodes, nodes.client() as client:
        await nodes.serving()
        task_id = await finish(client, payload=b"annika" * 300, retention_ms=1)
        await eventually(lambda: files_with(nodes.data() / "values", "annika"))
        await eventually(lambda: not nodes.nodes["n1"].server.backend.state.tasks)
        await client.history.erase(task_id)
        await eventually(lambda: not files_with(nodes.data() / "values", "annika"))


async def test_a_node_restarts_with_a_log_that_a_wipe_has_emptied(tmp_path: Path) -> None:
    async with DiskNodes(tmp_path) as nodes, nodes.client() as client:
        await nodes.serving()
        kept = await finish(client, payload=b"bobby" * 300)
        await finish(client, labels={"user": "annika"}, error="annika")
        fragment = b"nik".hex()[2:]  # the index shares the prefixes of its terms
        await eventually(lambda: files_with(nodes.data() / "history", fragment))
        eraser = Eraser(client._core, Selection({"user": "annika"}))
        await eraser.wait(revision := await eraser.erase(0))
        await nodes.stop()
        assert not files_with(nodes.data(), "annika")
        assert not files_with(nodes.data() / "history", fragment)
        await nodes.serving()
        assert (await client.history.get(kept)).input == b"bobby" * 300
        assert (await eraser.wait(revision))[0].wiped_revision == revision


async def test_the_history_survives_replacing_every_node(tmp_path: Path) -> None:
    async with (
        DiskNodes(tmp_path, 3, snapshot_entries=100, keep_entries=1) as nodes,
        nodes.client() as client,
    ):
        await nodes.serving()
        task_id, payload = await finish_large(client, 0)
        kept = [task_id, await finish(client, error="card expired", labels={"user": "bob"})]
        for name in ("annika", "carmen"):
            await finish(client, payload=name.encode() * 300, labels={"user": name}, retention_ms=1)

        async def erase(name: str) -> None:
            eraser = Eraser(client._core, Selection({"user": name}))
            await eraser.wait(await eraser.erase(0))

        await erase("annika")  # this also replaces the logs with snapshots
        for node_id in nodes.ids:
            await nodes.stop(node_id)
            nodes.lose_disk(node_id)
            kept.append(await finish(client))
            await nodes.serving(node_id)
            server = nodes.nodes[node_id].server
            await eventually(lambda one=server: one.replicator.status().role.value != "learner")
            await eventually(lambda one=server: not one.backend.history_copy())
            assert files_with(nodes.data(node_id) / "values", "carmen")
            assert not files_with(nodes.data(node_id), "annika")
        await erase("carmen")
        await nodes.stop()
        assert not files_with(tmp_path, "carmen")
        for node_id in nodes.ids:  # alone, so that no peer supplies a value
            await nodes.start(node_id)
            # Otherwise it would serve no reads, because no leader confirms its log.
            nodes.nodes[node_id].server.leadership.has_caught_up = True
            async with nodes.client(node_id) as alone:
                assert await ids(alone, stale=Stale()) == kept
                assert await ids(alone, stale=Stale(), error="expired") == kept[1:2]
                assert (await alone.history.get(task_id, stale=Stale())).input == payload
                assert (await alone.history.status(stale=Stale())).gaps == ()
            await nodes.stop()


async def test_a_restore_brings_back_the_history_without_erased_runs(tmp_path: Path) -> None:
    async with DiskNodes(tmp_path) as nodes:
        await nodes.serving()
        async with nodes.client() as client:
            task_id, payload = await finish_large(client, 0)
            later = await finish(client, error="card expired")
            erased = await finish(client, payload=b"annika" * 300, retention_ms=1)
            await eventually(lambda: len(nodes.nodes["n1"].server.backend.state.tasks) == 1)
            await client.history.erase(erased)
            backup = await client.backups.create(tmp_path / "backups", history=True)
        await nodes.stop()
        restore_into(nodes, backup.path)
        assert not files_with(nodes.data(), "annika")
        await nodes.serving()
        async with nodes.client() as client:
            await client.cluster.resume()
            new = await finish(client)
            assert await ids(client) == [task_id, later, new]
            assert await ids(client, error="expired") == [later]
            assert (await client.history.status()).gaps == ()
            await client.history.erase(later)
            assert await ids(client) == [task_id, new]
            await eventually(lambda: nodes.nodes["n1"].server.history.value_bytes == 120_000)
            assert (await client.history.get(task_id)).input == payload


@pytest.mark.long
@pytest.mark.parametrize("budget_bytes", [1 << 30, 1 << 20])
async def test_many_pages_are_copied_and_restored_within_the_budget(
    tmp_path: Path, budget_bytes: int
) -> None:
    async def all_ids(node_id: str) -> list[int]:
        page = await nodes.nodes[node_id].server.history.read(
            lambda store: list_runs(store, Filter(""), 10_000)
        )
        return [head.serial for head in page.heads]

    async with DiskNodes(tmp_path, 3, snapshot_entries=100, keep_entries=1) as nodes:
        await nodes.serving()
        async with nodes.client() as client:
            await client.history.configure(budget_bytes=budget_bytes)
            for _ in range(40):
                await asyncio.gather(*[finish(client, payload=b"x" * 900) for _ in range(50)])
            eraser = Eraser(client._core, Selection({"user": "nobody"}))
            await eraser.wait(await eraser.erase(0))  # so that only a snapshot is left
            await nodes.stop("n3")
            nodes.lose_disk("n3")
            await nodes.serving("n3")
            server = nodes.nodes["n3"].server
            await eventually(lambda: not server.backend.history_copy())
            await eventually(lambda: server.history.usage.database_bytes <= budget_bytes)
            copied, original = await all_ids("n3"), await all_ids("n1")
            backup = await client.backups.create(tmp_path / "backups", history=True)
        await nodes.stop()
        restore_into(nodes, backup.path)
        await nodes.serving()
        restored = await all_ids("n2")
    if budget_bytes == 1 << 30:
        assert (copied, restored, len(original)) == (original, original, 2_000)
    else:
        count = min(len(copied), len(restored), len(original))
        assert count >= 50
        assert copied[:count] == restored[:count] == original[:count]


async def test_a_stalled_copy_stops_an_erasure_and_delays_a_removal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    async def unreachable(*_: object) -> bytes:
        raise ConnectionError("it is not reachable")

    async with DiskNodes(tmp_path, 3) as nodes, nodes.client() as client:
        await nodes.serving()
        shell = Shell(nodes.endpoints())
        await finish(client, labels={"user": "annika"}, retention_ms=1)
        await eventually(lambda: not nodes.nodes["n1"].server.backend.state.tasks)
        await shell.run("coord erase --label user=nobody --yes --wait")  # leaves only snapshots
        await nodes.stop("n3")
        nodes.lose_disk("n3")
        with monkeypatch.context() as patch:
            patch.setattr(copier.Copier, "_ask", unreachable)
            await nodes.serving("n3")
            server = nodes.nodes["n3"].server
            await eventually(lambda: server.replicator.status().role.value != "learner")
            await eventually(lambda: "cannot copy" in server.backend.history_copy())
            # Its peers learn that n3 votes only once it has synced that fact.
            peers = [nodes.nodes[one].server.replicator._driver.usable() for one in ("n1", "n2")]
            await eventually(lambda: all("n3" in peer.leading._able_to_lead() for peer in peers))
            await client.cluster.transfer_leader("n3")
            with pytest.raises((CommandError, CoordError), match=r"incomplete .cannot copy from"):
                await shell.run("coord erase --label user=annika --yes --timeout-ms 1000")
            await shell.run("coord member remove n1")  # n2 has a complete copy
            with pytest.raises(
                FailedPreconditionError, match=r"n2 was not removed.*n3: c.*--force"
            ):
                await shell.run("coord member remove n2 --wait-ms 1")
            with pytest.raises(FailedPreconditionError, match=r"n2 was not removed.*force=True"):
                await client.cluster.remove_member("n2", timeout_ms=600)
            removal = asyncio.create_task(shell.run("coord member remove n2"))
            await eventually(lambda: "waiting to remove n2" in capsys.readouterr().err)
            assert not removal.done()
        await removal
        assert not server.backend.history_copy()
        assert "erased 1 " in await shell.run("coord erase --label user=annika --yes")
        assert await ids(client) == []
