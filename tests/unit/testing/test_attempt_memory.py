"""A finished attempt is freed by reference counting. Cycles would make a busy worker spend much of
its time in the garbage collector."""

import asyncio
import gc
import weakref

import pytest

from agentnode import Agent, Context
from coord.testing import LocalCluster


@pytest.mark.parametrize("waits", [False, True])
async def test_a_completed_attempt_needs_no_garbage_collection(waits):
    agent, attempts = Agent(), []

    @agent.task()
    async def count(ctx: Context) -> int:
        attempts.append([*map(weakref.ref, (ctx, ctx._held, ctx._run, ctx._run.branches))])
        if waits:
            await ctx.sleep(10_000)
        return await ctx.step(asyncio.sleep, 1, 7)

    async with LocalCluster() as cluster:
        cluster.work(agent)
        gc.disable()
        try:
            for _ in range(3):
                assert await (await count.submit()).result() == 7
            await cluster.advance(seconds=60)
            # The client's own asyncio tasks keep the contexts of the first and the last attempt.
            middle = attempts[2:4] if waits else attempts[1:2]
            assert {part() for attempt in middle for part in attempt} == {None}
        finally:
            gc.enable()
