"""Errors and reasons that are made to fit, so that their text cannot fail the call."""

from __future__ import annotations

from typing import Final

MAX_ERROR_BYTES: Final = 16_384  # the cluster's limit for a task's error and most reasons
_GAP: Final = b" [...] "


def fitting_text(text: str | bytes | None, limit: int = MAX_ERROR_BYTES) -> str:
    """Return text that is at most `limit` bytes of valid UTF-8. A long text loses its middle,
    because a log has its cause at the end and a message at the start.

    Like a string field of a request, this accepts bytes and None, such as a process's `stderr`."""
    if isinstance(text, bytes):
        text = text.decode(errors="replace")
    if not isinstance(text, str | None):
        raise TypeError(f"an error must be a string, not {type(text).__name__}")
    data = (text or "").encode(errors="replace")
    if len(data) > limit:
        half = (limit - len(_GAP)) // 2
        data = data[:half] + _GAP + data[-half:]
    return data.decode(errors="ignore")
