"""Tool calls as steps, which can change their run's state but cannot suspend it."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import islice
from typing import Any, Final

import pydantic

from agentnode import AsyncTaskContext, InsideStepError
from agentnode.handler.adapters import data_digest, doubt, has_legacy_journal
from coord.integrations.agent_steps import AgentSteps
from coord.integrations.recorded_state import Body, RecordedState

_DEPTH: Final = 3
_MAX_ITEMS: Final = 16


async def call_tool(
    steps: AgentSteps,
    key: str,
    name: str,
    state: object,
    call: Body,
    step: Callable[[Body], Any],
    *,
    tool: object,
    arguments: object = None,
) -> Any:
    """Make a tool call with `step`. Record its changes to `state`, except in a legacy journal.
    `tool` is the user's function, or else an object that refers to it. `arguments` has the decoded
    arguments, if the framework keeps them."""
    if state is not None and not has_legacy_journal(steps.ctx):
        return await RecordedState.of(steps, state).step(key, name, tool, arguments, call, step)
    return await step(partial(_warn_of_change, steps.ctx, name, state, call))


@contextmanager
def explaining_waits(how_to_ask: str) -> Iterator[None]:
    """Add a framework's own remedies to the error of a tool or node that tries to suspend."""
    try:
        yield
    except InsideStepError as error:
        error.args = (
            f"{error}. Tools and nodes run inside a step. To ask a person, {how_to_ask}. To hold a"
            " lock, use `async with current_context().client.locks.lock(name):`",
        )
        raise


async def _warn_of_change(ctx: AsyncTaskContext, name: str, state: object, call: Body) -> Any:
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
def unchanged(ctx: AsyncTaskContext, state: object) -> Iterator[None]:
    """Stop the run if a graph changes its context, which its checkpoints do not include."""
    if state is None or has_legacy_journal(ctx):
        yield
        return
    before = data_digest(ctx, state)

    def check() -> None:
        if data_digest(ctx, state) != before:
            doubt(
                ctx,
                "tool state",
                "the run's context changed while the graph ran. Checkpoints do not include it, so a"
                " restart would lose the change. Add that field to the graph's state, and return"
                " its new value from the node",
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
