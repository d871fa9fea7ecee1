"""Nodes restart at new IP addresses, and the client's DNS cache still has the old ones, where
connections time out."""

import asyncio

import grpc
import pytest

from coord.client import Client
from coord.client.kv import PUT
from coord.client.transport.channel import CONNECT_MS
from coord.security.channels import served_in_process
from tests.support.client import FakeNode, fake_cluster, refuse
from tests.support.virtual_time import MemoryPort, now_s, on_virtual_time
from tests.support.waiting import eventually

pytestmark = on_virtual_time
CONNECT_S = CONNECT_MS / 1_000


def client_of(nodes):
    return Client([node.address for node in nodes], timeout_ms=20_000, session_ttl_ms=600_000)


async def move(*nodes):
    for node in nodes:
        node._port.has_moved = True
        await node.stop()


async def write_s(client):
    began_s = now_s()
    await client.kv.put("k", "v")
    return now_s() - began_s


async def test_the_reachable_nodes_are_tried_together_with_those_that_have_moved():
    async with fake_cluster(5) as nodes, client_of(nodes) as client:
        await client.kv.put("k", "v")
        await move(*nodes[:4])
        assert await write_s(client) < CONNECT_S + 0.1


async def test_a_client_stays_with_the_only_reachable_node_through_an_election():
    async with fake_cluster(3) as nodes, client_of(nodes) as client:
        await client.kv.put("k", "v")
        await move(*nodes[:2])
        await client.kv.put("k", "v")
        await asyncio.sleep(5)
        nodes[2].next_calls(PUT, *[refuse(grpc.StatusCode.UNAVAILABLE, "NO_LEADER")] * 2)
        assert await write_s(client) < 0.2


async def test_a_new_client_waits_only_once():
    async with fake_cluster(3) as nodes:
        await move(*nodes[:2])
        async with client_of(nodes) as client:
            assert await write_s(client) < CONNECT_S + 0.1


async def test_nodes_without_a_connection_are_probed_concurrently():
    async with fake_cluster(5) as nodes:
        await move(*nodes[1:])
        async with client_of(nodes) as client:
            await client.kv.put("k", "v")
            await asyncio.sleep(5)
            await nodes[4].start()
            await nodes[0].stop()
            assert await write_s(client) < 0.1


async def test_a_name_that_did_not_resolve_is_looked_up_again():
    """A channel that was opened without a DNS record never connects here. gRPC's takes minutes."""
    async with fake_cluster(2) as nodes:
        leader, ports = nodes[0], [MemoryPort()]
        leader.address = "pod:1"
        with served_in_process(leader.address, lambda: ports[-1]._connect()):  # noqa: PLW0108
            async with client_of(nodes) as client:
                await client.kv.put("k", "v")
                await asyncio.sleep(5)
                ports.append(leader._port)
                client._discovery.refresh_soon()
                await eventually(lambda: client._discovery.leader_address == "pod:1", 5)


@pytest.mark.parametrize("is_busy", [True, False], ids=["writing", "holding a session"])
async def test_a_running_client_learns_of_added_members(monkeypatch, is_busy):
    def node_status(node):
        status = without_members(node)
        status.member_addresses.extend(one.address for one in members)
        return status

    without_members = FakeNode._node_status
    monkeypatch.setattr(FakeNode, "_node_status", node_status)
    async with fake_cluster(3) as nodes:
        members = nodes[:1]
        async with Client([nodes[0].address]) as client:
            await client.locks.acquire("held")
            members += nodes[1:]
            for _ in range(10):
                if is_busy:
                    await client.kv.put("k", "v")
                await asyncio.sleep(1.01)
            await nodes[0].stop()
            nodes[0].leads, nodes[1].leads = False, True
            assert await write_s(client) < 1
