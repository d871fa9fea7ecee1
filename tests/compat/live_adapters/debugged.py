"""A script whose handler stops at a breakpoint, and continues when pdb reads `continue`."""

from __future__ import annotations

import asyncio

from agentnode import Agent, Context
from tests.compat.live_adapters import ledger

agent = Agent(queue="debugged")


@agent.task(attempt_timeout_ms=30_000)
async def inspect(ctx: Context) -> int:
    ledger.write("inspected")
    breakpoint()
    await ctx.step(ledger.pay, "continued")
    return ctx.attempt


async def main() -> None:
    ledger.expect("inspected", "continued")
    async with agent.serve():
        assert await (await inspect.submit()).result() == 1


if __name__ == "__main__":
    asyncio.run(main())
