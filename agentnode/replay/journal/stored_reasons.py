"""Reads stored data: the reasons that a replay depends on, and that are stored only as text. One is
why a child was cancelled, in every release. The other is why an attempt of 0.2.0 has ended."""

from __future__ import annotations

from coord.common.released_messages import ABANDONED, HAS_WAITED


def is_cancelled_by_parent(error: str, parent_id: str, *, is_workflow: bool) -> bool:
    """Return whether a child was cancelled only because its parent no longer needed it."""
    start = "cancelled: " if is_workflow else ""
    return error in (start + ABANDONED, f"{start}its parent {parent_id} was cancelled")


def has_waited(reason: str) -> bool:
    """Return whether a handover follows a wait. Only journals of 0.2.0 do not show that."""
    return reason == HAS_WAITED
