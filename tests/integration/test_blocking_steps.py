"""A step that blocks the event loop is named in a warning."""

from __future__ import annotations

import asyncio
import time

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context
from tests.support.rpc import local_node

pytestmark = pytest.mark.slow

BLOCK_S = 1.2


def query() -> None:
    time.sleep(BLOCK_S)


async def render() -> None:
    await asyncio.sleep(0)
    query()


async def in_subtask() -> None:
    await asyncio.gather(render())


async def test_only_the_steps_that_block_are_named(monkeypatch):
    agent = Agent()

    @agent.task()
    async def job(ctx: Context) -> None:
        await ctx.step(query)
        await ctx.step(render)
        await ctx.step(in_subtask)
        await ctx.once(render, key="send")
        await ctx.step(lambda: asyncio.to_thread(query), key="in a thread")
        await asyncio.gather(*[ctx.step(time.sleep, 0.02, key=f"short {n}") for n in range(60)])

    async with local_node() as node:
        monkeypatch.setenv("COORD_ENDPOINTS", node.address)
        with capture_logs() as logs:
            async with agent.serve():
                handle = await job.submit()
                await handle.result()
    warnings = [one for one in logs if "is blocking the event loop" in one["event"]]
    names = [one["event"].partition(" is blocking")[0] for one in warnings]
    assert names == ["step 'query'", "step 'render'", "step 'in_subtask'", "effect 'render'"]
    assert "ctx.step(asyncio.to_thread, f, x)" in warnings[0]["event"]
    assert warnings[0]["task_id"] == handle.task_id
