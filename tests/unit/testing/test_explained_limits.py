"""`explain` names the limit that a running attempt waits for, wherever a person looks."""

import asyncio
from contextlib import suppress

import pytest

from agentnode import Agent, Context, LimitBudget
from coord.client import Rate
from tests.support.dashboard import dashboard
from tests.support.pages import Shell

agent = Agent()
HOUR_MS = 3_600_000


@agent.task()
async def block(ctx: Context, cost: int = 1, hold_s: int = 0) -> None:
    async with ctx.limit("api", cost):
        await asyncio.sleep(hold_s)


@agent.task()
async def parent(ctx: Context) -> None:
    await ctx.call(block)


@agent.task()
async def impatient(ctx: Context) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(7), ctx.limit("api"):
            pass
    await asyncio.sleep(600)


async def waiting_behind(cluster, task=block, hold_s=0, **limit):
    """Let one task use the limit up, and return the handle of the next."""
    await cluster.client.limits.set("api", **limit)
    cluster.work(agent, slots=4)
    await block.submit(hold_s=hold_s)
    await cluster.advance(1)
    handle = await task.submit()
    await cluster.advance(1)
    return handle


async def blockers(cluster, handle):
    why = await cluster.client.tasks.explain(handle.task_id)
    assert why.state.name == "CLAIMED"
    assert ("AWAITS_LIMIT" in why.reasons) == bool(why.blocked_by)
    return [(one.kind, one.name) for one in why.blocked_by]


@pytest.mark.parametrize(
    ("kind", "limit", "text"),
    [
        ("budget", {"budget": LimitBudget(1)}, "has spent its budget of 1"),
        ("budget", {"budget": LimitBudget(1), "by": "user"}, "for tasks without a user has spent"),
        ("rate", {"rate": Rate(1, HOUR_MS)}, "is rate-limited for another"),
        ("limit", {"slots": 1, "hold_s": 600}, "1 of 1 slots of limit 'api' are in use by t"),
    ],
)
async def test_each_part_of_a_limit_is_named_until_it_has_room(cluster, kind, limit, text):
    handle = await waiting_behind(cluster, **limit)
    assert await blockers(cluster, handle) == [(kind, "api")]
    assert text in (await cluster.client.tasks.explain(handle.task_id)).summary
    await cluster.client.limits.set("api", slots=9)
    await handle.result()
    assert (await cluster.client.tasks.explain(handle.task_id)).reasons == ("FINISHED",)


async def test_a_pause_is_named_after_a_failover_and_not_once_the_block_runs(cluster):
    await cluster.client.limits.set("api", slots=1)
    await cluster.client.limits.pause("api")
    cluster.work(agent)
    handle = await block.submit(hold_s=600)
    await cluster.advance(12)
    assert await blockers(cluster, handle) == [("pause", "api")]
    await cluster.lose_leader(3)
    await cluster.advance(6)
    assert await blockers(cluster, handle) == [("pause", "api")]
    await cluster.client.limits.resume("api")
    await cluster.settle()
    assert await blockers(cluster, handle) == []


async def test_a_block_that_fits_waits_for_its_turn(cluster):
    await cluster.client.limits.set("api", slots=2)
    cluster.work(agent, slots=4)
    for cost in (1, 2, 1):
        handle = await block.submit(cost, hold_s=600)
        await cluster.advance(1)
    assert await blockers(cluster, handle) == [("limit", "api")]
    assert "its turn has not come" in (await cluster.client.tasks.explain(handle.task_id)).summary


async def test_a_wait_that_the_handler_gives_up_is_forgotten(cluster):
    handle = await waiting_behind(cluster, impatient, budget=LimitBudget(1))
    assert await blockers(cluster, handle) == [("budget", "api")]
    await cluster.advance(15)
    assert await blockers(cluster, handle) == []


async def test_a_wait_is_reported_between_two_polls_and_not_after_the_last(cluster):
    client = cluster.client
    await client.limits.set("api", slots=1)
    await client.limits.pause("api")
    await client.tasks.submit("q")
    (held,) = await client.tasks.claim(["q"])
    assert not await client.limits.take(held, "api")
    assert await blockers(cluster, held) == []
    assert not await client.limits.take(held, "api", wait_ms=100)
    assert await blockers(cluster, held) == [("pause", "api")]
    await cluster.advance(2)
    assert await blockers(cluster, held) == []


@pytest.mark.slow
async def test_commands_and_pages_lead_to_the_budget():
    async with dashboard() as d:
        client, run = d.cluster.client, Shell(d.cluster.client.endpoints).run
        top = await waiting_behind(d.cluster, parent, budget=LimitBudget(1))
        (child,) = (await client.tasks.get(top.task_id)).relatives.children
        nodes = {"ask": {"queue": "default", "type": "block"}}
        await client.workflows.start({"name": "w", "nodes": nodes}, workflow_id="w")
        await d.cluster.advance(1)

        assert "waiting for limit 'api'" in await run(f"coord task get {child.id}")
        assert "budget of limit api" in await run(f"coord task explain {top.task_id}")
        assert "waiting for limit 'api'" in (await client.workflows.explain("w")).nodes[0].reason
        assert "budget api" in (await d.get("runs")).text
        for page, run_id in ("workflow", "w"), ("task", top.task_id):
            chain = (await d.get(page, id=run_id)).all(".chain")[0]
            assert chain.texts(".root strong") == ["Limit api"]
        await d.press(chain, "Raise budget", budget="9")
        await top.result()
