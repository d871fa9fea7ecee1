"""The kinds of work that release 0.8.0 introduced, for the recording of `in_flight.py`.

The recorded journals need the handlers here to stay as they are."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from functools import partial
from typing import TypedDict

from langgraph.graph import START, StateGraph

from agentnode import (
    Agent,
    Concurrency,
    Context,
    PermanentError,
    Retry,
    current_context,
    key,
    minutes,
)
from coord.client import Client
from coord.integrations.langgraph import CoordSaver, run_graph
from tests.compat.in_flight import pay, until, working
from tests.support.waiting import eventually

CLEAN_UP_AFTER_MINUTES = 30

agent = Agent(queue="level13", strict=True)


@agent.task()
async def when_allowed(ctx: Context, action: str) -> None:
    await ctx.board.named("allowed").watch(action)
    await ctx.step(pay, action)


# ---- a lock that waits for a child


@agent.task()
async def reject() -> None:
    raise PermanentError("the schema is invalid")


@agent.task(retry=Retry(1))  # otherwise the recording could catch it between attempts
async def migrate(ctx: Context) -> None:
    async with ctx.lock("migration"):
        await asyncio.gather(ctx.call(when_allowed, "alter"), ctx.call(reject))


@agent.task()
async def vacuum(ctx: Context) -> None:
    async with ctx.lock("migration"):
        await ctx.step(pay, "vacuum")


# ---- a key that waits for a cleanup, and a cleanup that waits for its time


@agent.task(concurrency=Concurrency(key("branch"), strategy="ordered"))
async def preview(ctx: Context, branch: str) -> None:
    await ctx.on_exit(when_allowed, "tear down")
    await ctx.step(pay, "set up")


@agent.task(clean_up_after_ms=minutes(CLEAN_UP_AFTER_MINUTES))
async def abandon(ctx: Context) -> None:
    await ctx.on_exit(when_allowed, "give back")
    raise PermanentError("the experiment failed")


# ---- a paused graph, and an agent whose pause has outlived its instance


class Draft(TypedDict):
    text: str


async def outline(state: Draft) -> Draft:
    ctx = current_context()
    await ctx.client.tasks.pause(ctx.task_id)
    await eventually(lambda: ctx._held.is_paused, 60)  # until the worker has been notified
    return {"text": await pay("outline")}


async def expand(state: Draft) -> Draft:
    return {"text": f"{state['text']}, {await pay('expand')}"}


@agent.task()
async def compose(ctx: Context) -> str:
    graph = StateGraph(Draft).add_sequence([outline, expand]).add_edge(START, "outline")
    return (await run_graph(ctx, graph.compile(CoordSaver()), {"text": ""}))["text"]


@agent.mailbox("clerk")
async def clerk(ctx: Context) -> None:
    if await ctx.step(pay, await ctx.receive()) == "pause":
        await ctx.client.tasks.pause(ctx.task_id)


# ---- an Iterable that identifies a call


async def join(words: Iterable[str]) -> str:
    return await pay(" ".join(words))


@agent.task()
async def recite(ctx: Context, words: Iterable[str]) -> str:
    text = await ctx.step(join, words)
    await ctx.wait("continue")
    return text


async def is_settled(client: Client) -> bool:
    """Return whether no task is running or can start."""
    queue = await client.queues.get("level13")
    return not queue.claimed and queue.ready == (queue.blocked or 0)


async def start(client: Client) -> dict[str, str]:
    """Start the work, and return its IDs."""
    submits = {
        "left_child": migrate.submit,
        "after_child": vacuum.submit,
        "left_cleanup": partial(preview.submit, "main"),
        "after_cleanup": partial(preview.submit, "main"),
        "abandoned": abandon.submit,
        "paused_graph": compose.submit,
        "iterable": partial(recite.submit, ["a", "b"]),
    }
    ids = {}
    async with working(client, agent):
        for name, submit in submits.items():
            ids[name] = (await submit()).task_id
            await until(partial(is_settled, client))
        for message in "pause", "backlog":
            await client.mailboxes.send("clerk/ann", message)
            await until(partial(is_settled, client))
    return ids
