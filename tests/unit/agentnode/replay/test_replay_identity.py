"""After a restart, every step gets its own outcome, also if the code has changed meanwhile."""

import asyncio
import inspect
import itertools
from unittest import mock

import pytest

from agentnode import Agent, Context, Retry
from coord.client import TaskFailedError
from tests.support.strict import Log

_numbers = itertools.count()


def fresh(*_, **__) -> int:
    return next(_numbers)


async def twice(cluster, first, second=None):
    """Return what a handler observes before a sleep, and what it or its successor does after."""
    agent, seen = Agent(), []

    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> None:
        seen.append(await (second if second and seen else first)(ctx))
        await ctx.sleep(1_000, key="restart")

    cluster.work(agent)
    await (await work.submit()).result()
    assert len(seen) == 2
    return seen


async def test_nested_steps_have_their_own_count(cluster):
    async def body(ctx):
        async def outer() -> int:
            return await ctx.step(fresh)

        return [await ctx.step(outer), await ctx.step(outer), await ctx.step(fresh)]

    before, after = await twice(cluster, body)
    assert before == after
    assert len(set(before)) == 3


async def test_a_step_that_runs_again_finds_its_own_nested_steps(cluster):
    agent, inner = Agent(), Log()

    @agent.task()
    async def work(ctx: Context) -> None:
        async def outer() -> None:
            inner.append(await ctx.step(fresh))
            if len(inner) == 2:
                await cluster.crash()

        for _ in range(2):
            await ctx.step(outer)

    cluster.work(agent)
    await (await work.submit()).result()
    assert inner[0] != inner[1] == inner[2]


async def test_branches_that_await_other_things_keep_their_outcomes(cluster):
    delays = [1, 2, 3]

    async def body(ctx):
        async def branch(number):
            await asyncio.sleep(delays[number])
            return await ctx.step(fresh)

        delays.reverse()
        return await asyncio.gather(*map(branch, range(3)))

    before, after = await twice(cluster, body)
    assert before == after


async def test_the_order_of_keyword_arguments_is_not_part_of_the_identity(cluster):
    async def old(ctx):
        return [await ctx.step(fresh, a=1, b=2), await ctx.step(fresh, a=2)]

    async def new(ctx):
        return [await ctx.step(fresh, b=2, a=1), await ctx.step(fresh, a=2)]

    before, after = await twice(cluster, old, new)
    assert before == after


async def test_a_deployment_moves_steps_into_branches(cluster):
    async def old(ctx):
        return [await ctx.step(fresh, number) for number in range(2)]

    async def new(ctx):
        async def branch(number):
            return await ctx.step(fresh, number)

        return await asyncio.gather(branch(0), branch(1))

    before, after = await twice(cluster, old, new)
    assert before == after


async def test_an_iterator_is_refused_before_it_is_consumed(cluster):
    numbers = iter([1, 2])
    with pytest.raises(TaskFailedError, match="the data of step 'sum' includes an iterator"):
        await twice(cluster, lambda ctx: ctx.step(sum, numbers))
    assert list(numbers) == [1, 2]


def test_mocks_of_the_context_can_be_awaited():
    assert inspect.iscoroutinefunction(Context.step)
    context = mock.create_autospec(Context, instance=True)
    assert isinstance(context.step, mock.AsyncMock)
    assert isinstance(context.sleep, mock.AsyncMock)
