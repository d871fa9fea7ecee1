"""A client must not add probes, connections or repeats to the load of a slow cluster."""

from __future__ import annotations

import asyncio
from typing import Any

import grpc
import pytest

from coord.client import BusyError, Client
from coord.client.cluster import STATUS
from coord.client.kv import PUT, RANGE
from coord.client.transport.liveness import NODE_STATUS
from tests.support.client import Behaviour, FakeNode, fake_cluster, never_applied, path_of, refuse
from tests.support.virtual_time import now_s, on_virtual_time
from tests.support.waiting import eventually

pytestmark = on_virtual_time


def client_of(nodes: list[FakeNode]) -> Client:
    return Client([node.address for node in nodes], timeout_ms=20_000, session_ttl_ms=600_000)


def after(delay_s: float) -> Behaviour:
    async def answer(node: FakeNode, request: Any, context: Any) -> Any:
        await asyncio.sleep(delay_s)
        return node.apply(path_of(request), request, context)

    return answer


def delay_probes(node: FakeNode, wait: Any) -> None:
    answer = node._answer

    async def late(path: str, request: Any, context: Any) -> Any:
        if path == NODE_STATUS.path:
            await wait()
        return await answer(path, request, context)

    node._answer = late


def connections(node: FakeNode) -> int:
    return len(node._port._channels)


@pytest.mark.parametrize(("delay_s", "attempts"), [(3, 1), (6, 2)])
async def test_a_leader_that_serves_other_calls_is_neither_probed_nor_left(delay_s, attempts):
    async with fake_cluster(2) as nodes, client_of(nodes) as client:
        await client.open_session()
        nodes[0].next_calls(PUT, *[after(delay_s)] * 9)
        write = asyncio.create_task(client.kv.put("k", "v"))
        while not write.done():
            await client.kv.get("k")
            await asyncio.wait({write}, timeout=0.3)
        await write
        assert [node.count(PUT) for node in nodes] == [attempts, 0]
        assert nodes[0].count(NODE_STATUS) == 1 + delay_s // 5  # it asks for new members every 5 s
        assert [one.wait_ms for one in nodes[1].calls[NODE_STATUS.path]].count(0) == 1


async def test_any_response_keeps_the_connection_while_a_probe_is_late():
    async with fake_cluster() as (node,), client_of([node]) as client:
        await client.open_session()
        delay_probes(node, lambda: asyncio.sleep(5))
        node.next_calls(PUT, after(1.2), after(2.4), after(3.4))
        await asyncio.gather(*(client.kv.put(key, "v") for key in "abc"))
        assert (connections(node), node.count(PUT), node.count(NODE_STATUS)) == (1, 3, 2)
        assert node.alone[NODE_STATUS.path] == 1


async def test_slow_nodes_get_one_probe_each_and_the_leader_is_found():
    async with fake_cluster(3) as nodes, client_of(nodes) as client:
        for node in nodes:
            delay_probes(node, lambda: asyncio.sleep(4))
        client._discovery.refresh_soon()
        await eventually(lambda: client._discovery.leader_address == nodes[0].address)
        assert [node.count(NODE_STATUS) for node in nodes] == [1, 1, 1]


@pytest.mark.parametrize("follower_s", [0, 1.2])
async def test_a_lone_call_waits_for_a_slow_leader_instead_of_being_forwarded(follower_s):
    async with fake_cluster(2) as (leader, other), client_of([other, leader]) as client:
        delay_probes(leader, lambda: asyncio.sleep(2))
        delay_probes(other, lambda: asyncio.sleep(follower_s))
        leader.next_calls(RANGE, after(7))
        await client.kv.get("k")
        assert (leader.count(RANGE), other.count(RANGE), connections(leader)) == (1, 0, 1)
        assert leader.count(NODE_STATUS) <= 3


async def test_members_are_learned_from_the_probe():
    async with fake_cluster(2) as (leader, follower), client_of([follower]) as client:
        status = follower._node_status()
        status.member_addresses.extend([leader.address, follower.address])
        follower._node_status = lambda: status
        await client.kv.put("k", "v")
        assert (leader.count(PUT), follower.count(STATUS)) == (1, 0)


async def test_calls_that_fail_together_do_not_replace_the_connection():
    async with fake_cluster() as (node,), client_of([node]) as client:
        await client.open_session()
        node.next_calls(PUT, *[never_applied] * 50)
        await asyncio.gather(*(client.kv.put(f"k{number}", "v") for number in range(50)))
        assert connections(node) == 1


async def test_a_late_event_loop_does_not_blame_the_node(monkeypatch):
    loop = asyncio.get_running_loop()

    async def stall() -> None:
        """Lose two seconds while the response is on its way."""
        time = loop.time
        monkeypatch.setattr(loop, "time", lambda: time() + 2)
        await asyncio.sleep(0.01)

    async with fake_cluster() as (node,), client_of([node]) as client:
        await client.open_session()
        delay_probes(node, stall)
        node.next_calls(PUT, after(3))
        await client.kv.put("k", "v")
        assert (connections(node), node.count(PUT)) == (1, 1)
    monkeypatch.undo()


async def test_a_leader_that_pauses_is_left_promptly_after_its_last_response():
    async with fake_cluster(2) as (old, new), client_of([old, new]) as client:
        delay_probes(old, lambda: asyncio.sleep(0.8))
        await client.open_session()  # a prompt response, so the slow probe no longer counts
        old.next_calls(PUT, after(60), after(0.4))
        write = asyncio.create_task(client.kv.put("a", "v"))
        await asyncio.create_task(client.kv.put("b", "v"))
        old.mute, old.leads, new.leads, paused_s = True, False, True, now_s()
        await write
        assert now_s() - paused_s == pytest.approx(1.5, abs=0.05)


async def test_a_busy_refusal_outranks_a_later_connection_error():
    async with fake_cluster() as (node,), client_of([node]) as client:
        await client.open_session()
        busy = refuse(grpc.StatusCode.RESOURCE_EXHAUSTED, "BUSY", retry_after_ms="500")
        node.next_calls(PUT, busy)
        write = asyncio.create_task(client.kv.put("k", "v", timeout_ms=2_000))
        await asyncio.wait({write}, timeout=0.1)
        await node.stop()
        with pytest.raises(BusyError):
            await write
