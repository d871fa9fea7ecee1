"""Restored nodes in this process: founding, the epoch, and callers of the old cluster."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from coord.client import CoordError, NoLeaderError, NotFoundError, Stale
from coord.core.batch import Batch, Request
from coord.core.kv.writes import KvPut
from coord.replication.port import Role
from tests.support.backup_files import restore_into, write_backup
from tests.support.coord_command import coord_here
from tests.support.core_machine import new_machine
from tests.support.disk_nodes import DiskNodes
from tests.support.waiting import eventually


def backup_with(path: Path, value: bytes) -> Path:
    machine = new_machine()
    machine.apply(Batch(0, 1_000, [Request(KvPut(b"k", value))]))
    return write_backup(path, machine)


def epochs(nodes: DiskNodes) -> dict[str, str]:
    return {name: node.server.replicator.status().epoch for name, node in nodes.nodes.items()}


async def refused(logs: list[dict[str, object]], node_id: str, words: str) -> None:
    await eventually(
        lambda: any(one.get("node_id") == node_id and words in str(one) for one in logs),
        what=f"{node_id} logs {words!r}",
    )


async def test_resume_without_a_quorum_says_what_to_do(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    async with DiskNodes(tmp_path, 3, leader_wait_ms=50) as nodes:
        restore_into(nodes, backup_with(tmp_path / "backup", b"kept"))
        await nodes.start("n1")
        flags = ("--endpoints", *nodes.endpoints("n1"), "--timeout-ms", "1500")
        done = await asyncio.to_thread(coord_here, capsys, "cluster", "resume", *flags)
    said = " ".join(done.stderr.split())
    assert "no quorum yet; restore and start all of its members" in said


@pytest.mark.slow
async def test_members_found_one_cluster_and_an_empty_node_learns_its_epoch(tmp_path: Path) -> None:
    file = backup_with(tmp_path / "backup", b"kept")
    async with DiskNodes(tmp_path, 3, leader_wait_ms=50) as nodes, nodes.client() as client:
        restore_into(nodes, file)
        await nodes.start("n1", "n2")
        assert (await client.cluster.status()).on_hold
        with pytest.raises(NoLeaderError, match="still being restored") as refused:
            await client.kv.get("k", stale=Stale(), timeout_ms=1_000)
        assert refused.value.metadata["why"] == "restoring"

        began_us = int(time.time() * 1e6) - 1_000
        await nodes.serving("n3")
        found = await client.kv.get("k")
        assert found is not None
        assert (found.value, found.mod_revision) == (b"kept", 2)
        assert await client.kv.put("new", "yes") > began_us
        with pytest.raises(CoordError, match="compacted"):
            await client.kv.range("k", revision=1)
        (epoch,) = set(epochs(nodes).values())
        assert epoch

        await nodes.stop("n3")
        nodes.lose_disk("n3")
        await nodes.start("n3")
        rebuilt = nodes.nodes["n3"].server
        await eventually(lambda: rebuilt.replicator.status().role is not Role.LEARNER)
        assert epochs(nodes)["n3"] == epoch
        assert rebuilt.state_machine.state.ctx.on_hold

        await nodes.stop()
        await nodes.serving()
        assert await client.cluster.resume() is True
        assert set(epochs(nodes).values()) == {epoch}


@pytest.mark.slow
async def test_nodes_of_different_lineages_never_connect(tmp_path: Path) -> None:
    one, other = backup_with(tmp_path / "one", b"one"), backup_with(tmp_path / "other", b"other")
    with capture_logs() as logs:
        async with DiskNodes(tmp_path, 3) as nodes:
            await nodes.serving()
            await nodes.stop("n1", "n2")
            restore_into(nodes, one, "n1")
            restore_into(nodes, other, "n2")
            await nodes.start("n1", "n2")
            await refused(logs, "n1", "restored from different backups")
            await refused(logs, "n1", "but 'n3' was not")
            views = [node.server.leadership for node in nodes.nodes.values()]
            await eventually(lambda: not any(view.leader_id for view in views))

            await nodes.stop("n2", "n3")
            nodes.data("n3").rename(tmp_path / "old")
            restore_into(nodes, one, "n2", "n3")
            await nodes.serving("n2", "n3")
            first = epochs(nodes)["n1"]

            # An old node comes back.
            await nodes.stop("n3")
            nodes.lose_disk("n3")
            (tmp_path / "old").rename(nodes.data("n3"))
            await nodes.start("n3")
            await refused(logs, "n3", "a restored cluster that 'n3' has not joined")
            async with nodes.client("n1") as client:
                await client.kv.put("k", "still served")
                old = (await client.cluster.status()).members[2]
            assert not old.reachable
            assert "a restore has separated it" in old.note
            assert nodes.nodes["n3"].server.leadership.leader_id is None

            # A node that is restored again does not join the running cluster.
            await nodes.stop("n3")
            restore_into(nodes, one, "n3")
            await nodes.start("n3")
            await refused(logs, "n3", "was restored separately")

            await nodes.stop("n1", "n2")
            restore_into(nodes, one, "n1", "n2")
            await nodes.serving("n1", "n2")
            assert epochs(nodes)["n1"] not in {first, ""}
    assert not [one for one in logs if one["log_level"] == "error"]


@pytest.mark.slow
async def test_clients_and_workers_of_the_old_cluster_continue(tmp_path: Path) -> None:
    async with (
        DiskNodes(tmp_path) as nodes,
        nodes.client() as client,
        nodes.client(kind="worker", queues=["q"]) as worker,
    ):
        await nodes.serving()
        task = await client.tasks.submit("q", b"in the backup", max_attempts=1)
        grant = await client.locks.acquire("l")
        ended: list[int] = []
        holds: list[bool] = []
        client.on_session_lost(ended.append)
        async with worker.tasks.work(["q"], slots=2, on_hold=holds.append) as work:
            first = await anext(aiter(work))
            machine = nodes.nodes["n1"].server.state_machine.machine
            file = write_backup(tmp_path / "backup", machine)
            lost = await client.tasks.submit("other", b"after the backup")
            await nodes.stop()
            restore_into(nodes, file)
            await nodes.serving()

            claiming = asyncio.ensure_future(anext(aiter(work)))
            state = nodes.nodes["n1"].server.state_machine.state
            await eventually(lambda: state.session_tables.workers_by_queue)
            await eventually(lambda: ended and holds)
            assert (await client.locks.acquire("l")).fencing_token > grant.fencing_token
            assert (await client.tasks.explain(task.task_id)).reasons[0] == "CLUSTER_ON_HOLD"
            with pytest.raises(NotFoundError):
                await client.tasks.get(lost.task_id)
            assert not claiming.done()

            await client.cluster.resume()
            second = await claiming
            assert (second.task_id, second.attempt) == (task.task_id, 1)
            assert second.fencing_token > 1 << 50
            assert holds == [True, False]
            with pytest.raises(CoordError) as stale:
                await client.tasks.complete(first, b"late")
            assert stale.value.reason == "STALE_FENCING_TOKEN"
            await work.complete(second, b"done")
        assert await client.tasks.result(task.task_id) == b"done"
