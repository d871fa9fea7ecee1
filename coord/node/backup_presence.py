"""Reports that the destination does not list a file which the cluster has stored there.

A restore finds its files by listing the destination, so a successful upload is not enough."""

from __future__ import annotations

from typing import Final, NamedTuple

from coord.core.backups.state import backups_of
from coord.node.rpc.services.context import Backend
from coord.storage.backup.listing import Listing
from coord.storage.backup.pieces import Piece

# A new leader may store a backup immediately. That must not end the alarm before it is noticed.
_BACKUPS_TO_CLEAR: Final = 2
_NOT_LISTED: Final = (
    "the destination does not list {}, which this cluster has stored there, so a restore would not "
    "find it. Check that all nodes share the destination, that nothing else deletes files there, "
    "and that the store's listings are complete"
)


class Expected(NamedTuple):
    """The cluster's last scheduled backup, and the last piece that this leader has stored."""

    backup: str
    piece: Piece | None


class Presence:
    """Compares one leader's listings with the last files. `destination` is a digest."""

    def __init__(self, backend: Backend, destination: str) -> None:
        self.destination = destination
        self._backend = backend
        self._backup = 0, ""  # with the term in which this node stored it
        self._piece: tuple[int, Piece | None] = 0, None
        self._missing = ""
        self._backups_since = 0

    def backup_stored(self, term: int, name: str) -> None:
        self._backup = term, name
        self._backups_since += 1

    def piece_stored(self, term: int, piece: Piece) -> None:
        self._piece = term, piece

    def expected(self) -> Expected:
        """Call this before the listing begins."""
        term, policy = self._backend.leadership.term, backups_of(self._backend.state).policy
        recorded = policy.last_file if policy.destination == self.destination else ""
        return Expected(
            self._backup[1] if self._backup[0] == term else recorded,
            self._piece[1] if self._piece[0] == term else None,
        )

    def check(self, expected: Expected, listing: Listing) -> None:
        """Raise or clear the alarm."""
        if expected.backup != self.expected().backup:
            return  # a newer backup may have pruned the expected files during the listing
        stored = listing.series.get(backups_of(self._backend.state).series)
        backups, pieces = (stored.backups, stored.pieces) if stored else ({}, [])
        names = {*backups, *listing.damaged, *listing.unreadable, *[one.name for one in pieces]}
        wanted = [expected.backup]
        last = backups.get(expected.backup)
        # A piece that ends before the last backup may have been pruned.
        if expected.piece and last and expected.piece.last >= last.manifest.applied_index:
            wanted.append(expected.piece.name)
        if missing := [name for name in wanted if name and name not in names]:
            self._backups_since = 0
            self._report(missing[0])
        elif self._missing in names or self._backups_since >= _BACKUPS_TO_CLEAR:
            self._report("")

    def reset(self) -> None:
        """Leave the check to the next leader."""
        self._report("")

    def _report(self, missing: str) -> None:
        self._missing = missing
        why = missing and _NOT_LISTED.format(missing)
        self._backend.backups.listing_failure.set(why, self._backend.clock.wall_ms())
