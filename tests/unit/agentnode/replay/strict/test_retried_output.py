"""A step that `ctx.retrying` tries again replaces the output of its failed try."""

import pytest

from agentnode import Agent, Context, OutputChunk, OutputReset, Retry, TaskContext, current_context

QUICKLY = Retry(3, backoff_initial_ms=1)
tries = []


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


@pytest.mark.parametrize("handler", [in_coroutine, in_thread])
@pytest.mark.parametrize(("strict", "durable"), [(True, True), (True, False), (False, True)])
async def test_readers_end_with_the_chunks_of_the_last_try(cluster, handler, strict, durable):
    tries.clear()
    agent = Agent(strict=strict)
    reply = agent.task(retry=Retry(1), durable_output=durable)(handler)
    cluster.work(agent)
    task, text = await reply.submit(), ""
    async for event in task.stream():
        if isinstance(event, OutputReset):
            text = ""
        elif isinstance(event, OutputChunk):
            text += event.value
    assert (await task.result(), text, len(tries)) == ("Hello", "> Hello", 3)
