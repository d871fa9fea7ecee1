"""A session's grant around a durable call stops the run."""

import asyncio
import contextlib
import re
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from agentnode import Agent, Context, Result, current_context
from coord.client import Client
from coord.client.sync import Client as BlockingClient
from tests.support.strict import act, slowly, world


def holding(client, form):
    if form == "semaphore":
        return client.semaphores.hold("door", 2)
    if form == "election":
        return client.elections.lead("door")
    return client.locks.lock_all(["door", "gate"]) if form == "all" else client.locks.lock("door")


async def block(ctx, form):
    async with holding(ctx.client, form):
        await ctx.step(act, "write")


def plain_block(ctx, form):
    with holding(ctx.client, form):
        ctx.step(act, "write")


async def own_client(ctx):
    async with Client() as client, client.locks.lock("door"):
        await ctx.sleep(1_000)


def plain_own_client(ctx):
    with BlockingClient() as client, client.locks.lock("door"):
        ctx.once(act, "write", key="write")


async def branches_in_block(ctx):
    async with ctx.client.locks.lock("door"):
        await asyncio.gather(ctx.step(act, "write"), ctx.step(act, "mail"))


def pool_in_block(ctx):
    with ctx.client.locks.lock("door"), ThreadPoolExecutor() as pool:
        pool.submit(ctx.step, act, "write").result()


def block_in_pool(ctx):
    with ThreadPoolExecutor() as pool:
        pool.submit(plain_block, ctx, "lock").result()


async def acquired_by_helper(ctx):
    await asyncio.gather(ctx.client.locks.acquire("door"))
    await ctx.step(act, "write")


async def released_by_result(ctx):
    grant = await ctx.client.locks.acquire("door")
    return Result(await ctx.step(act, "write"), releases=[grant])


async def outer_step():
    await block(current_context(), "lock")


async def nested(ctx):
    await ctx.step(outer_step)


async def take() -> int:
    return (await current_context().client.locks.acquire("door")).fencing_token


def plain_take() -> int:
    return current_context().client.locks.acquire("door").fencing_token


async def give(token: int) -> None:
    await current_context().client.locks.release_by_token("door", token)


async def two_steps(ctx):
    token = await ctx.step(take)
    await ctx.step(act, "write")
    await ctx.step(give, token)


def plain_two_steps(ctx):
    ctx.step(plain_take)
    ctx.step(act, "write")


WRONG = [
    *[(body, form) for body in (block, plain_block) for form in ("lock", "semaphore")],
    (block, "all"),
    (block, "election"),
    (own_client,),
    (plain_own_client,),
    (branches_in_block,),
    (pool_in_block,),
    (block_in_pool,),
    (acquired_by_helper,),
    (released_by_result,),
    (nested,),
    (two_steps,),
    (plain_two_steps,),
]


def name_of(case):
    return "-".join([case[0].__name__, *case[1:]])


@pytest.mark.slow
@pytest.mark.parametrize("case", WRONG, ids=name_of)
async def test_a_run_stops_before_the_call_and_frees_the_grant(app, case):
    await app.deploy(*case, seconds=5)
    error = await app.error()
    assert re.search(r"ReplayError: .* holds \w+ 'door'.* Use ctx.lock", error)
    assert await app.cluster.client.locks.list() == []
    await app.tasks.retry(app.task.task_id)
    await app.cluster.advance(5)
    assert "Use ctx.lock" in await app.error()
    assert world.ledger == []


async def kept_by_effect(ctx):
    with contextlib.suppress(Exception):
        await ctx.once(take, key="take")


def plain_kept_by_effect(ctx):
    ctx.once(plain_take, key="take")


@pytest.mark.parametrize("body", [kept_by_effect, plain_kept_by_effect])
async def test_an_effect_that_keeps_a_grant_is_recorded_and_stops_every_retry(app, body):
    await app.deploy(body, seconds=5)
    await app.retry()
    assert "effect 'take' returns while it holds lock 'door'" in await app.error()
    entries = await app.cluster.client.journal.read(app.task.task_id)
    assert any(one.key == "take" and one.outcome.isdigit() for one in entries)


async def guarded(what: str) -> None:
    async with current_context().client.locks.lock("door"):
        await slowly(what, 1)


async def by_token() -> None:
    await give(await take())


async def inside_steps(ctx):
    async def later():
        await asyncio.sleep(0.5)
        await ctx.step(act, "c")

    await asyncio.gather(ctx.step(guarded, "a"), ctx.step(guarded, "b"), later())
    await ctx.step(by_token)
    await ctx.now()


async def between_steps(ctx):
    await ctx.step(act, "a")
    await guarded("b")
    await ctx.step(act, "c")


async def in_another_branch(ctx):
    async def steps():
        await ctx.step(slowly, "a", 0.5)
        await ctx.step(act, "b")

    await asyncio.gather(guarded("c"), steps())


def in_another_thread(ctx):
    entered, done = threading.Event(), threading.Event()

    def hold():
        with ctx.client.locks.lock("door"):
            entered.set()
            done.wait(30)

    with ThreadPoolExecutor() as pool:
        pool.submit(hold)
        assert entered.wait(30)
        try:
            return [ctx.step(act, what) for what in "abc"]
        finally:
            done.set()


async def as_a_member(ctx):
    async with ctx.client.groups.member("door"):
        return [await ctx.step(act, what) for what in "abc"]


async def result_after_steps(ctx):
    written = [await ctx.step(act, what) for what in "abc"]
    return Result(written, releases=[await ctx.client.locks.acquire("door")])


@pytest.mark.slow
@pytest.mark.parametrize(
    "body",
    [
        inside_steps,
        between_steps,
        in_another_branch,
        in_another_thread,
        as_a_member,
        result_after_steps,
    ],
)
async def test_a_grant_around_no_durable_call_is_accepted(app, body):
    await app.deploy(body, seconds=5)
    await app.result()
    assert sorted(world.ledger) == ["a", "b", "c"]


async def test_the_grants_of_the_process_and_of_other_runs_are_ignored(cluster):
    agent = Agent()

    @agent.task()
    async def holder(ctx: Context) -> None:
        async with ctx.client.locks.lock("door"):
            await asyncio.sleep(30)

    @agent.task()
    async def stepper(ctx: Context) -> str:
        return await ctx.step(str.upper, "a")

    async with cluster.client.elections.lead("workers"):
        cluster.work(agent, slots=2)
        await holder.submit()
        await cluster.advance(1)
        assert await (await stepper.submit()).result() == "A"
        assert (await cluster.client.locks.get("door")).holder
