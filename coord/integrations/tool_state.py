"""A warning about tools that change their run's state, which a replayed tool call does not do."""

from __future__ import annotations

import dataclasses
from collections.abc import Awaitable, Callable
from itertools import islice
from typing import Any, Final

import pydantic

from agentnode import AsyncTaskContext
from agentnode.handler.adapters import warn_once

_DEPTH: Final = 3
_MAX_ITEMS: Final = 16


async def call_tool(
    ctx: AsyncTaskContext, name: str, state: object, call: Callable[[], Awaitable[Any]]
) -> Any:
    """Call a tool, and warn if `state` changes meanwhile."""
    before = _sample(state, _DEPTH)
    result = await call()
    if _sample(state, _DEPTH) != before:
        warn_once(
            ctx,
            "tool state",
            f"the run's context or deps changed while tool {name!r} ran. A replayed tool changes"
            " nothing, so a restart loses that change: return the value from the tool instead",
        )
    return result


def _sample(value: object, depth: int) -> object:
    """Return a bounded copy of plain data. Other objects, such as clients, are ignored."""
    if value is None or isinstance(value, str | bytes | int):
        return value
    if isinstance(value, float):
        return repr(value)  # NaN differs from itself
    if isinstance(value, pydantic.BaseModel):
        value = vars(value)
    elif dataclasses.is_dataclass(value):
        value = [getattr(value, one.name, None) for one in dataclasses.fields(value)]
    if not depth or not isinstance(value, dict | list | tuple | set):
        return type(value)
    items = value.values() if isinstance(value, dict) else value
    return len(value), [_sample(one, depth - 1) for one in islice(items, _MAX_ITEMS)]
