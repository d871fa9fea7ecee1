"""What a handler has spent counts exactly once, however its run ends."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Budget, Context, Retry, TaskContext
from coord.client import Budget as Amount
from coord.testing import crash_everywhere
from tests.support.observers import Ledger


async def start(cluster, agent, task, cost=0, **options):
    await cluster.client.limits.set("usd", budget=Amount(1_000_000))
    workers = cluster.work(agent)
    limits = {"limits": {"usd": cost}} if cost else {}
    return workers, await task.options(**limits, **options).submit()


async def spent(cluster):
    return (await cluster.client.limits.get("usd")).spent


@pytest.mark.slow
@pytest.mark.parametrize(
    ("in_thread", "sample"),
    [(False, None), (True, 5), pytest.param(True, None, marks=pytest.mark.long)],
)
async def test_charges_add_up_with_a_crash_at_every_point(in_thread, sample):
    agent = Agent()

    def model(ctx, turn):
        ctx.charge("usd", 1_000)

    @agent.task()
    async def coroutine(ctx: Context) -> None:
        for turn in range(2):
            await ctx.step(lambda turn: model(ctx, turn), turn, key="model")
            ctx.charge("usd", 1)
            await ctx.sleep(100)
        ctx.charge("usd", 10)

    @agent.task()
    def plain(ctx: TaskContext) -> None:
        for turn in range(2):
            ctx.step(lambda turn: model(ctx, turn), turn, key="model")
            ctx.charge("usd", 1)
            ctx.sleep(100)
        ctx.charge("usd", 10)

    async def test(cluster):
        _, handle = await start(cluster, agent, plain if in_thread else coroutine)
        await handle.result()
        assert await spent(cluster) == 2_012

    assert await crash_everywhere(test, sample=sample) >= (sample or 16)


async def test_a_retry_pays_for_the_failed_step_and_again_outside_steps(cluster):
    agent = Agent()

    @agent.task(retry=Retry(2))
    async def think(ctx: Context) -> None:
        async def model(turn):
            ctx.charge("usd", 1_000)
            if turn and ctx.attempt == 1:
                raise ConnectionError

        ctx.charge("usd", 1)
        await ctx.step(model, 0)
        await ctx.step(model, 1)

    _, handle = await start(cluster, agent, think, cost=5_000)
    await handle.result()
    assert await spent(cluster) == 3_002


@pytest.mark.slow
@pytest.mark.parametrize("end", ["cancel", "timeout", "drain", "lost lease"])
async def test_charges_count_when_a_run_is_cut_off(cluster, end):
    agent, calls = Agent(), Ledger()

    @agent.task(retry=Retry(1))
    async def think(ctx: Context) -> None:
        async def model():
            calls.append(1)
            try:
                await asyncio.sleep(600 if len(calls) == 1 else 0)
            finally:
                ctx.charge("usd", 400)  # after the task was taken away

        await ctx.step(model)

    timeout = {"attempt_timeout_ms": 5_000} if end == "timeout" else {}
    workers, handle = await start(cluster, agent, think, cost=5_000, **timeout)
    await cluster.advance(2)
    if end == "cancel":
        await handle.cancel()
    elif end == "drain":
        await workers.stop()
        cluster.work(agent)
    elif end == "lost lease":
        await cluster.lose_leader(20)
    await cluster.advance(60)
    assert len(calls) == (2 if end in ("drain", "lost lease") else 1)
    assert await spent(cluster) == 400 * len(calls)


async def test_a_long_step_pays_while_it_runs(cluster):
    agent = Agent()

    @agent.task()
    async def think(ctx: Context) -> None:
        ctx.charge("usd", 400)
        await asyncio.sleep(60)

    await start(cluster, agent, think, cost=1_000)
    await cluster.advance(2)
    limit = await cluster.client.limits.get("usd")
    assert (limit.spent, limit.in_use) == (400, 600)


async def test_a_charge_from_a_thread_pool_belongs_to_the_running_step(cluster):
    agent = Agent()

    @agent.task()
    def think(ctx: TaskContext) -> None:
        def model(turn):
            with ThreadPoolExecutor(1) as pool:
                pool.submit(ctx.charge, "usd", 400).result()

        for turn in range(2):
            ctx.step(model, turn)
            ctx.sleep(100)

    _, handle = await start(cluster, agent, think)
    await handle.result()
    assert await spent(cluster) == 800


async def test_a_handler_that_resumes_from_a_checkpoint_pays_for_the_rest(cluster):
    agent = Agent()

    @agent.task()
    async def think(ctx: Context) -> None:
        for page in range(ctx.checkpoint_json(0), 10):
            ctx.charge("usd", 100)
            ctx.save_checkpoint(page + 1)
            await asyncio.sleep(10)

    workers, handle = await start(cluster, agent, think)
    await cluster.advance(25)
    workers.kill()
    await handle.result()
    assert await spent(cluster) == 1_000


async def test_a_charge_corrects_the_estimate_of_its_block(cluster):
    agent = Agent()

    @agent.task()
    async def think(ctx: Context) -> None:
        async def model(amount):
            if amount:
                ctx.charge("usd", amount)

        for amount in (7_000, 0):
            async with ctx.limit("usd", cost=100):
                await ctx.step(model, amount)
        async with ctx.limit("usd", cost=100):
            ctx.charge("usd", 3)
        await ctx.sleep(100)

    _, handle = await start(cluster, agent, think)
    await handle.result()
    assert await spent(cluster) == 7_103


async def test_a_charge_that_counts_nowhere_is_logged_and_explained(cluster):
    agent = Agent()

    @agent.task()
    async def think(ctx: Context) -> None:
        for name in ("usd", "uds", "uds", "no\nname"):
            await ctx.step(lambda name: ctx.charge(name, 5), name, key="charge")

    with capture_logs() as logs:
        _, handle = await start(cluster, agent, think)
        await handle.result()
    assert {one["limit"] for one in logs if one["log_level"] == "warning"} == {"uds", "no\nname"}
    explained = await cluster.client.tasks.explain(handle.task_id)
    assert "UNCOUNTED_CHARGE" in explained.reasons
    assert "10 to 'uds'" in explained.summary
    assert await spent(cluster) == 5


@pytest.mark.parametrize(("inner", "outer"), [(1_000, 9_000), (9_000, 1_000)])
async def test_a_workflow_stops_at_its_own_budget_and_at_that_around_it(cluster, inner, outer):
    agent, paid = Agent(), Ledger()

    @agent.task()
    async def turn(ctx: Context, text: str) -> str:
        async def model():
            paid.append(600)
            ctx.charge("chat/budget", 600)

        await ctx.step(model)
        await ctx.sleep(50)
        return text

    @agent.workflow(budget=Budget(inner))
    def chat(text: str):
        for _ in range(6):
            text = turn.node(text)
        return text

    @agent.workflow(budget=Budget(outer))
    def support(text: str):
        return chat.node(text)

    cluster.work(agent)
    await support.start("hi")
    await cluster.advance(600)
    assert len(paid) == 2
    for name in ("chat/budget", "support/budget"):
        assert [key.spent for key in await cluster.client.limits.keys(name)] == [1_200]


@pytest.mark.parametrize(("is_limited", "expected"), [(False, 1_000), (True, 300)])
async def test_only_a_limit_block_stops_a_run_that_charges(cluster, is_limited, expected):
    agent = Agent()

    @agent.task()
    async def think(ctx: Context) -> None:
        async def model(turn: int) -> None:
            async with ctx.limit("usd", 100) if is_limited else nullcontext():
                ctx.charge("usd", 100)

        for turn in range(10):
            await ctx.step(model, turn)

    await cluster.client.limits.set("usd", budget=Amount(300, hard=True))
    cluster.work(agent)
    handle = await think.submit()
    await cluster.advance(seconds=60)
    assert await spent(cluster) == expected
    await cluster.client.limits.set("usd", budget=Amount(1_000, hard=True))
    await handle.result()
