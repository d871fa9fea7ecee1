"""A `ctx.limit` block that is open when its lease ends is charged its cost, unless it has paid."""

from __future__ import annotations

import asyncio

import pytest

from agentnode import Agent, Context, LimitBudget, Retry
from agentnode.handler.admission import Admission
from agentnode.handler.requests import begin_request
from coord.client.limits import Limits
from tests.support.deployments import checked_cluster

COST, EARLIER, USED = 1_000, 10, 7
agent = Agent()


async def earlier_block(ctx: Context) -> None:
    async def request() -> None:
        async with ctx.limit("tokens", COST):
            ctx.charge("tokens", EARLIER)

    await ctx.step(request)


@agent.task(retry=Retry(1))
async def blocks(ctx: Context, shape: str, charges_after_s: float = 0) -> None:
    """Each word of `shape` is a concurrent branch, and each of its letters a nested block."""

    async def enter(kinds: str) -> None:
        if not kinds:
            await asyncio.sleep(3_600)
        async with ctx.limit("tokens", COST):
            if kinds[0] == "c":
                await asyncio.sleep(charges_after_s)
                ctx.charge("tokens", USED)
            if kinds[0] in "orw":
                sent = begin_request(ctx, estimate={"tokens": 30})
                {"o": lambda: None, "r": sent.rejected, "w": sent.withdraw}[kinds[0]]()
            await enter(kinds[1:])

    async def branches() -> None:
        if ctx.attempt == 1:  # the task runs again after a crash
            await asyncio.gather(*map(enter, shape.split()))

    await earlier_block(ctx)
    await ctx.step(branches)


@agent.task(retry=Retry(1))
async def waits(ctx: Context, amount: int, hangs: bool = False) -> None:
    async def request() -> None:
        if amount:
            ctx.charge("tokens", amount)

    await earlier_block(ctx)
    async with ctx.limit("tokens", COST):
        await ctx.step(request)
        for _ in range(3):
            await ctx.sleep(10_000)
        if hangs:
            await asyncio.sleep(3)
            await ctx.flush()
            await ctx.step(asyncio.sleep, 3_600)


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        await running.client.limits.set("tokens", budget=LimitBudget(10**6, hard=True))
        running.workers = running.work(agent)
        yield running


async def spent(cluster) -> int:
    """Return what the budget has spent since the earlier block, and compare it with the costs."""
    await cluster.advance(60)
    limit = await cluster.client.limits.get("tokens")
    report = await cluster.client.history.cost()
    assert (sum(one.amount for one in report.charges), limit.in_use) == (limit.spent, 0)
    return limit.spent - EARLIER


@pytest.mark.slow
@pytest.mark.parametrize("how", ["cancel", "timeout", "crash"])
@pytest.mark.parametrize(
    ("shape", "wanted"),
    [
        ("-", COST),
        ("- c - c", 2 * COST + 2 * USED),
        ("-c c-", 2 * COST + 2 * USED),
        ("o r w", 2 * COST),  # an open, a rejected and an unrecorded model request
    ],
)
async def test_each_block_pays_once(cluster, how, shape, wanted):
    task = blocks.options(attempt_timeout_ms=8_000) if how == "timeout" else blocks
    handle = await task.submit(shape)
    await cluster.advance(5)
    if how == "cancel":
        await handle.cancel()
    if how == "crash":
        cluster.workers.kill()
    assert await spent(cluster) == wanted


async def test_a_late_charge_replaces_only_the_cost_of_its_own_block(cluster):
    handle = await blocks.submit("- c -", 4.9)
    await cluster.advance(5)
    assert (await cluster.client.limits.get("tokens")).spent == EARLIER
    await handle.cancel()
    assert await spent(cluster) == 2 * COST + USED


@pytest.mark.parametrize(("amount", "wanted"), [(0, COST), (USED, USED)])
async def test_a_block_that_suspends_repeatedly_pays_once(cluster, amount, wanted):
    await (await waits.submit(amount)).result()
    assert await spent(cluster) == wanted


async def test_a_replayed_block_pays_for_a_new_step_that_is_interrupted(cluster):
    handle = await waits.submit(USED, hangs=True)
    await cluster.advance(60)
    await handle.cancel()
    assert await spent(cluster) == USED + COST


async def test_a_request_that_waits_for_a_hard_budget_costs_its_block_nothing(cluster):
    @(other := Agent(queue="other")).task()
    async def refused(ctx: Context) -> None:
        async def request() -> None:
            await Admission(ctx, {"usd": 1}).wait()

        async def spend() -> None:
            ctx.charge("usd", 2)

        await ctx.step(spend)
        await earlier_block(ctx)
        async with ctx.limit("tokens", COST):
            await ctx.step(request)

    await cluster.client.limits.set("usd", budget=LimitBudget(1, hard=True))
    cluster.work(other)
    await refused.submit()
    await cluster.advance(60)
    limit = await cluster.client.limits.get("tokens")
    assert (limit.spent, limit.in_use) == (EARLIER, 0)


async def test_a_block_that_replays_to_its_end_sends_no_report(cluster, monkeypatch):
    @(other := Agent(queue="other")).task()
    async def replays(ctx: Context) -> None:
        async with ctx.limit("tokens", COST):
            await ctx.step(int)
        await ctx.sleep(60)

    reports = []
    monkeypatch.setattr(Limits, "charge", lambda *args: reports.append(args))
    cluster.work(other)
    await (await replays.submit()).result()
    assert (reports, (await cluster.client.limits.get("tokens")).spent) == ([], COST)
