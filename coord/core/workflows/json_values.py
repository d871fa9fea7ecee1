"""Values that the state machine reads from JSON: keys, labels and delays.

The outcome must not depend on the interpreter. So the nesting depth is checked before parsing,
instead of relying on the recursion limit, and whole numbers stay text."""

from __future__ import annotations

import json
from itertools import accumulate
from typing import Any, Final

from coord.core.base.context import Context
from coord.core.workflows.records import Part, Parts

MISSING: Final = object()

MAX_DEPTH: Final = 100
_MAX_INDEX_DIGITS: Final = 9
_BYTES_A_STEP: Final = 1_500  # of `Context.steps_left`: to read so many takes as long
_NOT_STRUCTURE: Final = bytes(set(range(256)) - set(b'[]{}"'))
_DEPTH_CHANGE: Final = {ord("["): 1, ord("{"): 1, ord("]"): -1, ord("}"): -1}


class Reader:
    """Parses each JSON text once, and charges the work to the entry."""

    __slots__ = ("_ctx", "_parsed")

    def __init__(self, ctx: Context) -> None:
        self._ctx = ctx
        self._parsed: dict[bytes, Any] = {}

    def value(self, data: bytes | Parts | None, path: str = "") -> Any:
        """Return the value at a dotted path, or MISSING."""
        if data is None:
            return MISSING
        return _at(self._parse(data) if isinstance(data, bytes) else self._composed(data), path)

    def _parse(self, data: bytes) -> Any:
        if data not in self._parsed:
            self._ctx.steps_left -= len(data) // _BYTES_A_STEP
            try:
                text = (data or b"null").decode()
                found = MISSING if is_too_deep(data) else json.loads(text, parse_int=str)
            except ValueError:
                found = MISSING
            self._parsed[data] = found
        return self._parsed[data]

    def _composed(self, parts: Parts) -> Any:
        """Return what `coord.codec.workflows.inputs.composed` gives a worker."""
        found: list[tuple[str, Any]] = []
        lists: dict[str, list[Any]] = {}
        for part in parts:
            if not part.in_list:
                found.append((part.name, self._part(part)))
                continue
            if part.name not in lists:
                found.append((part.name, lists.setdefault(part.name, [])))
            lists[part.name].append(self._part(part))
        if all(name for name, _ in found):
            return dict(found)
        return found[0][1] if len(found) == 1 else [value for _, value in found]

    def _part(self, part: Part) -> Any:
        return self.value(part.value, part.field)


def is_too_deep(data: bytes) -> bool:
    """Return whether JSON text has more than `MAX_DEPTH` levels of nesting."""
    if data.count(b"[") + data.count(b"{") <= MAX_DEPTH:
        return False
    signs = data.replace(b"\\\\", b"").replace(b'\\"', b"").translate(None, _NOT_STRUCTURE)
    brackets = b"".join(signs.split(b'"')[::2])  # without those in strings
    return max(accumulate(map(_DEPTH_CHANGE.__getitem__, brackets)), default=0) > MAX_DEPTH


def _at(value: Any, path: str) -> Any:
    """Follow a path as `coord.workflow.arguments.field_of` does."""
    while path:
        if isinstance(value, dict) and path in value:
            return value[path]
        step, _, path = path.partition(".")
        is_index = step.isascii() and step.isdigit() and len(step) <= _MAX_INDEX_DIGITS
        if isinstance(value, dict) and step in value:
            value = value[step]
        elif isinstance(value, list) and is_index and int(step) < len(value):
            value = value[int(step)]
        else:
            return MISSING
    return value
