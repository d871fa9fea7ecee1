"""What a handle does with a workflow, and what a task commits beside its result."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from agentnode import Agent, Context, Node, Result, days, delay, wait_for
from coord.client import DeadlineError, LockGrant, NodeState, OutputChunk, WorkflowFailedError
from coord.testing import LocalCluster


@pytest.fixture
def agent() -> Agent:
    return Agent(queue="q")


async def chunks_of(handle: Any, node: str) -> list[Any]:
    return [one.value async for one in handle.stream(node) if isinstance(one, OutputChunk)]


async def test_a_stream_waits_for_a_node_that_is_added(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def speak(ctx: Context) -> None:
        ctx.emit("hello")

    @agent.task()
    async def plan(ctx: Context) -> None:
        await asyncio.sleep(5)
        ctx.spawn(speak)

    @agent.workflow()
    def flow() -> None:
        delay(days(30)).after(plan.node())

    cluster.work(agent)
    handle, began = await flow.start(), cluster.now
    found = await asyncio.gather(chunks_of(handle, "plan/speak"), chunks_of(handle, "plan/other"))
    assert found == [["hello"], []]
    assert (cluster.now - began).days == 0
    with pytest.raises(KeyError, match="did you mean 'plan'"):
        await chunks_of(handle, "plam")


async def test_a_stream_follows_the_rounds_of_a_loop(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def count(ctx: Context, number: int) -> Result[int]:
        ctx.emit(number)
        await asyncio.sleep(5)
        return Result(number + 1, items=[1], facts={"enough": number == 2})

    @agent.task()
    async def each(item: int) -> None: ...

    @agent.workflow()
    def flow() -> None:
        rounds = count.node(0)
        each.map(rounds.loop(until=rounds.facts["enough"], max_iterations=5).items)

    cluster.work(agent)
    handle = await flow.start()
    assert await chunks_of(handle, "count") == [0, 1, 2]
    with pytest.raises(ValueError, match="is a map"):
        await chunks_of(handle, "each")


async def test_a_watch_sees_the_end_of_what_is_not_kept(cluster: LocalCluster) -> None:
    definition = {"name": "brief", "nodes": {"nap": {"sleep_ms": 100}}}
    started = await cluster.client.workflows.start(definition, retention_ms=1)
    seen = [one.state async for one in cluster.client.workflows.watch(started.workflow_id)]
    assert [str(state) for state in seen] == ["running", "completed"]


async def test_an_operator_steps_in_with_a_handle(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def unserved() -> int: ...  # type: ignore[empty-body]

    @agent.workflow()
    def flow() -> Node[int]:
        unserved.node()
        return unserved.node()

    async with agent.connect(cluster.client):
        handle = await flow.start()
        with pytest.raises(DeadlineError):
            await handle.result(timeout_ms=0)
        assert len((await handle.explain()).nodes) == 2
        assert await handle.redrive() == 0
        assert await handle.skip("unserved") is NodeState.SKIPPED
        assert await handle.complete("unserved_2", 7, "by hand") is NodeState.DONE
        assert await handle.result() == 7
        assert any("by hand" in event.detail for event in await handle.history())


async def test_signals_and_releases_are_committed_with_a_result(
    cluster: LocalCluster, agent: Agent
) -> None:
    grants: list[LockGrant] = []

    @agent.task()
    async def book(is_stale: bool) -> Result[None]:
        grant = await cluster.client.locks.acquire("seats")
        assert grant is not None
        grants.append(grant)
        if is_stale:
            await cluster.client.locks.release_by_token(grant.name, grant.fencing_token)
        return Result(None, signals={"booked": {"seat": 4}}, releases=[grant])

    @agent.workflow()
    def flow(is_stale: bool) -> Node[Any]:
        book.node(is_stale)
        return wait_for("booked")

    cluster.work(agent)
    assert await (await flow.start(False)).result() == {"seat": 4}
    assert await cluster.client.locks.get("seats") is None
    refused = await flow.start(True)
    with pytest.raises(WorkflowFailedError, match="the result was rejected"):
        await refused.result()
    assert not [event for event in await refused.history() if "signal" in str(event.kind)]
    assert [grant.lost.is_set() for grant in grants] == [True, True]


@pytest.mark.parametrize("value", ["fine", object()], ids=["no workflow", "no JSON"])
async def test_locks_that_no_commit_releases_are_given_up(
    cluster: LocalCluster, agent: Agent, value: object
) -> None:
    @agent.task()
    async def book() -> Result[Any]:
        grant = await cluster.client.locks.acquire("seats")
        assert grant is not None
        return Result(value, releases=[grant])

    cluster.work(agent)
    await book.submit()
    await cluster.advance(seconds=60)
    assert await cluster.client.locks.get("seats") is None
