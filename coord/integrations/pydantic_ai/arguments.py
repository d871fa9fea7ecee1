"""The arguments of one `agent.run` that identify a run, but that no `RunContext` has.

The framework passes them to no capability. They are read from the frame of the method that prepares
the run, which `coord.integrations.internals` checks."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from contextvars import ContextVar
from types import FrameType
from typing import Any, Final, get_args

from pydantic_ai import Agent, TemplateStr

from agentnode import PermanentError
from coord.integrations.agent_steps import identifying_settings

_PREPARE: Final = Agent._prepare_run.__code__

_noted: ContextVar[tuple[str, dict[str, Any]] | None] = ContextVar("run_arguments", default=None)


def note() -> None:
    """Remember the arguments of the run that the framework is preparing, if it is."""
    frame: FrameType | None = sys._getframe()
    while frame is not None and frame.f_code is not _PREPARE:
        frame = frame.f_back
    if frame is None:
        return
    given = frame.f_locals
    settings = given["model_settings"]
    data = {
        "run_instructions": _instructions(given["instructions"]),
        "deferred_tool_results": _results(given["deferred_tool_results"]),
        "model_settings": settings if callable(settings) else identifying_settings(settings or {}),
        "output_type": _output_type(given["output_type"]),
        "user_id": given["user_id"],
    }
    _noted.set((given["resolved_run_id"], data))


def of(run: Any) -> dict[str, Any]:
    """Return the arguments of the run with this context."""
    noted = _noted.get()
    if noted is None or noted[0] != run.run_id:
        raise PermanentError(
            "CoordDurability could not read the arguments of this agent run, so a replay would not"
            " notice if they changed. Start the run with agent.run, run_stream or iter, and do not"
            " run another agent from a capability's for_run"
        )
    return noted[1]


def _instructions(given: Any) -> list[Any] | None:
    is_several = isinstance(given, Sequence) and not isinstance(given, str)
    parts = [one for one in (given if is_several else [given]) if one]
    return [str(one) if isinstance(one, TemplateStr) else one for one in parts] or None


def _output_type(given: Any) -> Any:
    """A generic type or a union counts by its members, because its own form depends on the version
    of Python."""
    members = given if isinstance(given, list | tuple) else get_args(given)
    return [_output_type(one) for one in members] if members else given


def _results(results: Any) -> dict[str, Any] | None:
    """The fields are taken apart, because a library's record is left out of a call's data as a
    whole if it holds a client."""
    if results is None:
        return None
    return {
        "approvals": {key: _result(one) for key, one in results.approvals.items()},
        "calls": {key: _result(one) for key, one in results.calls.items()},
        "metadata": results.metadata,
    }


def _result(result: Any) -> Any:
    kind = type(result)
    if not kind.__module__.startswith("pydantic_ai.") or isinstance(result, BaseException):
        return result
    fields = dict(getattr(result, "__dict__", {}))
    for generated in "timestamp", "tool_call_id":
        fields.pop(generated, None)
    return [kind.__name__, fields or result]
