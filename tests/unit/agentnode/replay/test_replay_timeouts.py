"""A timeout ends a durable wait however it was entered, on every version of Python."""

import asyncio
import contextlib

import anyio
import pytest

from agentnode import Agent, Context
from coord.client import TaskState
from coord.testing import crash_everywhere


async def block(ctx):
    async with asyncio.timeout(20):
        return await ctx.wait("approval")


async def wait_for(ctx):
    return await asyncio.wait_for(ctx.wait("approval"), 20)


async def wrapped(ctx):
    @contextlib.asynccontextmanager
    async def patience():
        async with asyncio.timeout(20):
            yield

    async with asyncio.timeout(500), patience():
        return await ctx.wait("approval")


async def exit_stack(ctx):
    async with contextlib.AsyncExitStack() as stack:
        await stack.enter_async_context(asyncio.timeout(20))
        return await ctx.wait("approval")


async def generator(ctx):
    async def answers():
        async with asyncio.timeout(20):
            answer = await ctx.wait("approval")
        yield answer

    return "".join([one async for one in answers()])


async def fail_after(ctx):
    with anyio.fail_after(20):
        return await ctx.wait("approval")


async def move_on_after(ctx):
    with contextlib.ExitStack() as stack:
        stack.enter_context(anyio.move_on_after(20))
        return (await asyncio.gather(ctx.wait("approval")))[0]
    raise TimeoutError


async def anyio_group(ctx):
    answers = []

    async def ask():
        answers.append(await ctx.wait("approval"))

    async with anyio.create_task_group() as group:
        group.cancel_scope.deadline = anyio.current_time() + 20
        group.start_soon(ask)
    if not answers:
        raise TimeoutError
    return answers[0]


OF_ASYNCIO = [block, wait_for, wrapped, exit_stack, generator]


@pytest.mark.slow
@pytest.mark.parametrize("wait", [*OF_ASYNCIO, fail_after, move_on_after, anyio_group])
async def test_a_late_approval_is_not_accepted(cluster, wait):
    agent = Agent()

    @agent.task()
    async def review(ctx: Context) -> str:
        try:
            answer = await wait(ctx)
        except TimeoutError:
            answer = "timed out"
        await ctx.wait("end")
        return answer

    cluster.work(agent)
    handle = await review.submit()
    await cluster.advance(30)
    await handle.signal("approval", "late")
    await handle.signal("end", None)
    assert await handle.result(timeout_ms=5_000) == "timed out"


async def test_a_deadline_that_passes_during_a_shielded_wait_applies_after_it(cluster):
    """A suspension would restart the deadline, so even a shielded wait stays on its worker."""
    agent, paid = Agent(), []

    @agent.task()
    async def refund(ctx: Context) -> bool:
        with anyio.move_on_after(20) as scope:
            with anyio.CancelScope(shield=True):
                await ctx.wait("approval")
            await anyio.lowlevel.checkpoint()
            await ctx.once(paid.append, 1, key="pay")
        return scope.cancelled_caught

    cluster.work(agent)
    handle = await refund.submit()
    await cluster.advance(30)
    await handle.signal("approval", "late")
    assert (await handle.result(timeout_ms=5_000), paid) == (True, [])


async def test_a_timeout_that_was_left_does_not_keep_the_task_on_its_worker(cluster):
    agent = Agent()

    @agent.task()
    async def review(ctx: Context) -> bool:
        async with asyncio.timeout(20) as timeout:
            await ctx.step(int)
        await ctx.wait("approval")
        return timeout.expired()

    cluster.work(agent)
    handle = await review.submit()
    await cluster.advance(5)
    assert await handle.status() is TaskState.SUSPENDED


@pytest.mark.slow
async def test_a_step_that_anyio_has_cancelled_survives_a_crash_at_every_point():
    agent = Agent()

    @agent.task()
    async def answer(ctx: Context) -> str:
        try:
            with anyio.fail_after(30):
                text = await ctx.step(asyncio.sleep, 3_600, "large")
        except TimeoutError:
            text = await ctx.step(str, "small")
        await ctx.sleep(10)
        return text

    async def test(cluster):
        cluster.work(agent)
        assert await (await answer.submit()).result() == "small"

    assert await crash_everywhere(test) >= 4
