"""When a leader in poor condition hands over, and to which follower.

Leadership only moves to a node in a strictly better condition, so it stays where it is if all nodes
have the same problem."""

from __future__ import annotations

import math
from collections.abc import Collection
from typing import Final

from coord.replication.raft.health import RECOVERED_S, Condition
from coord.replication.raft.replica_context import ReplicaContext

GRACE_S: Final = 1.0  # for followers to run into the same problem and report it
PATIENCE_S: Final = 30.0  # of a leader that still serves, before it tries a doubtful transfer
RELAPSE_S: Final = 10.0  # a fault that returns this soon after an election may come from leading


class Succession:
    """The choice of a successor."""

    def __init__(self, context: ReplicaContext) -> None:
        self._context = context
        self._health = context.health
        self._yielded_at = -math.inf  # in an earlier term
        self._tried_at: dict[str, float] = {}  # in this term, by peer
        self._leads_since = self._unfit_since = math.inf
        self._decide_at: float | None = None
        self._needed_index = 0  # what a successor must have stored by then

    def stopped_leading(self) -> None:
        """End the term."""
        self._yielded_at = max([self._yielded_at, *self._tried_at.values()])
        self._tried_at, self._decide_at = {}, None
        self._leads_since = self._unfit_since = math.inf

    def choose(self, now: float, able: Collection[str]) -> str | None:
        """Return the peer among `able` that should take over now, if any. Call it at every tick."""
        context, health = self._context, self._health
        self._leads_since = min(self._leads_since, now)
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
                chosen = min(current, key=lambda peer: (better[peer], -stored(peer), peer))
                self._tried_at[chosen] = now
                return chosen
        return None

    def _has_relapsed(self) -> bool:
        """Return whether this node recently handed over, and became unfit as soon as it led again.
        Other recovered nodes would probably do the same."""
        return self._unfit_since < min(
            self._leads_since + RELAPSE_S, self._yielded_at + RECOVERED_S
        )

    def _better_peers(self, now: float, able: Collection[str]) -> dict[str, int]:
        """Return the conditions of the voters that would lead better, with a majority to commit."""
        context, limit = self._context, self._health.reported
        failed: list[str] = []
        if limit is Condition.IMPAIRED:  # this node still serves, and each attempt pauses writes
            failed = [peer for peer, at in self._tried_at.items() if now < at + PATIENCE_S]
            wait_s = RECOVERED_S if self._health.is_slow else PATIENCE_S  # load can slow any disk
            if self._has_relapsed() and now < self._unfit_since + wait_s:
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
        suitable = self._measured_better(set(writers)).difference(failed)
        return {peer: its for peer, its in writers.items() if its < limit and peer in suitable}

    def _measured_better(self, peers: set[str]) -> set[str]:
        """Return the peers that are known to do better. A good condition is not enough: a peer may
        be only slightly faster, or have sent no recent measurements."""
        vitals, health = self._context.vitals, self._health
        if vitals.is_unreachable:
            return peers & vitals.reachable_peers()
        if health.reported is Condition.IMPAIRED and health.is_slow:
            return peers & vitals.faster_peers()
        return peers
