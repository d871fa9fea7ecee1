"""The worker's program. Each run pays for one order, by appending a line to the file `LEDGER`."""

import os
import time
from pathlib import Path

from agentnode import Agent, Context, UnfinishedSideEffectError

QUEUE = "orders"
agent = Agent()


def pay(order: int) -> None:
    with Path(os.environ["LEDGER"]).open("a", encoding="utf-8") as ledger:
        ledger.write(f"{order} {time.time_ns() // 1_000_000}\n")


async def write_invoice(order: int) -> str:
    """Every tenth invoice is large enough to be stored outside the state."""
    return os.urandom(10 if order % 10 else 2_000).hex()


@agent.task(name="buy", queue=QUEUE)
async def buy(ctx: Context, order: int) -> bool:
    """Return whether the payment is known to have happened."""
    await ctx.step(write_invoice, order)
    try:
        await ctx.once(pay, order, key="pay")
    except UnfinishedSideEffectError:
        return False
    return True
