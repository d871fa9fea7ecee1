"""Lets the code around a caller learn which grants it acquires, through any client.

A worker uses this to notice a handler that holds a session's grant around a durable call."""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from typing import NamedTuple

from coord.client.lost import LostEvent


class Acquired(NamedTuple):
    """A grant. `in_block` is true if it is known to end with a `with` block of its thread. `is_new`
    is false if its holder already had it."""

    kind: str
    name: str
    lost: LostEvent
    in_block: bool = False
    is_new: bool = True


Observer = Callable[[Acquired], object]

on_grant: ContextVar[Observer | None] = ContextVar("on_grant", default=None)
"""Is called in the asyncio task or the thread that has acquired a grant."""
