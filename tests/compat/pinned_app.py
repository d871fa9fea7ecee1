"""The application of `test_upgrade_pinned.py`. It uses only what the last release offers.

Each deploy replaces the word EDITION. No call depends on it, so only a pin keeps a run on its
edition. The ledger and the gates are files in the folder WORLD."""

import asyncio
import json
import os
from pathlib import Path

from agentnode import Agent, Concurrency, Context, PermanentError, key

agent = Agent(queue="upgraded", strict=True)
WORLD = Path(os.environ["WORLD"])


def note(run: str, event: str, gate: str = "") -> None:
    with (WORLD / "ledger").open("a") as ledger:
        ledger.write(json.dumps([run, event, gate, "EDITION"]) + "\n")


async def work(run: str, gate: str) -> None:
    """Keep running until the test opens the gate."""
    note(run, "begin", gate)
    while not (WORLD / gate).exists():  # noqa: ASYNC110
        await asyncio.sleep(0.1)
    note(run, "end", gate)


@agent.task()
async def delete(ctx: Context, run: str, resource: str, gate: str = "") -> None:
    if gate:
        await ctx.step(work, run, gate)
        await ctx.board.named("provider").watch(run)
    await ctx.step(note, run, f"delete {resource} of {ctx.exit_state} run")


@agent.task()
async def train(ctx: Context, run: str, gate: str) -> None:
    await ctx.step(work, run, gate)
    await ctx.once(note, run, "pay", key="pay")


@agent.task()
async def report(ctx: Context, run: str) -> None:
    await ctx.step(note, run, "report")


@agent.task(concurrency=Concurrency(key("run"), strategy="ordered"))
async def experiment(ctx: Context, run: str, gate: str, then: str) -> None:
    await ctx.on_exit(delete, run, "disk")
    await ctx.on_exit(delete, run, "machine", gate if then == "return" else "")
    await ctx.step(note, run, "rent")
    if then == "return":
        return
    async with ctx.lock(run):
        await ctx.call(train, run, gate)
        if then == "wait":
            await ctx.wait("continue")
    if then == "fail" and not (WORLD / f"{run} repaired").exists():
        raise PermanentError("the provider is down")
    await ctx.call(report, run)
