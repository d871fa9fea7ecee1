"""The interface for parts of a node: notifications of applied entries, of a replaced state and of a
new leader.

The code that assembles a node registers its parts once. The code that causes the notifications does
not know them by name.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Protocol

from coord.core.base.request import Event
from coord.replication.port import Member


class Leadership(Protocol):
    """The known facts about who leads; see `LeaderView`."""

    @property
    def is_leader(self) -> bool: ...
    @property
    def leader_id(self) -> str | None: ...
    @property
    def members(self) -> Mapping[str, Member]: ...


class Part:
    """A part of a node. A subclass overrides the notifications it needs. None of these methods may
    raise."""

    def on_applied(self, events: Iterable[Event]) -> None:
        """Handle the events of an applied entry."""

    def on_restored(self) -> None:
        """Handle the replacement of the whole state."""

    def on_leader_change(self, leadership: Leadership) -> None:
        """Handle a change of this node's role, the term or the known leader."""

    def end_waits(self, error: Exception) -> None:
        """End with `error` everything that waits in this part, because the node serves no more
        calls."""
