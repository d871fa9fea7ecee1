"""Detects a key that one run passes to different calls, of which only the first takes effect."""

from __future__ import annotations

from datetime import date
from decimal import Decimal
from enum import Enum
from functools import partial
from typing import Any, Final
from uuid import UUID

from agentnode.replay.calls import Call, name_of
from agentnode.replay.history import History
from coord.client.serializer.plain import is_record

_MAX_PARTS: Final = 64
_EDGE_CHARS: Final = 256
_SCALARS: Final = (int, float, Decimal, UUID, date, Enum)


class ReusedKeys:
    """The function and arguments with which each key got its outcome in this run."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._identities: dict[tuple[str, str], int] = {}

    def check(self, call: Call) -> str:
        """Note the start of a call with a key, and return a warning about it, or ""."""
        if call.internal or call.function is None:
            return ""
        arguments = _sketch(call.args), _sketch(dict(call.kwargs))
        identity = hash((name_of(call.function), _sketch(call.function), arguments))
        key = call.kind, call.identity
        if key not in self._history.outcomes:  # a retry after a failure may use other arguments
            self._identities[key] = identity
        if self._identities.setdefault(key, identity) == identity:
            return ""
        return (
            f"{call} does not run, because a call with another function or other arguments has"
            " already used this key. It returns that call's outcome: give each call its own key"
        )


def _sketch(value: Any, parts: int = _MAX_PARTS) -> int:
    """Hash a bounded sample of plain data, because every call with a key pays for this."""
    if isinstance(value, str | bytes):
        return hash((len(value), value[:_EDGE_CHARS], value[-_EDGE_CHARS:]))
    if isinstance(value, _SCALARS):
        return hash(value) if type(value) is int else hash(str(value))
    if isinstance(value, partial):
        value = value.args, value.keywords
    elif not isinstance(value, dict | list | tuple):
        if not is_record(value):
            return 0
        names = getattr(value, "__dataclass_fields__", None) or vars(value)
        value = [getattr(value, name, None) for name in names]
    if not 0 < len(value) < parts:
        return len(value)
    each = (parts - 1) // len(value)
    items = value.items() if isinstance(value, dict) else enumerate(value)
    return hash(frozenset([(at, _sketch(one, each)) for at, one in items]))
