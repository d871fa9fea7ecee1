"""The agent in the workers' image."""

import asyncio

from writer import record

from agentnode import Agent, Context

agent = Agent(queue="load")


async def effect(name: str) -> None:
    """A worker that is killed during the sleep makes the next one repeat the effect."""
    await record("effect", name)
    await asyncio.sleep(1.5)


@agent.task()
async def load(ctx: Context, name: str) -> None:
    await ctx.step(effect, name)
    await ctx.step(record, "finished", name)


@agent.task(max_attempts=1)
async def shell(ctx: Context, script: str) -> str:
    async with ctx.workspace() as root:
        return (await ctx.exec(["sh", "-ec", script], cwd=root, check=True)).stdout
