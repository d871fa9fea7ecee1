"""The formatting of numbers for people."""

from __future__ import annotations


def number(value: float) -> str:
    """Return the number with three significant digits, or as a whole number from 100 on."""
    if abs(value) >= 100 or value == int(value):
        return f"{value:,.0f}"
    return f"{value:.2f}" if abs(value) < 10 else f"{value:.1f}"
