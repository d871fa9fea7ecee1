"""Reads stored data: why a child was cancelled, which a replay depends on and which is stored only
as text."""

from __future__ import annotations

from coord.common.released_messages import ABANDONED


def is_cancelled_by_parent(error: str, parent_id: str, *, is_workflow: bool) -> bool:
    """Return whether a child was cancelled only because its parent no longer needed it."""
    start = "cancelled: " if is_workflow else ""
    return error in (start + ABANDONED, f"{start}its parent {parent_id} was cancelled")
