"""Agent runs that report when they reach a model call, which lasts until a file appears."""

from __future__ import annotations

import asyncio
import os
import time

from agentnode import Agent, Context
from bench.apps.agent_work import QUEUE, STEPS, reply

STEP_BYTES = 4_000
ARRIVALS, FINISH = "arrivals", "finish"
_POLL_S = 1.0

agent = Agent()


async def think(run: str, step: int) -> str:
    return reply(run, step, STEP_BYTES)


def _report(folder: str, run: str) -> None:
    with open(os.path.join(folder, ARRIVALS), "a", encoding="ascii") as arrivals:
        arrivals.write(f"{run} {time.monotonic()}\n")


async def long_call(folder: str, run: str) -> None:
    _report(folder, run)
    while not os.path.exists(os.path.join(folder, FINISH)):  # noqa: ASYNC110, ASYNC240
        await asyncio.sleep(_POLL_S)


@agent.task(queue=QUEUE)
async def interrupted_run(ctx: Context, folder: str, run: str) -> str:
    texts = [await ctx.step(think, run, step) for step in range(STEPS // 2)]
    await ctx.step(long_call, folder, run)
    return texts[0]
