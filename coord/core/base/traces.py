"""W3C trace contexts, as tasks and workflows store them: the `traceparent`, followed by a space and
the `tracestate` if there is one. The empty string means none.

A context is advisory. It is not part of any digest, and the codec drops a malformed one."""

from __future__ import annotations

from typing import Final

TRACE_LEVEL: Final = 8

_STRING_BYTES: Final = 50


def trace_id_of(trace: str) -> str:
    """Return the 32 hexadecimal digits of the trace ID, or "" without a context."""
    return trace[3:35]


def trace_size(trace: str) -> int:
    """Return the bytes that a context takes in memory."""
    return _STRING_BYTES + len(trace) if trace else 0


def trace_seed(serial: int, created_wall_ms: int) -> int:
    """Return a number that identifies a run, also among clusters whose serials overlap."""
    return ((created_wall_ms << 22) + serial) & 0xFFFF_FFFF_FFFF_FFFF
