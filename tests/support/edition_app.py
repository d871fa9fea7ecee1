"""The application of `tests/integration/test_random_deploys.py`, which replaces EDITION.

All editions make the same calls, so a replay cannot tell them apart. Each step writes the name of
its run and its own edition to a ledger. A run whose name starts with "tuned" passes a setting to a
step, so it is parked while that setting differs."""

import json
import os

from agentnode import Agent, Context

agent = Agent()
TONE = os.environ["TONE"]


async def note(run: str, event: str, tone: str = "") -> str:
    with open(os.environ["LEDGER"], "a") as ledger:  # noqa: ASYNC230
        ledger.write(json.dumps([run, event, "EDITION"]) + "\n")
    return run


async def work(ctx: Context, run: str, last: str) -> str:
    await ctx.step(note, run, "quote", TONE if run.startswith("tuned") else "")
    await ctx.wait("go")
    return await ctx.step(note, run, last)


@agent.task()
async def single(ctx: Context, run: str) -> str:
    return await work(ctx, run, "end")


@agent.task()
async def part(ctx: Context, run: str) -> str:
    return await work(ctx, run, "part")


@agent.workflow()
def flow(run: str):
    return single.node(part.node(run))


@agent.task()
async def parent(ctx: Context, run: str) -> str:
    await work(ctx, run, "part")
    return await ctx.call(flow, await ctx.call(part, run))


@agent.task()
async def restarting(ctx: Context, run: str) -> None:
    await work(ctx, run, "end")
    if not run.endswith("again"):
        ctx.restart(f"{run} again")


@agent.schedule("0 3 29 2 *", name="leap-day", overlap="allow")
@agent.task()
async def scheduled(ctx: Context) -> str:
    return await work(ctx, f"scheduled {ctx.task_id}", "end")


@agent.mailbox("desk")
async def desk(ctx: Context) -> None:
    await work(ctx, await ctx.receive(), "end")
    ctx.restart()
