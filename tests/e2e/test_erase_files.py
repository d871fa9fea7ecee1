"""After `coord erase --wait`, no file of a real cluster holds the person's text."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest

from coord.cli.exits import CommandError
from coord.client import Client, TaskSpec
from coord.client.erasure.eraser import Eraser
from coord.localcluster import LocalCluster, free_base_port
from tests.support.history import finish
from tests.support.pages import Shell
from tests.support.people import files_with, selection, spread
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.long]


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[LocalCluster]:
    settings = {"journal_reserve_bytes": 65_536}
    cluster = LocalCluster(tmp_path / "c", 3, free_base_port(3), settings=settings)
    try:
        cluster.up()
        yield cluster
    finally:
        cluster.down(grace_ms=0)


def places(nodes: LocalCluster, node_id: str, text: str, **options: bool) -> set[str]:
    found = files_with(nodes.data_directory(node_id), text, **options)
    return {name.partition("/")[0] for name in found}


async def test_every_file_and_a_node_that_was_down(nodes: LocalCluster) -> None:
    shell, shared = Shell(nodes.endpoints), Random(1).randbytes(5_000)
    worker = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "agentnode", "run", "tests.support.people"),
        *("--endpoints", shell.endpoints),
    )
    async with Client(nodes.endpoints) as client:
        try:
            while not await client.mailboxes.agents():
                assert worker.returncode is None
                await asyncio.sleep(0.05)
            for who in "annika", "bobby":
                await spread(client, who)
                his = await client.tasks.submit("same", shared, labels={"user": who})
        finally:
            worker.kill()
            await worker.wait()
        await shell.run("coord erase --label user=nobody --yes --wait")  # takes snapshots
        await finish(client, payload=b"annika", labels={"user": "annika"})
        everywhere = {"journal", "snapshots", "values", "history"}
        for one in nodes.node_ids:
            await eventually(lambda one=one: places(nodes, one, "annika") == everywhere)
            assert places(nodes, one, "annika/zipped") == {"values"}
            assert "values" in places(nodes, one, "annika/flow/input")
            assert not places(nodes, one, "annika/zipped", unpack=False)
        leader = await asyncio.to_thread(nodes.wait_for_leader)
        down = next(one for one in nodes.node_ids if one != leader)
        nodes.kill(down)

        with pytest.raises(CommandError, match=f"^node {down} is down"):
            await shell.run(f"coord erase {selection('annika')} --yes --wait")
        for one in nodes.node_ids:
            assert places(nodes, one, "annika") == (everywhere if one == down else set())
        await asyncio.to_thread(nodes.start, down)
        await eventually(lambda: not places(nodes, down, "annika"), 60)
        for one in nodes.node_ids:
            assert places(nodes, one, "bobby/zipped") == {"values"}
        assert (await client.tasks.get(his.task_id)).spec.payload == shared


async def test_a_namespace(nodes: LocalCluster) -> None:
    shell = Shell(nodes.endpoints)
    worker = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "agentnode", "run", "tests.support.people"),
        *("--endpoints", shell.endpoints, "--namespace", "acme"),
    )
    async with Client(nodes.endpoints, namespace="acme", name="annika") as client:
        try:
            while not await client.mailboxes.agents():
                assert worker.returncode is None
                await asyncio.sleep(0.05)
            await spread(client, "annika", keys_under="acme/")
        finally:
            worker.kill()
            await worker.wait()
        await finish(client, "annika-queue")
        await client.locks.acquire("annika")
        for one in nodes.node_ids:
            await eventually(lambda one=one: "history" in places(nodes, one, "annika-queue"))
        await shell.run("coord erase --namespace acme --all --yes --wait")
        for text in "annika", "people":  # the second is in the declarations and the stored code
            assert not [one for one in nodes.node_ids if places(nodes, one, text)], text


async def test_a_thousand_runs_and_killed_leaders(
    nodes: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    random, write, killed_at = Random(1), Eraser._write, []

    async def write_and_kill(self: Eraser, step: str, *more: Any) -> Any:
        reply = await write(self, step, *more)
        if step not in killed_at:
            killed_at.append(step)
            await asyncio.to_thread(nodes.start)
            nodes.kill(await asyncio.to_thread(nodes.wait_for_leader))
            if step == "wipe":
                await asyncio.to_thread(nodes.start)
        return reply

    def spec(who: str) -> TaskSpec:
        parts = [random.randbytes(90) for _ in range(random.choice([2, 15, 60, 300]))]
        return TaskSpec("q", who.encode().join(parts), labels={"user": who})

    async with Client(nodes.endpoints) as client:
        payloads = {}
        for _ in range(20):
            specs = [spec(who) for who in ("annika", "bobby") * 50]
            made = await client.tasks.submit_many(specs)
            payloads |= {made[at].task_id: specs[at].payload for at in range(1, 100, 2)}
            claimed = await client.tasks.claim(["q"], max_tasks=70, lease_ttl_ms=600_000)
            await asyncio.gather(*[client.tasks.complete(one, one.payload) for one in claimed[:50]])
        assert all(len(places(nodes, one, "annika")) >= 2 for one in nodes.node_ids)
        monkeypatch.setattr(Eraser, "_write", write_and_kill)
        printed = await Shell(nodes.endpoints).run("coord erase --label user=annika --yes --wait")
        assert printed.startswith("erased 1,000 tasks\n")
        assert killed_at == ["cancel", "remove", "wipe"]
        assert not files_with(nodes.directory, "annika")
        for one in nodes.node_ids:
            nodes.kill(one)
        await asyncio.to_thread(nodes.start)
        for task_id, payload in payloads.items():
            task = await client.tasks.get(task_id)
            assert payload in (task.spec.payload, task.result)
        await Shell(nodes.endpoints).run("coord digest")
