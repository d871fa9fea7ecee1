"""What the handlers in the recordings of `in_flight_replay.py` share.

The recorded journals need everything here to stay as it is."""

from __future__ import annotations

import asyncio
import io
import json
from collections.abc import Callable, Iterable
from typing import Any

from agentnode import Agent, Context, current_context


class Log(io.StringIO):
    """Stands for an outside system, which steps may write to."""

    def lines(self) -> list[str]:
        return self.getvalue().splitlines()

    def clear(self) -> None:
        self.truncate(self.seek(0))


ledger = Log()  # the work that this process has paid for, each as "QUEUE TYPE WHAT"
stalled = Log()  # the IDs of the tasks that are in `stall`


class Process:
    is_first = False  # it makes the recording


def spend(what: str) -> str:
    ctx = current_context()
    ledger.write(f"{ctx.queue} {ctx.type} {what}\n")
    return what.upper()


async def pay(what: str) -> str:
    return spend(what)


async def stall() -> None:
    """In the first process, wait until the worker stops."""
    if Process.is_first:
        stalled.write(f"{current_context().task_id}\n")
        await asyncio.Event().wait()


async def rest(ctx: Context, name: str = "last") -> str:
    """Suspend the run twice. The second replay reads the entries of both releases."""
    await ctx.wait("continue")
    last = await ctx.step(pay, name)
    await ctx.wait("finish")
    return last


class Cases:
    """A group of handlers, with a queue for each set of replay rules."""

    def __init__(self, name: str) -> None:
        self.default, self.strict = Agent(queue=name), Agent(queue=f"{name}-strict", strict=True)
        self.queues = name, f"{name}-strict"
        self.runs: dict[str, tuple[str, str, bytes]] = {}  # the queue, type and payload of each

    def add(
        self, *, strict: bool = True, names: Iterable[str] = (), **options: Any
    ) -> Callable[[Any], Any]:
        """Declare a handler under the default rules, and perhaps under the strict ones. It gets one
        run, or one for each of the `names`, which is its argument."""

        def declare(handler: Any) -> Any:
            agents = [self.default, self.strict] if strict else [self.default]
            for agent, queue in zip(agents, self.queues, strict=False):
                agent.task(**options)(handler)
                for name in names or [""]:
                    payload = json.dumps(name or {}).encode()
                    run = f"{queue} {handler.__name__} {name}".strip()
                    self.runs[run] = queue, handler.__name__, payload
            return handler

        return declare
