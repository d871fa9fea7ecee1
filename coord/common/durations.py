"""Durations: as arguments, as text, and as the growing pause between retries."""

from __future__ import annotations

import re
from datetime import timedelta
from typing import Final, TypeAlias, TypeVar, overload

Duration: TypeAlias = int | timedelta

_Number = TypeVar("_Number", int, float)

_MILLISECOND: Final = timedelta(milliseconds=1)
_UNITS_MS: Final = {
    "ms": 1,
    **dict.fromkeys(("s", "sec", "second"), 1_000),
    **dict.fromkeys(("m", "min", "minute"), 60_000),
    **dict.fromkeys(("h", "hour"), 3_600_000),
    **dict.fromkeys(("d", "day"), 86_400_000),
}
_MAX_DOUBLINGS: Final = 32


@overload
def to_ms(value: Duration) -> int: ...
@overload
def to_ms(value: Duration | None) -> int | None: ...
def to_ms(value: Duration | None) -> int | None:
    """Return a duration in milliseconds. Any other type passes through, for the caller to validate.

    A `timedelta` is rounded up, because 0 often means "the default" or "no limit"."""
    return -(value // -_MILLISECOND) if isinstance(value, timedelta) else value


def to_seconds(value: float | timedelta) -> float:
    """Like `to_ms`, for an argument whose numbers are seconds."""
    return value.total_seconds() if isinstance(value, timedelta) else value


def parse_ms(text: str) -> int | None:
    """Return the milliseconds in a positive duration such as 500ms, 5min or 1.5h, or None if the
    text is not one. A unit alone means one of it, as in the rate 10/s."""
    found = re.fullmatch(r"(?:([0-9]{1,12})(?:\.([0-9]{1,3}))?)?\s*([a-z]+)", text.strip().lower())
    if found is None or found[3] not in _UNITS_MS:
        return None
    thousandths = int((found[1] or "1") + (found[2] or "").ljust(3, "0"))
    length_ms = thousandths * _UNITS_MS[found[3]] // 1_000
    return length_ms if 0 < length_ms < 2**63 else None


def period_text(length_ms: int) -> str:
    """Return a duration exactly, as `parse_ms` reads it: 250ms, 10s, 1d."""
    unit = next(name for name in ("d", "h", "min", "s", "ms") if not length_ms % _UNITS_MS[name])
    return f"{length_ms // _UNITS_MS[unit]}{unit}"


def backoff(start: _Number, longest: _Number, doublings: int = 1) -> _Number:
    """Return a pause that has doubled this often, up to `longest`. The caller adds any jitter."""
    return min(start * (1 << min(doublings, _MAX_DOUBLINGS)), longest)
