"""The agent run for `agentnode run`."""

from __future__ import annotations

from agentnode import Agent, Context
from bench.apps.agent_work import QUEUE, STEPS, reply

agent = Agent()


async def think(run: str, step: int, size: int) -> str:
    return reply(run, step, size)


@agent.task(queue=QUEUE)
async def agent_run(ctx: Context, run: str, size: int, suspend: bool = False) -> str:
    text = ""
    for step in range(STEPS):
        text = await ctx.step(think, run, step, size)
    if suspend:
        await ctx.wait("resume")
    return text
