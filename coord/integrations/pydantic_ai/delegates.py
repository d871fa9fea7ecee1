"""The usage of agents that a tool runs with `usage=ctx.usage`.

A replayed tool does not run them, so what they added to the run's usage is recorded with the tool's
result. Otherwise a restarted run would report less, and reach its `UsageLimits` later.
"""

from __future__ import annotations

import copy
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from pydantic_ai import RunContext, RunUsage
from pydantic_ai.durable_exec import JSON_CODEC


@dataclass(slots=True)
class _ToolCall:
    usage: RunUsage
    has_durable_delegate: bool = False


_call: ContextVar[_ToolCall | None] = ContextVar("pydantic_ai_tool_call", default=None)


async def record_call(
    ctx: RunContext[Any], body: Callable[[], Awaitable[Any]], charge: Callable[[object], None]
) -> dict[str, Any]:
    """Run a tool, charge what its delegates use, and return the record of the call."""
    # Parallel calls share the run's usage, so each is measured on its own copy.
    shared, before = ctx.usage, copy.copy(ctx.usage)
    call = _ToolCall(copy.copy(shared))
    ctx.usage, token = call.usage, _call.set(call)
    try:
        record = {"result": await body()}
    finally:
        _call.reset(token)
        ctx.usage, added = shared, call.usage - before
        if not call.has_durable_delegate and (added.requests or added.total_tokens):
            charge(added)
    if call.usage != before:
        record["usage"] = JSON_CODEC.dump(RunUsage, added)
    return record


def result_of(ctx: RunContext[Any], record: dict[str, Any]) -> object:
    """Add the usage in a tool's record to the run, and return the tool's result."""
    if "usage" in record:
        ctx.usage.incr(JSON_CODEC.load(RunUsage, record["usage"]))
    return record["result"]


def note_durable_run(ctx: RunContext[Any]) -> None:
    """Keep the enclosing tool call from charging a run that charges its own budget."""
    if (call := _call.get()) is not None and call.usage is ctx.usage:
        call.has_durable_delegate = True
