"""The planner, which knows its tools only by queue and name."""

from __future__ import annotations

import asyncio
import random
from typing import Any

from agentnode import Agent, Context
from coord.client import TaskSpec

SUPPLIERS = ("acme", "globex", "initech", "umbrella")

agent = Agent(queue="planner")
quote = TaskSpec("tools", type="quote")
order = TaskSpec("tools", type="order")


async def choose_suppliers(item: str) -> list[str]:
    """Stand in for a model call, which answers differently each time."""
    await asyncio.sleep(0.2)
    return random.sample(SUPPLIERS, 2)


@agent.task()
async def buy(ctx: Context, item: str) -> dict[str, Any]:
    suppliers = await ctx.step(choose_suppliers, item)
    quotes = await asyncio.gather(
        *(ctx.call(quote, item=item, supplier=supplier) for supplier in suppliers)
    )
    cheapest = min(quotes, key=lambda offer: offer["cents"])
    placed: dict[str, Any] = await ctx.call(order, cheapest)
    return placed
