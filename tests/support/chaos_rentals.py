"""An application for `chaos run --worker`: runs rent machines, and are paused and cancelled.

The provider is a mock that appends every request to a ledger. The check reads only that ledger."""

import asyncio
import os
import random
import sys
import time
from collections import Counter
from pathlib import Path

from agentnode import Agent, Context, TaskContext
from coord.client import CoordError, IndefiniteError

agent = Agent()


def ledger() -> Path:
    return Path(os.environ["CHAOS_DIR"], "ledger")


def provider(action: str, machine: int) -> None:
    with ledger().open("a", encoding="utf-8") as file:
        file.write(f"{action} {machine}\n")


def use(machine: int, turn: int) -> None:
    """A cancellation cannot interrupt this, because it runs in a thread."""
    for _ in range(5):
        time.sleep(0.1)
        provider("use", machine)


@agent.task()
def give_back(ctx: TaskContext, machine: int) -> None:
    provider(f"return-{ctx.exit_state}", machine)


@agent.task()
def build(ctx: TaskContext, machine: int) -> None:
    for turn in range(2):
        ctx.step(use, machine, turn)


@agent.task()
async def job(ctx: Context, machine: int) -> None:
    await ctx.on_exit(give_back, machine)
    await ctx.step(provider, "rent", machine)
    await ctx.step(asyncio.to_thread, use, machine, 0)
    await ctx.sleep(300)
    child = await ctx.start(build, machine)
    if machine % 2:
        await child.result()


async def insist(request) -> None:
    while True:
        try:
            return await request()
        except CoordError as error:
            if error.reason == "TASK_FINISHED":
                return None
            if not (error.retryable or isinstance(error, IndefiniteError)):
                raise


async def operate(machine: int, delay_s: float) -> None:
    rng = random.Random(machine)
    await asyncio.sleep(delay_s)
    handle = await insist(lambda: job.options(idempotency_key=str(machine)).submit(machine))
    actions = rng.choices([handle.pause, handle.resume, handle.cancel], [3, 2, 1], k=3)
    for action in [*actions, handle.resume]:
        await asyncio.sleep(rng.uniform(0.1, 1))
        await insist(action)


async def load(runs: int) -> None:
    gap_s = int(os.environ["CHAOS_DURATION"]) / runs
    async with agent.connect():
        await asyncio.gather(*[operate(one, one * gap_s) for one in range(runs)])


def check() -> str | None:
    lines = [tuple(line.split()) for line in ledger().read_text(encoding="utf-8").splitlines()]
    rented, returned, wrong = set(), set(), {}
    for action, machine in lines:
        if action.startswith("return"):
            returned.add(machine)
        elif machine in returned:
            wrong[machine] = "was used after its return"
        rented.add(machine)
    wrong |= dict.fromkeys(rented - returned, "was never returned")
    print(Counter(action for action, _ in set(lines)), flush=True)
    return "\n".join(f"machine {one} {what}" for one, what in wrong.items()) or None


if os.environ.get("PLANT_EARLY_STOP"):  # the worker reports a stop without waiting for its threads
    from agentnode.base.work.activity import Activity

    Activity.delays_end = lambda *_: False

if __name__ == "__main__":
    sys.exit(check() if sys.argv[1] == "check" else asyncio.run(load(int(sys.argv[1]))))
