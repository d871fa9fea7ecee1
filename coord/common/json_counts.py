"""Estimating what a JSON text would cost to parse, without parsing it.

A parser builds about 100 bytes for `[]`, so a few megabytes of small values take hundreds."""

from __future__ import annotations

from typing import Final

_SLICE_BYTES: Final = 65_536


def has_more_than(limit: int, marks: bytes, text: bytes) -> bool:
    """Return whether the characters in `marks` occur more than `limit` times outside the strings of
    a JSON text. `b"[{"` counts arrays and objects, and `b"[{,"` roughly all values."""
    if sum(map(text.count, marks)) <= limit:
        return False
    # After this, every quotation mark begins or ends a string.
    text = text.replace(b"\\\\", b"").replace(b'\\"', b"")
    count, is_in_string = 0, False
    for start in range(0, len(text), _SLICE_BYTES):
        pieces = text[start : start + _SLICE_BYTES].split(b'"')
        count += sum(map(b"".join(pieces[is_in_string::2]).count, marks))
        if count > limit:
            return True
        is_in_string ^= len(pieces) % 2 == 0
    return False
