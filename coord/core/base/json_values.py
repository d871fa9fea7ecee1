"""Deterministic parsing of JSON, for keys, labels and delays that come from data.

The interpreter's limits on recursion and on the digits of integers differ between servers, so
neither is ever reached: the depth is checked first, and whole numbers stay text."""

from __future__ import annotations

import json
from itertools import accumulate
from typing import Any, Final

from coord.core.base.limits import LIMITS

MISSING: Final = object()
LARGE: Final = object()
"""In place of a value that contains pointers, and of everything within it."""

MAX_DEPTH: Final = 100
_DECODER: Final = json.JSONDecoder(parse_int=str)
_MAX_INDEX_DIGITS: Final = 9
_NOT_STRUCTURE: Final = bytes(set(range(256)) - set(b'[]{}"'))
_DEPTH_CHANGE: Final = {ord("["): 1, ord("{"): 1, ord("]"): -1, ord("}"): -1}
_DATE_UNITS_MS: Final = {"Y": 365 * 86_400_000, "D": 86_400_000}
_TIME_UNITS_MS: Final = {"H": 3_600_000, "M": 60_000, "S": 1_000}
_MAX_DELAY_LENGTH: Final = 40  # characters


def parse_json(data: bytes) -> Any:
    """Return the value in JSON text, or MISSING if it is invalid. Empty text is null."""
    try:
        text = (data or b"null").decode()
        return MISSING if is_too_deep(data) else _DECODER.decode(text)
    except ValueError:
        return MISSING


def parse_cost_us(data: bytes) -> int:
    """Estimate the time of `parse_json`. Small containers cost 20 times as much as long strings."""
    return len(data) // 100 + data.count(b",") // 6 + (data.count(b"[") + data.count(b"{")) * 2 // 3


def is_too_deep(data: bytes) -> bool:
    """Return whether JSON text has more than `MAX_DEPTH` levels of nesting."""
    if data.count(b"[") + data.count(b"{") <= MAX_DEPTH:
        return False
    signs = data.replace(b"\\\\", b"").replace(b'\\"', b"").translate(None, _NOT_STRUCTURE)
    brackets = b"".join(signs.split(b'"')[::2])  # without those in strings
    return max(accumulate(map(_DEPTH_CHANGE.__getitem__, brackets)), default=0) > MAX_DEPTH


def value_below(value: Any, path: str) -> Any:
    """Follow a path as `coord.workflow.arguments.field_of` does."""
    while path and value is not LARGE:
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


def milliseconds_of(value: Any) -> int | None:
    """Return a number or an ISO 8601 duration as a delay; None if it is neither."""
    if value is None:
        return 0
    if isinstance(value, str) and len(value) <= _MAX_DELAY_LENGTH and value.isascii():
        value = int(value) if value.isdigit() else _duration_ms(value)
    if isinstance(value, bool) or not isinstance(value, int | float):
        return None
    return int(-(-value // 1)) if 0 <= value <= LIMITS.max_duration_ms else None


def _duration_ms(text: str) -> int | None:
    """Read an ISO 8601 duration, as pydantic writes a timedelta: P1DT2H30.5S."""
    if not text.startswith("P") or text in {"P", "PT"}:
        return None
    date, _, time = text[1:].partition("T")
    total_ms = 0
    for rest, units in (date, _DATE_UNITS_MS), (time, _TIME_UNITS_MS):
        left = rest
        for unit, unit_ms in units.items():
            number, found, after = left.partition(unit)
            if found and number.replace(".", "", 1).isdigit():
                total_ms, left = total_ms + round(float(number) * unit_ms), after
        if left:
            return None
    return total_ms
