"""Runs that wait for a signal after ten steps."""

from __future__ import annotations

from agentnode import Agent, Context
from bench.apps.agent_work import QUEUE

agent = Agent()


async def think(run: int, step: int) -> str:
    return f"reply {step} of run {run}".ljust(200)


@agent.task(queue=QUEUE)
async def waiting_run(ctx: Context, run: int) -> None:
    for step in range(10):
        await ctx.step(think, run, step)
    await ctx.wait("approved")
