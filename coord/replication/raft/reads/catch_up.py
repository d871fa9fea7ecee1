"""Whether a node has caught up since its start.

A node starts from its last snapshot, and applies its log only once a leader has told it what is
committed. It has caught up when it has applied an entry of that leader's term, which follows
everything that earlier leaders committed, and all that this leader had committed at first contact.
"""

from __future__ import annotations

from coord.replication.port import Role
from coord.replication.raft.replica_context import ReplicaContext


class CatchUp:
    """The progress of one replica. `has_goal` is True after the first append of this run."""

    def __init__(self, context: ReplicaContext) -> None:
        self._engine = context.engine
        self._log = context.log
        self.has_goal = False
        # A node that hears from no leader can only catch up by leading a later term itself.
        self._term, self._index = context.engine.term + 1, 0

    def heard_first_append(self, term: int, commit_index: int) -> None:
        """Set the goal, unless this node has already caught up as a leader."""
        if not self._has_applied(self._term, self._index):
            self._term, self._index = term, commit_index
        self.has_goal = True

    @property
    def is_under_way(self) -> bool:
        """See `ReplicaStatus.catching_up`."""
        engine = self._engine
        if engine.role is Role.LEADER:
            return not self._has_applied(engine.term, 0)
        return not self._has_applied(self._term, self._index)

    def _has_applied(self, term: int, index: int) -> bool:
        applied = self._engine.applied_index
        return applied >= index and (self._log.term_at(applied) or 0) >= term
