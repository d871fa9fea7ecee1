"""Runs whose child or cleanup outlasts them. A shell script keeps the ledger."""

import asyncio

from agentnode import Agent, Context, PermanentError

agent = Agent()


@agent.task()
async def slow(ctx: Context, name: str) -> None:
    script = f"echo start >>{name}; until [ -e {name}.go ]; do sleep .02; done; echo end >>{name}"
    await ctx.exec(["sh", "-c", script])


@agent.task()
async def fail() -> None:
    raise PermanentError("no capacity")


@agent.task()
async def lock(ctx: Context, is_first: bool) -> None:
    async with ctx.lock("production"):
        if is_first:
            await asyncio.gather(ctx.call(slow, "lock"), ctx.call(fail))
        await ctx.exec(["sh", "-c", "echo next >>lock"])


@agent.task(concurrency=1, clean_up_after_ms=0)
async def key(ctx: Context, is_first: bool) -> None:
    if is_first:
        await ctx.on_exit(slow, "key")
        raise PermanentError("no capacity")
    await ctx.exec(["sh", "-c", "echo next >>key"])
