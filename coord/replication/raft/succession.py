"""When a leader in poor condition hands over, and to which follower.

Leadership only moves to a node in a strictly better condition, so it stays where it is if all nodes
have the same problem."""

from __future__ import annotations

import math
from collections.abc import Collection
from typing import Final

from coord.replication.raft.health import Condition
from coord.replication.raft.replica_context import ReplicaContext

GRACE_S: Final = 1.0  # for followers to run into the same problem and report it
PATIENCE_S: Final = 30.0  # of a leader that still serves, before it tries a doubtful transfer


class Succession:
    """The choice of a successor, within one term."""

    def __init__(self, context: ReplicaContext) -> None:
        self._context = context
        self._health = context.health
        self._unfit_since = math.inf
        self._tried_at = -math.inf
        self._decide_at: float | None = None
        self._needed_index = 0  # what a successor must have stored by then

    def choose(self, now: float, able: Collection[str]) -> str | None:
        """Return the peer among `able` that should take over now, if any. Call it at every tick."""
        context, health = self._context, self._health
        is_unfit = health.reported >= Condition.IMPAIRED
        self._unfit_since = min(self._unfit_since, now) if is_unfit else math.inf
        better = self._better_peers(now, able) if is_unfit else {}
        if not better:
            self._decide_at = None
        elif self._decide_at is None:
            self._decide_at, self._needed_index = now + GRACE_S, context.log.last_index
        elif now >= self._decide_at and health.condition == health.reported:
            self._decide_at, stored = None, context.engine.match_index
            if current := [peer for peer in better if stored(peer) >= self._needed_index]:
                self._tried_at = now
                return min(current, key=lambda peer: (better[peer], -stored(peer), peer))
        return None

    def _better_peers(self, now: float, able: Collection[str]) -> dict[str, int]:
        """Return the conditions of the voters that would lead better, with a majority to commit."""
        context, limit = self._context, self._health.reported
        if limit is Condition.IMPAIRED:
            if now < self._tried_at + PATIENCE_S:  # each attempt pauses writes
                return {}
            if now < self._unfit_since + PATIENCE_S:  # the nodes may be affected in turn
                limit = Condition.RECOVERED
        progress, since = context.account.current(), now - context.settings.election.max_s
        writers = {
            peer: condition
            for peer, condition in progress.conditions.items()
            if peer in able
            and peer in context.electorate.voting_peers
            and progress.heard_at[peer] >= since
            and condition < Condition.BLOCKED
        }
        faults = self._health.faults
        writes_too = "log" not in faults and context.write_block_reason is None
        if len(writers) + writes_too < context.electorate.quorum:
            return {}
        return {peer: condition for peer, condition in writers.items() if condition < limit}
