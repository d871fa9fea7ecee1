"""Durations (whole milliseconds or a `timedelta`) and shares (thousandths or a fraction)."""

from __future__ import annotations

from datetime import timedelta
from typing import Any, Final, TypeAlias, overload

Duration: TypeAlias = int | timedelta
Share: TypeAlias = int | float

_ON_EXHAUSTED: Final = ("dead", "pause", "ask")  # by their numbers
_PERMILLE: Final = 1_000
_MILLISECOND: Final = timedelta(milliseconds=1)


@overload
def to_ms(value: Duration) -> int: ...
@overload
def to_ms(value: Duration | None) -> int | None: ...
def to_ms(value: Duration | None) -> int | None:
    """Return a duration in milliseconds. Any other type passes through, for the caller to validate.

    A `timedelta` is rounded up, because 0 often means "the default" or "no limit"."""
    return -(-value // _MILLISECOND) if isinstance(value, timedelta) else value


def to_permille(share: Share) -> int:
    """Return a share in thousandths. An int is in thousandths already, and a float is a fraction.
    Raises ValueError for a float that is not 0, or from 0.001 to below 1."""
    if not isinstance(share, float):
        return share
    if share and not 1 / _PERMILLE <= share < 1:
        raise ValueError(
            f"invalid share {share!r}: use a fraction from 0.001 to 0.999, or thousandths as an int"
        )
    return round(share * _PERMILLE)


def option_value(name: str, value: Any) -> Any:
    """Return the value of a task option, in milliseconds or thousandths if its name says so.
    `on_exhausted` may be a word, as in workflow files."""
    if name == "on_exhausted" and isinstance(value, str):
        if value not in _ON_EXHAUSTED:
            raise TypeError(f"on_exhausted must be 'dead', 'pause' or 'ask', not {value!r}")
        return _ON_EXHAUSTED.index(value)
    if name == "retry_jitter_permille":
        return to_permille(value)
    return to_ms(value) if name.endswith("_ms") and not name.endswith("_unix_ms") else value
