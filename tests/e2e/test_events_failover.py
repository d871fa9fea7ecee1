"""The events of 1,000 runs while a real cluster loses its leader."""

import asyncio
from collections import defaultdict

import pytest

from agentnode import Agent, Context, QueueEvent
from coord.client import Client
from tests.support.queue_events import published
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]


@pytest.mark.parametrize("runs", [200, pytest.param(1_000, marks=pytest.mark.long)])
async def test_each_approval_has_one_event_of_each_kind(default_cluster, runs):
    cluster, agent, heard = default_cluster, Agent(events_topic="events"), defaultdict(set)

    @agent.task()
    async def pay(ctx: Context, cents: int) -> int:
        return await ctx.approve("pay", cents)

    @agent.subscribe("events", subscription="review")
    async def review(event: QueueEvent) -> None:
        heard[event.kind].add(event.task_id)
        if event.kind == "approval.pending":
            await client.tasks.decide(
                event.task_id, event.name, approve=True, request_id=event.request_id
            )

    async with (
        Client(cluster.endpoints, namespace=f"events-{runs}") as client,
        agent.connect(client),
        agent.serve(),
    ):
        leader = await asyncio.to_thread(cluster.wait_for_leader)
        handles = await pay.map(range(runs))
        await eventually(lambda: len(heard["approval.pending"]) >= 20, timeout_s=120)
        cluster.kill(leader)  # blocks the loop, so that requests stay in flight
        assert len(heard["approval.decided"]) < runs
        await eventually(lambda: len(heard["approval.decided"]) == runs, timeout_s=300)
        kinds = defaultdict(list)
        for event in await published(client):
            kinds[event.task_id].append(event.kind)
    await asyncio.to_thread(cluster.up)
    assert kinds == {one.task_id: ["approval.pending", "approval.decided"] for one in handles}
