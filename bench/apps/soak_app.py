"""The tasks that the soak's workers run."""

from __future__ import annotations

import asyncio
import hashlib
from typing import Any

from agentnode import Agent, Context, PermanentError
from coord.integrations.chat import Turn, chat_task

QUEUE = "soak"
RETENTION_MS = 60_000
# The timeout ends the tasks of rounds that failed halfway.
SHORT_LIVED: dict[str, Any] = {"retention_ms": RETENTION_MS, "total_timeout_ms": 180_000}
_ANSWER_BYTES = 8_000

agent = Agent(queue=QUEUE)


def answer_to(name: str) -> str:
    """Return a large text that is different for each name."""
    return hashlib.shake_128(name.encode()).hexdigest(_ANSWER_BYTES)


@agent.task(**SHORT_LIVED)
async def echo(ctx: Context, name: str) -> str:
    ctx.emit(name)
    return answer_to(name)


@agent.task(**SHORT_LIVED)
async def research(ctx: Context, name: str) -> str:
    async with ctx.lock(name):
        await ctx.step(answer_to, name)
    await ctx.wait(name)
    return await ctx.call(echo, name)


@agent.task(**SHORT_LIVED)
async def hang(ctx: Context, name: str) -> None:
    ctx.emit(name)
    await asyncio.Event().wait()


@agent.task(**SHORT_LIVED)
async def fail(name: str) -> None:
    raise PermanentError(name)


@chat_task(agent, conversations="support", expire_after_ms=RETENTION_MS, **SHORT_LIVED)
async def chat(_ctx: Context, turn: Turn) -> str:
    return turn.text.upper()
