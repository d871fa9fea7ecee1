"""Runs on the stored releases of an application with several files, for `in_flight.py`.

Each option has its own copy of the application. The second edition drops a task, and changes only
the prompt of the others, so a result shows which edition has finished the run."""

from __future__ import annotations

import os
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

from coord.client import Client, TaskState
from tests.compat.in_flight import until
from tests.compat.in_flight_level9 import is_in
from tests.support import agent_processes

OPTIONS = {"kept-shop": "--keep-releases", "pinned-shop": "--pin-releases"}

_LEDGER = """
from pathlib import Path

PROMPT = (Path(__file__).parent / "prompts/edition.txt").read_text()

def write(text: str, schema: object = None) -> str:
    with open("ledger", "a") as ledger:
        print(text, file=ledger)
    return f"{text} by {PROMPT}"
"""
_APP = """
from typing import Optional

from pydantic import BaseModel

from agentnode import Agent, Context, PermanentError
from books import PROMPT, write

agent = Agent(queue="QUEUE", strict=True)

class Quote(BaseModel):
    text: str

@agent.task()
async def fits(ctx: Context) -> list[str]:
    first = await ctx.step(write, "fits", Optional[Quote])
    await ctx.wait("continue")
    return [first, await ctx.step(write, "fits again")]

@agent.task()
async def quote(ctx: Context) -> Quote:
    await ctx.step(write, f"{PROMPT} child", Optional[Quote])
    await ctx.wait("continue")
    return Quote(text=await ctx.step(write, "child again"))

@agent.task()
async def differs(ctx: Context) -> list[str]:
    first = await ctx.step(write, f"{PROMPT} parent")
    return [first, (await ctx.call(quote)).text, await ctx.step(write, "parent again")]

@agent.task()
async def dies(ctx: Context) -> list[str]:
    first = await ctx.step(write, f"{PROMPT} try")
    if not await ctx.client.kv.get("shop/repaired"):
        raise PermanentError("the provider is down")
    return [first, await ctx.step(write, "retry")]
"""
_DROPPED = """
@agent.task()
async def dropped(ctx: Context) -> list[str]:
    first = await ctx.step(write, "dropped")
    await ctx.wait("continue")
    return [first, await ctx.step(write, "dropped again")]
"""


@asynccontextmanager
async def deployed(client: Client, queue: str, edition: str, option: str) -> AsyncIterator[Path]:
    """Run a worker that stores its release, and yield its ledger."""
    env = os.environ | {
        "COORD_ENDPOINTS": ",".join(client.endpoints),
        "COORD_TOKEN": (await client.auth.create_token("shopkeeper")).text,
        "COORD_RELEASE_KEY": "a key for tests only",
    }
    entry = f"{queue.replace('-', '_')}.py"
    files = {"books.py": _LEDGER, "prompts/edition.txt": edition}
    files[entry] = _APP.replace("QUEUE", queue) + (_DROPPED if edition == "first" else "")
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        (folder / "prompts").mkdir()
        for name, text in files.items():
            (folder / name).write_text(text)
        async with agent_processes.agent(folder, "run", entry, option, env=env):
            yield folder / "ledger"


async def _is_waiting(client: Client, queue: str) -> bool:
    waits = [one.waits_for for one in await client.tasks.list(queue, [TaskState.SUSPENDED])]
    return waits.count(("continue",)) == 3 and len(waits) == 4


async def start(client: Client) -> dict[str, dict[str, str]]:
    """Start the work, and return its IDs by queue and type."""
    await client.auth.put_user("shopkeeper", ["worker", "submitter"])
    found = {}
    for queue, option in OPTIONS.items():
        async with deployed(client, queue, "first", option):
            for name in "fits", "differs", "dropped", "dies":
                last = (await client.tasks.submit(queue, type=name)).task_id
            await until(partial(is_in, client, last, TaskState.DEAD))
            await until(partial(_is_waiting, client, queue))
        found[queue] = {one.type: one.task_id for one in await client.tasks.list(queue)}
    return found
