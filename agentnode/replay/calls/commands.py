"""Durable calls that are one command of the cluster, which writes their journal entry itself.

The operation and its record are atomic, so the operation happens once however often the request is
repeated. To replay, such a call is a step: its outcome is its entry, and a refusal is its
exception."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from agentnode.base.ports import JournalEntry
from agentnode.replay.calls.coroutines import DurableCall
from agentnode.replay.calls.threads import BlockingCall, OnLoop
from agentnode.replay.execution.branches import Origin
from agentnode.replay.execution.run import Run, Send
from agentnode.replay.journal.call import Call


def command_of(
    run: Run, name: str, arguments: Sequence[Any], key: str | None, origin: Origin, target: str = ""
) -> Call:
    """Return the call of a command. Without a `key`, its name and its plain arguments identify
    it. `target` is its `arguments.target_mark`."""

    def command() -> Any:
        raise NotImplementedError  # it only lends its name to the journal and to traces

    command.__name__ = name
    return run.rules.step_of(command, arguments, {}, key, origin.inside)._replace(target=target)


async def perform(run: Run, call: Call, origin: Origin, send: Send) -> JournalEntry:
    """Return the entry of a command. `send` makes the request, unless the journal has the entry."""
    return await DurableCall(run, call, origin).command(send)


def perform_blocking(
    run: Run, call: Call, origin: Origin, send: Send, on_loop: OnLoop
) -> JournalEntry:
    """Do the same as `perform` in a thread. `send` runs on the event loop."""
    return BlockingCall(run, call, origin, on_loop).command(send)
