"""A user's application for `chaos run --worker`: a worker, a load and a check.

agentnode run tests.support.chaos_shop
python -m tests.support.chaos_shop TASK|check
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections import Counter
from pathlib import Path

from agentnode import Agent, Context, PermanentError
from coord.client import TaskState

agent = Agent(queue="shop")
ORDERS_PER_S = 4


def ledger() -> Path:
    return Path(os.environ["CHAOS_DIR"], "ledger")


async def pay(order: int, key: str) -> None:
    """The bank pays once for each key, and takes a while to confirm."""
    with ledger().open("a") as file:
        file.write(f"{order} {key}\n")
    await asyncio.sleep(1)


@agent.task()
async def correct(ctx: Context, order: int) -> None:
    async def charge() -> None:
        await pay(order, ctx.idempotency_key)

    await ctx.once(charge, key="charge", repeatable=True)


@agent.task()
async def plain_step(ctx: Context, order: int) -> None:
    async def charge() -> None:
        await pay(order, os.urandom(8).hex())

    await ctx.step(charge)


@agent.task()
async def unlucky(ctx: Context, order: int) -> None:
    if order == 0:
        raise PermanentError("card <b>expired</b>")
    if order == 1:
        await ctx.wait("never")
    if order == 2:  # the replay after the signal makes another payment, so it parks
        await ctx.once(pay, order, "key", key=os.urandom(8).hex())  # agentnode: ignore
        await ctx.wait("go")


def orders() -> range:
    return range(ORDERS_PER_S * int(os.environ["CHAOS_DURATION"]))


async def load(name: str) -> None:
    task = {"correct": correct, "plain_step": plain_step, "unlucky": unlucky}[name]
    async with agent.connect() as client:
        for order in orders():
            handle = await task.submit(order)
            if (task, order) == (unlucky, 2):
                while (await client.tasks.get(handle.task_id)).state is not TaskState.SUSPENDED:  # noqa: ASYNC110
                    await asyncio.sleep(0.1)
                await handle.signal("go")
            await asyncio.sleep(1 / ORDERS_PER_S)


def check() -> str | None:
    paid = Counter(int(line.split()[0]) for line in set(ledger().read_text().splitlines()))
    wrong = [f"order {one} was paid {paid[one]} times" for one in orders() if paid[one] != 1]
    return "\n".join(wrong) or None


if __name__ == "__main__":
    sys.exit(check() if sys.argv[1] == "check" else asyncio.run(load(sys.argv[1])))
