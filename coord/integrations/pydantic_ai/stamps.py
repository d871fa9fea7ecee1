"""Gives the messages of a replayed run the timestamps and IDs that they had when it first ended.

The framework draws them again on every replay. They count as data, so a step that
stores the messages would otherwise park the run."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import Any, Final

from pydantic import TypeAdapter

from coord.integrations.agent_steps import AgentSteps

_TEXT: Final = TypeAdapter(str)
_FIELDS: Final[dict[str, TypeAdapter[Any]]] = {
    "timestamp": TypeAdapter(datetime),
    "duration": TypeAdapter(timedelta),
    "run_id": _TEXT,
    "conversation_id": _TEXT,
}


async def record(steps: AgentSteps, result: Any) -> None:
    """Record the stamps of a run's result, or restore the recorded ones."""
    holders = [result._state]
    for message in result.all_messages():
        holders += [message, *message.parts, *(getattr(message, "failed_attempts", None) or ())]
    recorded = await steps.value("timestamps", [*map(_stamps_of, holders)])
    for holder, stamps in zip(holders, recorded, strict=False):  # a deploy may add a system prompt
        for name in stamps.keys() & vars(holder).keys():
            vars(holder)[name] = _FIELDS[name].validate_python(stamps[name])


def _stamps_of(holder: Any) -> dict[str, str]:
    values = ((name, vars(holder).get(name)) for name in _FIELDS)
    return {k: _FIELDS[k].dump_python(one, mode="json") for k, one in values if one is not None}
