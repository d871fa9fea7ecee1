"""How often an idle leader records the time, and what a new term loses."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from agentnode import days, minutes, seconds
from coord.client import Client, Rate
from coord.replication.port import Role
from coord.testing import LocalCluster
from tests.support.rpc import LocalNode, local_node


@pytest.fixture
async def node(virtual_time: None) -> AsyncIterator[LocalNode]:
    async with local_node(records_time=True) as running:
        yield running


async def entries_in(node: LocalNode, duration_s: float) -> int:
    before = node.log_index()
    await asyncio.sleep(duration_s)
    return node.log_index() - before


async def test_nothing_is_written_without_a_timer(node: LocalNode) -> None:
    async with Client(node.address) as client:
        await client.kv.put("key", b"value")
        await client.tasks.submit("jobs", b"ready")
        await client.limits.set("model", rate=Rate(10, 1_000))
    assert await entries_in(node, 600) == 0


async def test_a_distant_delay_is_recorded_every_second_until_it_is_cancelled(
    node: LocalNode,
) -> None:
    async with Client(node.address) as client:
        task = await client.tasks.submit("jobs", b"", delay_ms=days(30))
    assert await entries_in(node, 20.5) == 20
    async with Client(node.address) as client:
        await client.tasks.cancel(task.task_id)
    assert await entries_in(node, 150) == 2  # only its retention is left


async def test_a_paused_limit_is_recorded_until_it_opens(node: LocalNode) -> None:
    async with Client(node.address) as client:
        await client.limits.set("model", slots=1)
        await client.limits.pause("model", seconds(9.5))
    assert await entries_in(node, 600) == 10


async def test_the_retention_of_messages_is_recorded_once_a_minute(node: LocalNode) -> None:
    async with Client(node.address) as client:
        await client.topics.create("orders", max_age_ms=days(1), dedupe_ms=days(1))
        await client.topics.publish("orders", b"", message_id="first")
    assert await entries_in(node, 150) == 2


async def test_the_last_minute_of_a_retention_period_is_recorded_every_second(
    node: LocalNode,
) -> None:
    async with Client(node.address) as client:
        await client.topics.create("orders", max_age_ms=minutes(2))
        await client.topics.publish("orders", b"")
    assert await entries_in(node, 70.5) == 11


async def test_other_writes_replace_the_empty_entries(node: LocalNode) -> None:
    async with Client(node.address, use_session=False) as client:
        await client.tasks.submit("jobs", b"", delay_ms=days(30))
        before = node.log_index()
        for _ in range(10):
            await asyncio.sleep(0.8)
            await client.kv.put("key", b"value")
        assert node.log_index() == before + 10


async def test_a_delay_ends_on_time_through_leader_changes(node: LocalNode) -> None:
    async with Client(node.address) as client:
        task = await client.tasks.submit("jobs", b"", delay_ms=seconds(20))
    states = []
    for _ in range(4):
        await asyncio.sleep(5.9)
        node.replicator.set_role(Role.FOLLOWER)
        await asyncio.sleep(60)  # an outage does not count
        node.replicator.set_role(Role.LEADER)
        async with Client(node.address, use_session=False) as client:
            states.append((await client.tasks.get(task.task_id)).state.name)
    assert states == ["SCHEDULED", "SCHEDULED", "SCHEDULED", "READY"]


async def test_the_in_memory_cluster_skips_a_long_delay() -> None:
    async with LocalCluster() as cluster:
        task = await cluster.client.tasks.submit("jobs", b"", delay_ms=days(30))
        await cluster.advance(days=30)
        assert (await cluster.client.tasks.get(task.task_id)).state.name == "READY"
        [member] = (await cluster.client.cluster.status()).members
        assert member.commit_index < 10_000
