"""Durations: whole milliseconds, or a `timedelta`."""

from __future__ import annotations

from datetime import timedelta
from typing import Final, TypeAlias, overload

Duration: TypeAlias = int | timedelta

_MILLISECOND: Final = timedelta(milliseconds=1)


@overload
def to_ms(value: Duration) -> int: ...
@overload
def to_ms(value: Duration | None) -> int | None: ...
def to_ms(value: Duration | None) -> int | None:
    """Return a duration in milliseconds. Any other type passes through, for the caller to validate.

    A `timedelta` is rounded up, because 0 often means "the default" or "no limit"."""
    return -(-value // _MILLISECOND) if isinstance(value, timedelta) else value
