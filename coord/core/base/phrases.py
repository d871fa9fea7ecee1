"""Durations and counts as they appear in messages."""

from __future__ import annotations

from typing import Final

_UNITS: Final = (("days", 86_400_000), ("h", 3_600_000), ("min", 60_000))


def duration_text(ms: int) -> str:
    """Return a duration rounded for a reader: "750 ms", "2.5 s", "50 s", "15 min", "3 days"."""
    if ms < 1_000:
        return f"{ms} ms"
    if ms < 10_000:
        whole, tenths = divmod((ms + 50) // 100, 10)
        return f"{whole}.{tenths} s" if tenths else f"{whole} s"
    for unit, size in _UNITS:
        if ms >= 2 * size:
            return f"{(ms + size // 2) // size} {unit}"
    return f"{(ms + 500) // 1_000} s"


def counted(count: int, noun: str) -> str:
    """Return a count with its noun, which must have a regular plural: "1 task", "2 tasks"."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"
