"""A step that `ctx.retrying` tries again replaces the output of its failed try."""

import asyncio

import pytest

from agentnode import (
    Agent,
    Context,
    OutputChunk,
    OutputReset,
    Retry,
    TaskContext,
    TaskFailedError,
    current_context,
)
from tests.support.cross_products import sampled

QUICKLY = Retry(3, backoff_initial_ms=1)
tries, others = [], []


def model() -> str:
    tries.append(None)
    current_context().emit("Hel")
    if len(tries) < 3:
        raise ConnectionError("the stream broke")
    current_context().emit("lo")
    return "Hello"


async def in_coroutine(ctx: Context) -> str:
    ctx.emit("> ")
    with ctx.retrying(QUICKLY):
        return await ctx.step(model)


def in_thread(ctx: TaskContext) -> str:
    ctx.emit("> ")
    with ctx.retrying(QUICKLY):
        return ctx.step(model)


async def slow() -> None:
    others.append("began")
    await asyncio.sleep(30)
    others.append("ended")


async def beside_a_step(ctx: Context) -> str:
    return (await asyncio.gather(in_coroutine(ctx), ctx.step(slow)))[0]


async def beside_an_effect(ctx: Context) -> str:
    return (await asyncio.gather(in_coroutine(ctx), ctx.once(slow, key="slow")))[0]


async def under_a_timeout(ctx: Context) -> str:
    async with asyncio.timeout(60):
        return await in_coroutine(ctx)


async def outer() -> str:
    return await in_coroutine(current_context())


async def inside_a_step(ctx: Context) -> str:
    return await ctx.step(outer)


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize(
        "handler",
        [in_coroutine, in_thread, beside_a_step, beside_an_effect, under_a_timeout, inside_a_step],
    ),
    pytest.mark.parametrize("durable", [True, False]),
)
async def test_readers_end_with_the_chunks_of_the_last_try(cluster, handler, durable):
    tries.clear()
    others.clear()
    agent = Agent()
    reply = agent.task(retry=Retry(1), durable_output=durable)(handler)
    cluster.work(agent)
    task, text = await reply.submit(), ""
    async for event in task.stream():
        if isinstance(event, OutputReset):
            text = ""
        elif isinstance(event, OutputChunk):
            text += event.value
    assert (await task.result(), text, len(tries)) == ("Hello", "> Hello", 3)
    assert others == (["began", "ended"] if "beside" in handler.__name__ else [])


async def test_output_inside_an_effect_cannot_be_replaced(cluster):
    tries.clear()
    agent = Agent()

    @agent.task(durable_output=True)
    async def reply(ctx: Context) -> str:
        return await ctx.once(outer, key="reply")

    cluster.work(agent)
    task = await reply.submit()
    with pytest.raises(TaskFailedError, match="Make the step outside the effect"):
        await task.result()
    assert len(tries) == 1
