"""A finished attempt is freed by reference counting. Cycles would make a busy worker spend much of
its time in the garbage collector."""

import asyncio
import gc
import weakref

from agentnode import Agent, Context
from coord.testing import LocalCluster


async def test_a_completed_attempt_needs_no_garbage_collection():
    agent, attempts = Agent(), []

    @agent.task()
    async def count(ctx: Context) -> int:
        attempts.append([*map(weakref.ref, (ctx, ctx._held, ctx._run, ctx._run.branches))])
        return await ctx.step(asyncio.sleep, 1, 7)

    async with LocalCluster() as cluster:
        cluster.work(agent)
        gc.disable()
        try:
            for _ in range(3):
                assert await (await count.submit()).result() == 7
            await cluster.advance(seconds=60)
            # The client's own asyncio tasks keep the contexts of the first and the last attempt.
            assert [part() for part in attempts[1]] == [None] * 4
        finally:
            gc.enable()
