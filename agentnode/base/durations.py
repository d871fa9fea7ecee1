"""Helpers for writing durations and proportions in options."""

from __future__ import annotations

from coord.client.durations import Duration, Share, to_ms, to_permille

__all__ = [
    "Duration",
    "Share",
    "days",
    "hours",
    "minutes",
    "permille",
    "seconds",
    "to_ms",
    "to_permille",
]

_SECOND_MS = 1_000


class _Thousandths(int):
    """A small number whose unit was spelled out."""


def looks_like_a_count(share: Share) -> bool:
    """Return whether a proportion was probably meant as a number of items."""
    return type(share) is int and 0 < share < 10


def permille(count: int) -> int:
    """Express `count` per 1,000 as a value for `tolerate`."""
    return _Thousandths(count) if looks_like_a_count(count) else count


def seconds(count: float) -> int:
    """Convert seconds to milliseconds."""
    return round(count * _SECOND_MS)


def minutes(count: float) -> int:
    """Convert minutes to milliseconds."""
    return seconds(60 * count)


def hours(count: float) -> int:
    """Convert hours to milliseconds."""
    return minutes(60 * count)


def days(count: float) -> int:
    """Convert 24-hour days to milliseconds."""
    return hours(24 * count)
