"""Detects tools that change their run's state, which a replayed tool call does not do."""

from __future__ import annotations

import dataclasses
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from itertools import islice
from typing import Any, Final

import pydantic

from agentnode import AsyncTaskContext
from agentnode.handler.adapters import data_digest, doubt, is_strict

_DEPTH: Final = 3
_MAX_ITEMS: Final = 16


async def call_tool(
    ctx: AsyncTaskContext, name: str, state: object, call: Callable[[], Awaitable[Any]]
) -> Any:
    """Call a tool, and report a change of `state` meanwhile. That stops a strict run, in which a
    tool that raises is checked too, because the model may continue after its error."""
    if is_strict(ctx):
        with unchanged(ctx, state, f"tool {name!r}"):
            return await call()
    before = _sample(state, _DEPTH)
    result = await call()
    if _sample(state, _DEPTH) != before:
        doubt(
            ctx,
            "tool state",
            f"the run's context or deps changed while tool {name!r} ran. A replayed tool changes"
            " nothing, so a restart loses that change: return the value from the tool instead",
        )
    return result


@contextmanager
def unchanged(ctx: AsyncTaskContext, state: object, what: str) -> Iterator[None]:
    """Stop a strict run if the data of `state` changes in a block that a replay skips."""
    if state is None or not is_strict(ctx):
        yield
        return
    before = data_digest(ctx, state)

    def check() -> None:
        if data_digest(ctx, state) != before:
            doubt(
                ctx,
                "tool state",
                f"the run's context or deps changed while {what} ran. A replay does not run it, so"
                " the change would be lost. Return the new value instead, or keep state that does"
                " not belong to the run in a global variable",
            )

    try:
        yield
    except Exception:
        check()
        raise
    check()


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
