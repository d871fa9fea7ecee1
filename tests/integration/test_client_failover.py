"""The client against three nodes in this process, while leaders come and go."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coord.client import Client, CoordError, TaskSpec, Work
from coord.node.config import ServerConfig
from coord.node.node import Node
from coord.storage.wal.bootstrap import permit_founding
from tests.support.ports import free_ports
from tests.support.rpc import work_streams
from tests.support.waiting import eventually


def configs(directory: Path) -> list[ServerConfig]:
    permit_founding(directory / "n1")
    ports = free_ports(6)
    members = [f"n{i}=127.0.0.1:{ports[i + 2]},127.0.0.1:{ports[i - 1]}" for i in (1, 2, 3)]
    return [
        ServerConfig(
            cluster_id="test",
            node_id=f"n{i}",
            listen=f"127.0.0.1:{ports[i - 1]}",
            data_dir=directory / f"n{i}",
            members=members,
            bootstrap_wait_ms=0,
        )
        for i in (1, 2, 3)
    ]


@pytest.fixture
async def nodes(tmp_path: Path) -> AsyncIterator[dict[str, Node]]:
    running = {config.node_id: Node(config) for config in configs(tmp_path)}
    try:
        await asyncio.gather(*(node.start() for node in running.values()))
        yield running
    finally:
        await asyncio.gather(*(node.stop() for node in running.values()))


@pytest.mark.slow
async def test_writes_go_on_through_changes_of_leader(nodes: dict[str, Node]) -> None:
    endpoints = [node.config.listen for node in nodes.values()]
    lost: list[int] = []
    async with Client(endpoints, timeout_ms=15_000) as client:
        client.on_session_lost(lost.append)
        await client.kv.put("k", "0")
        acknowledged: list[str] = []
        stopping = asyncio.Event()

        async def write() -> None:
            while not stopping.is_set():
                task = await client.tasks.submit("q", b"x")
                acknowledged.append(task.task_id)

        writing = asyncio.ensure_future(write())
        async with client.locks.lock("l") as grant:
            moved = await client.cluster.transfer_leader()
            await eventually(lambda: len(acknowledged) >= 20, timeout_s=10)
            leader = (await client.cluster.status()).leader
            await nodes[leader].stop()
            before = len(acknowledged)
            await eventually(lambda: len(acknowledged) >= before + 20, timeout_s=10)
            assert not grant.lost.is_set()
        stopping.set()
        await writing
        assert moved.leader in nodes
        assert lost == []
        known = [task.task_id for task in await client.tasks.list("q", limit=10_000)]
        assert known == acknowledged  # every one, once, in order


@pytest.mark.slow
async def test_without_a_majority_writes_fail(nodes: dict[str, Node]) -> None:
    endpoints = [node.config.listen for node in nodes.values()]
    async with Client(endpoints, timeout_ms=15_000) as client:
        await client.kv.put("k", "0")
        await nodes["n1"].stop()
        await nodes["n2"].stop()
        with pytest.raises(CoordError):
            await client.kv.put("k", "1", timeout_ms=300)


@pytest.mark.slow
async def test_a_worker_goes_on_when_leaders_move_and_leave(nodes: dict[str, Node]) -> None:
    """Every leader tells the worker to go on elsewhere, in order: no task is delivered twice."""
    endpoints = [node.config.listen for node in nodes.values()]
    done: list[str] = []
    async with Client(endpoints, timeout_ms=15_000) as client:
        submitted = await client.tasks.submit_many([TaskSpec("q") for _ in range(240)])

        async def serve(work: Work) -> None:
            async for task in work:
                await work.complete(task)
                done.append(task.task_id)

        async with client.tasks.work(["q"], slots=2, lease_ttl_ms=600_000) as work:
            serving = [asyncio.ensure_future(serve(work)) for _ in range(2)]
            await eventually(lambda: len(done) >= 60, timeout_s=20)
            moved = await client.cluster.transfer_leader()
            await eventually(
                lambda: len(work_streams(nodes[moved.leader].server).streams) == 1, timeout_s=20
            )
            await eventually(lambda: len(done) >= 120, timeout_s=20)
            await nodes[moved.leader].stop()
            await eventually(lambda: len(done) == 240, timeout_s=20)
            await work.stop()
            await asyncio.gather(*serving)
        tasks = await client.tasks.wait([task.task_id for task in submitted])
    assert sorted(done) == sorted(task.task_id for task in submitted)
    assert {(task.attempt, task.lost_leases) for task in tasks} == {(1, 0)}


@pytest.mark.slow
async def test_an_idle_client_of_a_crowded_cluster_learns_of_a_new_leader(
    nodes: dict[str, Node], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("coord.client.transport.discovery.CROWD", 0.5)
    monkeypatch.setattr("coord.client.transport.elections._PAUSE_S", (0.05, 0.1))
    endpoints = [node.config.listen for node in nodes.values()]
    async with (
        Client(endpoints, timeout_ms=15_000) as operator,
        Client(endpoints, timeout_ms=15_000, use_session=False) as idle,
    ):

        def knows_the_leader() -> bool:
            leading = [one for one in nodes.values() if one.server.leadership.is_leader]
            return [one.config.listen for one in leading] == [idle._discovery.leader_address]

        await operator.kv.put("k", "0")
        await eventually(lambda: all(one.server.backend.state.sessions for one in nodes.values()))
        await idle._discovery.look_around()
        await operator.cluster.transfer_leader()
        await eventually(knows_the_leader, timeout_s=20)
