"""`python -m tests.support.held_payments LEDGER RUNS`: each run appends a payment to LEDGER, and
stays in that step until standard input ends. A run that lost its lease would pay again. The program
also holds a lock throughout, and fails if it has lost it."""

import asyncio
import sys
from pathlib import Path

from agentnode import Agent, Context

agent = Agent()
finish = asyncio.Event()


def record(order: int) -> None:
    with Path(sys.argv[1]).open("a", encoding="utf-8") as ledger:
        ledger.write(f"{order}\n")


async def pay(order: int) -> None:
    record(order)
    await finish.wait()


@agent.task()
async def buy(ctx: Context, order: int) -> None:
    await ctx.step(pay, order)


async def main(count: int) -> None:
    async with agent.serve(slots=count) as client, client.locks.lock("till") as lock:
        runs = []
        for first in range(0, count, 100):
            runs += await asyncio.gather(*map(buy.submit, range(count)[first : first + 100]))
        await asyncio.to_thread(sys.stdin.read)
        finish.set()
        await asyncio.gather(*[run.result() for run in runs])
        assert (await client.locks.get("till")).fencing_token == lock.fencing_token


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[2])))
