"""Generate docs/reference/limits.md from the constants in coord/core/base/limits.py."""

from __future__ import annotations

from dataclasses import asdict

from coord.core.base.limits import LIMITS

INTRODUCTION = """\
# Limits

The value of every built-in limit. [Request limits](request-limits.md) explains what each one counts
and what happens when a request exceeds it. All nodes must agree on these values, so they are
constants of a release and cannot be configured.

| Limit | Value |
| --- | ---: |
"""
_SIZES = (("MiB", 1 << 20), ("KiB", 1 << 10), ("bytes", 1))
_DURATIONS = (("d", 86_400_000), ("s", 1_000), ("ms", 1))


def page() -> str:
    limits = sorted(asdict(LIMITS).items())
    return INTRODUCTION + "".join(f"| `{name}` | {_value(name, one)} |\n" for name, one in limits)


def _value(name: str, value: int) -> str:
    """Format a size or duration in the largest unit that divides it."""
    units = _SIZES if "_bytes" in name else _DURATIONS if name.endswith("_ms") else ()
    for unit, size in units:
        if value % size == 0:
            return f"{value // size:,} {unit}"
    return f"{value:,}"
