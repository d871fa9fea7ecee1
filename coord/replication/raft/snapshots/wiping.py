"""The removal of a replica's older snapshots and log segments, which may hold erased data.

The log starts a new segment. Once a snapshot covers the entries before it, the earlier segments and
snapshots are deleted."""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from coord.replication.raft.replica_context import ReplicaContext

_FOLLOWER_WAIT_S: Final = 10.0  # a follower that is still behind by then gets a snapshot


class _Stage(Enum):
    NEW = auto()
    SNAPSHOT = auto()
    DELETING = auto()


class Wipe:
    """One removal. Without `with_log`, it concerns only the snapshots."""

    def __init__(self, context: ReplicaContext, *, with_log: bool) -> None:
        self._context = context
        self._with_log = with_log
        self._stage = _Stage.NEW
        self._index = self._sequence = 0
        self._patient_until = context.now() + _FOLLOWER_WAIT_S
        self._purged = False

    @property
    def is_done(self) -> bool:
        """True once the deletions are durable."""
        return self._purged and self._context.log.synced_sequence >= self._sequence

    def advance(
        self, snapshot: int, take: Callable[[], None], purge: Callable[[Callable[[], None]], None]
    ) -> None:
        """Take the next step. `snapshot` is the index of the latest one; none is in progress."""
        context, log = self._context, self._context.log
        if self._stage is _Stage.DELETING:
            return
        if self._stage is _Stage.NEW or log.last_index < self._index:  # it was truncated
            self._stage, self._index = _Stage.SNAPSHOT, log.last_index
            if self._with_log:
                log.start_segment()
        if snapshot < self._index:
            if context.engine.applied_index >= self._index:
                take()
        elif not self._has_lagging_follower():
            if self._with_log:
                log.drop_through(self._index)
            self._stage, self._sequence = _Stage.DELETING, log.write_sequence
            purge(self._note_purged)

    def _note_purged(self) -> None:
        self._purged = True

    def _has_lagging_follower(self) -> bool:
        context = self._context
        if context.account.while_leading() is None or context.now() >= self._patient_until:
            return False
        peers = [peer for peer in context.electorate.peers if peer in context.connected]
        return any(context.engine.match_index(peer) < self._index for peer in peers)
