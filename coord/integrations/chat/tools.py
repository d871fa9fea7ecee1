"""Shows tool calls in the chat, and asks the user to approve them."""

from __future__ import annotations

import itertools
import json
from collections.abc import Callable, Iterator
from typing import Any, Final
from weakref import WeakKeyDictionary

from pydantic_core import to_jsonable_python

from agentnode import ApprovalRejectedError, Context, PermanentError, WaitTimeoutError
from agentnode.replay.chat import mark
from agentnode.sdk.function import TaskFunction
from coord.client.durations import Duration
from coord.integrations.chat.parts import denial, to_json

_MAX_VALUE_BYTES: Final = 60_000  # a chunk of output has at most 64 KiB
_PREVIEW_CHARS: Final = 4_000
_FAILED: Final = "The call failed."  # an exception's message may not be meant for the user

_counters: Final[WeakKeyDictionary[Context, Iterator[int]]] = WeakKeyDictionary()


async def call_tool(ctx: Context, function: Callable[..., Any], /, **arguments: Any) -> Any:
    """Run a function as a step, or a task function as a child, and return its result. In a chat
    turn or one of its descendants, the user sees the call with its arguments and its result."""
    if not isinstance(ctx, Context):
        raise PermanentError(
            "call_tool needs the context of an async handler as its first argument"
        )
    if "key" in arguments and not isinstance(function, TaskFunction):
        raise PermanentError("call_tool cannot pass `key`, which identifies a step: rename it")
    calls = ToolCalls(ctx)
    calls.begin("", getattr(function, "__name__", "tool"), arguments)
    try:
        if isinstance(function, TaskFunction):
            result = await ctx.call(function, **arguments)
        else:
            result = await ctx.step(function, **arguments)
    except Exception:
        calls.end("", None, failed=True)
        raise
    calls.end("", result)
    return result


class ToolCalls:
    """The open tool calls of an agent, by the IDs that its model has given them and may reuse."""

    def __init__(self, ctx: Context) -> None:
        self._ctx = ctx
        self._keys: dict[str, str] = {}

    def begin(self, call_id: str, name: str, arguments: Any, key: str = "") -> None:
        """Show a call. Readers ignore a second call with the same `key`."""
        if key or call_id not in self._keys:
            counter = _counters.setdefault(self._ctx, itertools.count(1))
            key = self._keys[call_id] = key or f"call {next(counter)}"
            mark(self._ctx._run, "call", key=key, name=name[:200], input=_shown(arguments))

    def end(self, call_id: str, output: Any, *, failed: bool = False) -> None:
        if key := self._keys.pop(call_id, None):
            output = _FAILED if failed else _shown(output)
            mark(self._ctx._run, "result", key=key, output=output, failed=failed)


async def rejection(
    ctx: Context, name: str, content: Any, timeout_ms: Duration | None = None
) -> str | None:
    """Ask a person. Return None for an approval, and otherwise a message for the model."""
    content = _plain(content)
    try:
        approved = await ctx.approve(name, content, timeout_ms=timeout_ms)
    except ApprovalRejectedError as error:
        return denial(error.reason)
    except WaitTimeoutError:
        return denial("The request timed out.")
    return None if approved == content else denial("Other arguments were approved.")


def _plain(value: Any) -> Any:
    return to_jsonable_python(value, bytes_mode="base64", inf_nan_mode="null", fallback=str)


def _shown(value: Any) -> Any:
    value = _plain(value)
    if len(json.dumps(value)) <= _MAX_VALUE_BYTES:
        return value
    return {"truncated": to_json(value)[:_PREVIEW_CHARS]}
