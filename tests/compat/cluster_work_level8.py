"""Work that releases from 0.3.0 on add to the recordings of `cluster_recorder.py`, because those of
`in_flight.py` lack it: blocked calls, a running step, a stream, and runs that meet edited code.

The recorded journals need the handlers and the program here to stay as they are."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

from agentnode import Agent, Context, Node, WorkflowEnd, wait_for
from agentnode.sdk.connections import provided
from coord.client import Client, TaskState
from tests.compat.cluster_work import (
    DAY_MS,
    background,
    has_state,
    outage,
    paid,
    pay,
    until,
    worker_of,
)

# A program of its own, because the tests edit it.
PROGRAM = """
from pydantic import BaseModel

from agentnode import Agent, Context

agent = Agent(queue="edited")


class Wallet(BaseModel):
    credit: int = 0


@agent.mailbox("wallet")
async def wallet(ctx: Context, state: Wallet = Wallet()) -> None:
    message = await ctx.receive_message(returns=int)
    state = Wallet(credit=state.credit + message.value)
    await ctx.reply(message, state.credit)
    ctx.restart(state)


async def write(prompt: str) -> str:
    return f"a {prompt} reply"


@agent.task()
async def reply(ctx: Context) -> str:
    draft = await ctx.step(write, "brief")
    await ctx.wait("go")
    return draft
"""

agent = Agent(queue="live", version="v1")


async def think() -> str:
    await pay("think")
    if outage:
        await asyncio.Event().wait()
    return "thought"


@agent.task()
async def busy(ctx: Context) -> list[str]:
    notes = await ctx.step(pay, "notes")
    async with ctx.limit("model"):
        return [notes, await ctx.step(think)]


@agent.task(durable_output=True)
async def speak(ctx: Context) -> None:
    ctx.emit("before")
    await ctx.publish("speeches", "begun")
    await ctx.wait("continue")
    ctx.emit("after")


@agent.task()
async def close(end: WorkflowEnd) -> None:
    await pay("closed")


@agent.workflow(on_exit=close)
def tab() -> Node[Any]:
    return wait_for("paid")


async def start_handlers(client: Client) -> dict[str, str]:
    async def is_thinking() -> bool:
        return "think" in paid

    await client.limits.set("model", slots=1)
    background.append(asyncio.create_task(worker_of(client, agent.registry, "live").run()))
    with provided(lambda: client):
        ids = {"busy": (await busy.submit()).task_id, "speech": (await speak.submit()).task_id}
        await tab.start(id="tab")
    await until(is_thinking)
    await until(partial(has_state, client, ids["speech"], TaskState.SUSPENDED))
    await client.deployments.set("v1")
    return ids


async def block_calls(client: Client, other: Client) -> None:
    """Leave a holder of each primitive, for which `other` waits."""

    async def all_wait() -> bool:
        kinds = (client.locks, client.semaphores, client.elections, client.barriers)
        found = [await kind.get("busy") for kind in kinds]
        return all(one is not None and one.waiter_count == 1 for one in found)

    await client.locks.acquire("busy", shared=True)
    await client.semaphores.acquire("busy", 1)
    await client.elections.campaign("busy")
    await client.groups.join("busy", "here")
    calls = (
        other.locks.acquire("busy", wait_ms=DAY_MS),
        other.semaphores.acquire("busy", 1, wait_ms=DAY_MS),
        other.elections.campaign("busy"),
        other.barriers.wait("busy", 2, wait_ms=DAY_MS),
    )
    background.extend(map(asyncio.create_task, calls))
    await until(all_wait)


def run_program(folder: Path, source: str, endpoints: list[str], *arguments: str) -> Any:
    """Start `agentnode` on a version of PROGRAM, as administrator of the cluster in `folder`."""
    directory = folder.with_name(f"{folder.name}-program")
    directory.mkdir(exist_ok=True)
    (directory / "program.py").write_text(source, "utf-8")
    access = {"COORD_ENDPOINTS": ",".join(endpoints)}
    access["COORD_CREDENTIALS"] = str(folder / "admin.credentials")
    command = (sys.executable, "-B", "-m", "agentnode", arguments[0], "program.py", *arguments[1:])
    return asyncio.create_subprocess_exec(*command, env=os.environ | access, cwd=directory)


@asynccontextmanager
async def deployed(folder: Path, source: str, endpoints: list[str]) -> AsyncIterator[None]:
    worker = await run_program(folder, source, endpoints, "run")
    try:
        yield
    finally:
        worker.terminate()
        await worker.wait()


async def start_program(client: Client, folder: Path, endpoints: list[str]) -> dict[str, str]:
    async def is_idle() -> bool:
        return {one.state for one in await client.tasks.list("edited")} == {TaskState.SUSPENDED}

    task = await client.tasks.submit("edited", type="reply")
    async with deployed(folder, PROGRAM, endpoints):
        await client.mailboxes.request("wallet/ann", 500, wait_ms=60_000)
        await until(is_idle)
    return {"reply": task.task_id}
