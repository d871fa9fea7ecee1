"""A handler that makes steps and effects, and notes in a file what has really happened.

The file is the world outside: all agents append to it, and it knows nothing of the cluster. Its
name comes with the payload of the task, before a `#`. On a real cluster, the handler first
lengthens its journal until workers keep it alive through waits, and then waits before each step:
for a sleep, for children one after another, and for children that start and end in batches.
"""

from __future__ import annotations

import asyncio
import json
import os
import secrets
from collections.abc import Awaitable, Callable
from typing import Any, Final, Protocol

from agentnode import Agent, Context, PermanentError, UnfinishedSideEffectError, service
from agentnode.base.live_waits import MIN_ENTRIES
from chaos.testbed.agents import JOURNAL_CHILD_QUEUE, JOURNAL_QUEUE
from coord.client import Fence

STEPS: Final = ("s1", "s2", "s3")
EFFECTS: Final = ("e1", "e2")
CHILDREN_IN_TURN: Final = (0, 0, 0, 1)  # the pauses of each: quick ones are collected differently
CHILDREN_TOGETHER: Final = (0, 0, 0, 1, 1)
PAUSE_S: Final = 0.05  # from what happens to its record, so that faults come in between

agent = Agent(queue=JOURNAL_QUEUE)


class JournalContext(Protocol):
    """What the handler needs of its context."""

    task_id: str

    @property
    def fence(self) -> Fence: ...

    @property
    def step(self) -> Callable[..., Any]: ...

    @property
    def once(self) -> Callable[..., Any]: ...


@service
class Outside:
    """The world outside, as one attempt sees it."""

    def __init__(self, path: str, ctx: JournalContext, pause_s: float, parent: str = "") -> None:
        self._path, self._pause_s = path, pause_s
        self._who = {"task": parent or ctx.task_id, "token": ctx.fence.fencing_token}

    async def run(self, key: str) -> str:
        """Run a step. Its outcome is another one each time."""
        return await self._do("ran", key)

    async def happen(self, key: str) -> str:
        """Let an effect happen."""
        return await self._do("happened", key)

    async def _do(self, what: str, key: str) -> str:
        outcome = self.note(what, key, secrets.token_hex(4))
        await asyncio.sleep(self._pause_s)
        return outcome

    def note(self, what: str, key: str, outcome: str) -> str:
        line = json.dumps({"what": what, "key": key, "outcome": outcome, **self._who})
        file = os.open(self._path, os.O_WRONLY | os.O_APPEND)
        try:
            os.write(file, f"{line}\n".encode())
        finally:
            os.close(file)
        return outcome


async def act(
    payload: str,
    ctx: JournalContext,
    pause_s: float,
    wait: Callable[[str], Awaitable[None]] | None = None,
) -> dict[str, Any]:
    """Make all steps and effects, and return what came of them. None: nobody knows."""
    outside = Outside(payload.rpartition("#")[0], ctx, pause_s)
    outcomes: dict[str, str | None] = {}
    for key in STEPS:
        if wait is not None:
            await wait(key)
        outcomes[key] = outside.note("returned", key, await ctx.step(outside.run, key, key=key))
    for key in EFFECTS:
        try:
            outcomes[key] = await ctx.once(outside.happen, key, key=key)
        except UnfinishedSideEffectError:
            outcomes[key] = None
    return {"task_id": ctx.task_id, "attempt": None, "outcomes": outcomes}


@agent.task(queue=JOURNAL_CHILD_QUEUE, max_attempts=50)
async def echo(ctx: Context, path: str, parent: str, key: str, pauses: int) -> list[str]:
    Outside(path, ctx, 0, parent).note("child", key, ctx.task_id)
    await asyncio.sleep(pauses * PAUSE_S)
    return [key, ctx.task_id]


async def pad(number: int) -> None:
    """Add an entry to the journal."""


@agent.task(name=JOURNAL_QUEUE)  # its tasks have no type
async def journal(ctx: Context, payload: str) -> dict[str, Any]:
    path = payload.rpartition("#")[0]

    async def call(key: str, pauses: int) -> None:
        echoed, child = await ctx.call(echo, path, ctx.task_id, key, pauses)
        if echoed != key:
            raise PermanentError(f"the child returned {echoed!r} instead of {key!r}")
        Outside(path, ctx, 0).note("returned", key, child)

    async def wait(key: str) -> None:
        if key == STEPS[0]:
            await ctx.sleep(round(PAUSE_S * 1_000))
        elif key == STEPS[1]:
            for number, pauses in enumerate(CHILDREN_IN_TURN):
                await call(f"c{number}", pauses)
        else:
            together = enumerate(CHILDREN_TOGETHER)
            await asyncio.gather(*[call(f"g{number}", pauses) for number, pauses in together])

    await asyncio.gather(*[ctx.step(pad, number) for number in range(MIN_ENTRIES)])
    return await act(payload, ctx, PAUSE_S, wait)
