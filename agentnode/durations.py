"""Durations and shares, as options take them."""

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


def permille(count: int) -> int:
    """Return a share of so many in 1,000, as `tolerate` takes it."""
    return count


def seconds(count: float) -> int:
    """Return so many seconds in milliseconds."""
    return round(count * _SECOND_MS)


def minutes(count: float) -> int:
    """Return so many minutes in milliseconds."""
    return seconds(60 * count)


def hours(count: float) -> int:
    """Return so many hours in milliseconds."""
    return minutes(60 * count)


def days(count: float) -> int:
    """Return so many days of 24 hours in milliseconds."""
    return hours(24 * count)
