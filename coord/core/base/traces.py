"""W3C trace contexts, as tasks and workflows store them: the `traceparent`, followed by a space and
the `tracestate` if there is one. The empty string means none.

A context is advisory. It is not part of any digest, and a malformed one is dropped, as the
standard requires."""

from __future__ import annotations

import re
from typing import Final

TRACE_LEVEL: Final = 8

_MAX_HEADER: Final = 512
_STRING_BYTES: Final = 50
_TRACEPARENT: Final = re.compile(
    r"(?!ff)([0-9a-f]{2})(-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2})(-.*)?"
)


def stored_trace(traceparent: str, tracestate: str) -> str:
    """Return the stored form of two headers. A later version is read as version 00."""
    if len(traceparent) > _MAX_HEADER:
        return ""
    found = _TRACEPARENT.fullmatch(traceparent.strip(" \t"))
    if found is None or (found[1] == "00" and found[3]):
        return ""
    is_valid = 0 < len(tracestate) <= _MAX_HEADER and tracestate.isascii()
    return (
        f"00{found[2]} {tracestate}" if is_valid and tracestate.isprintable() else f"00{found[2]}"
    )


def trace_id_of(trace: str) -> str:
    """Return the 32 hexadecimal digits of the trace ID, or "" without a context."""
    return trace[3:35]


def trace_size(trace: str) -> int:
    """Return the bytes that a context takes in memory."""
    return _STRING_BYTES + len(trace) if trace else 0


def trace_seed(serial: int, created_wall_ms: int) -> int:
    """Return a number that identifies a run, also among clusters whose serials overlap."""
    return ((created_wall_ms << 22) + serial) & 0xFFFF_FFFF_FFFF_FFFF
