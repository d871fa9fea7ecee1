"""`ctx.now`, `ctx.uuid` and `ctx.random` return the same values on every replay."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from random import Random
from uuid import UUID

import pytest

from agentnode import Agent, Context, Retry, TaskContext, days
from tests.support.deployments import checked_cluster
from tests.support.deploys import Deploys
from tests.support.handler_threads import clock_held
from tests.support.strict import Log


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


@pytest.fixture
def app(cluster):
    return Deploys(cluster)


async def draw(ctx):
    return await ctx.now(), await ctx.uuid(), (await ctx.random()).random()


def draw_blocking(ctx):
    return ctx.now(), ctx.uuid(), ctx.random().random()


async def around_a_sleep(ctx, seen):
    seen.append([await draw(ctx) for _ in range(2)])
    await ctx.sleep(days(1))
    seen.append([await draw(ctx)])


def around_a_sleep_blocking(ctx, seen):
    seen.append([draw_blocking(ctx) for _ in range(2)])
    ctx.sleep(days(1))
    seen.append([draw_blocking(ctx)])


@pytest.mark.parametrize("body", [around_a_sleep, around_a_sleep_blocking])
async def test_a_replay_gets_the_same_values_and_later_calls_get_new_ones(app, body):
    seen = []
    await app.deploy(body, seen, seconds=86_500)
    await app.result()
    first, replayed, later = seen
    assert first == replayed
    times, ids, numbers = zip(*first, *later, strict=True)
    assert len(set(ids)) == len(set(numbers)) == 3
    assert times[0].utcoffset() == timedelta(0)
    assert timedelta(days=1) <= times[2] - times[1] < timedelta(days=1, seconds=5)
    journal = await app.cluster.client.journal.read(app.task.task_id)
    assert [one.key.split(":")[0] for one in journal[:3]] == ["ctx.now", "ctx.uuid", "ctx.random"]


async def test_an_edit_of_the_handler_keeps_the_values(app):
    seen = []

    async def old(ctx):
        seen.append(await draw(ctx))
        await ctx.wait("approved")

    async def new(ctx):
        seen.append(await draw(ctx))
        await ctx.wait("approved")
        await ctx.step(app.log, "added")

    await app.deploy(old)
    await app.deploy(new)
    await app.signal()
    await app.result()
    assert seen == [seen[0]] * 2


async def test_a_step_that_runs_again_gets_the_same_values(cluster):
    agent, seen = Agent(), Log()

    @agent.task(retry=Retry(2))
    async def job(ctx: Context) -> None:
        async def flaky() -> None:
            seen.append(await draw(ctx))
            if len(seen) == 1:
                raise ConnectionError("reset")

        await ctx.step(flaky)
        seen.append(await draw(ctx))

    cluster.work(agent)
    await (await job.submit()).result()
    assert seen[0] == seen[1]
    assert seen[2][1] != seen[0][1]


async def test_branches_get_their_own_values_in_any_order(app):
    seen = []

    async def body(ctx):
        async def branch(number):
            await asyncio.sleep(0.001 * (3 - number if seen else number))
            return await draw(ctx)

        drawn = await asyncio.gather(*map(branch, range(3)), ctx.uuid(), ctx.uuid())
        seen.append(drawn)
        await ctx.wait("approved")

    await app.deploy(body)
    await app.signal()
    await app.result()
    assert seen[0] == seen[1]
    assert len(set(seen[0])) == 5


async def test_the_jobs_of_a_pool_get_their_values_again(app):
    seen = []

    def body(ctx):
        with clock_held(app.cluster), ThreadPoolExecutor(1) as pool:
            seen.append(list(pool.map(draw_blocking, [ctx] * 3)))
        ctx.wait("approved")

    await app.deploy(body)
    await app.signal()
    await app.result()
    assert seen[0] == seen[1]
    assert len(set(seen[0])) == 3


async def test_threads_may_make_equal_calls_concurrently(app):
    seen = []

    def body(ctx):
        together = threading.Barrier(4)

        def work():
            together.wait()
            return ctx.uuid()

        with ThreadPoolExecutor(4) as pool:
            seen.append({one.result() for one in [pool.submit(work) for _ in range(4)]})
        ctx.wait("approved")

    await app.deploy(body)
    await app.signal()
    await app.result()
    assert seen[0] == seen[1]
    assert len(seen[0]) == 4


async def test_direct_calls_need_no_cluster():
    agent, seen = Agent(), []

    @agent.task()
    async def in_coroutine(ctx: Context) -> None:
        seen.append((await ctx.now(), await ctx.uuid(), await ctx.random()))

    @agent.task()
    def in_thread(ctx: TaskContext) -> None:
        seen.append((ctx.now(), ctx.uuid(), ctx.random()))

    before = datetime.now(UTC)
    await in_coroutine()
    in_thread()
    assert before <= seen[0][0] <= seen[1][0] <= datetime.now(UTC)
    assert [tuple(map(type, one)) for one in seen] == [(datetime, UUID, Random)] * 2
