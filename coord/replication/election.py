"""Election timing and pre-vote (Raft dissertation section 9.6): when a node stands for election,
and which node may. Pure; times are seconds on the replica's clock.

A node whose leader falls silent does not raise its term. It first asks the others whether they
would vote for it. They refuse while they hear from a leader themselves, so a node that merely lost
its own link disturbs nobody. When a leader's process dies, its connections are reset at once. The
loss of the connection therefore counts as silence of the leader, and it shortens the wait.

After that, all nodes ask at about the same time, and votes may be split. This is more likely with
more nodes and with slower disks and links. So a node that supports another candidate delays its own
request, and of two nodes that ask for the same term at once only one gives way. Both rules hold
only for the first request of each peer and term: a node that can ask but cannot win does not hold
up the others for long.
"""

from __future__ import annotations

import math
from collections.abc import Collection
from random import Random

from coord.common.records import dataclass


@dataclass(frozen=True, slots=True)
class ElectionTimes:
    """The election timeouts, in seconds. `min_s` < `max_s`; `fast_max_s` bounds the wait after the
    connection to the leader broke. `promise_s` <= `min_s` is the time for which a leader may rely
    on this node (`coord.replication.raft.reads.leader_lease`)."""

    min_s: float = 0.6
    max_s: float = 1.0
    fast_min_s: float = 0.01
    fast_max_s: float = 0.12
    round_s: float = 0.1  # an election without outcome is retried after one to two of these
    promise_s: float = 0.0


class Election:
    """The election clock of one node, and its present pre-vote round."""

    def __init__(self, times: ElectionTimes, rng: Random, now: float) -> None:
        self._times = times
        self._rng = rng
        self._promised_until = now + times.promise_s  # the run before may have promised it
        self._heard_at = -math.inf
        self._deadline = now + self._random(times.min_s, times.max_s)
        self._rounds = 0  # pre-vote rounds since a leader was heard
        self._wanted_term: int | None = None
        self._supporters: set[str] = set()
        self._gave_way_to: set[tuple[str, int]] = set()  # peers and terms, since a leader was heard
        self._cause = "this node has heard no leader since it started"  # "": the leader is silent
        self.stood_because = ""  # the reason for this node's latest election

    def heard_leader(self, now: float) -> None:
        """Restart the election timeout: a valid append of the current leader has arrived."""
        self._heard_at = now
        self._promised_until = now + self._times.promise_s
        self._cause = ""
        self._rounds = 0
        self._wanted_term = None
        self._gave_way_to.clear()
        self._deadline = now + self._random(self._times.min_s, self._times.max_s)

    def voted(self, now: float) -> None:
        """Restart the election timeout after this node gave its vote away, so that the candidate
        has time to win."""
        self._restart(now, "the candidate that this node voted for did not take over")

    def stepped_down(self, now: float) -> None:
        """Restart the election timeout after this node stopped leading."""
        self._restart(now, "this node stepped down and has heard no leader since")

    def _restart(self, now: float, cause: str) -> None:
        self._cause = cause
        self._wanted_term = None
        self._deadline = now + self._random(self._times.min_s, self._times.max_s)

    def lost_leader(self, now: float) -> None:
        """Shorten the wait: as far as this node can see, the leader is certainly gone."""
        self._cause = self._cause or "the connection to the leader broke"
        self._heard_at = -math.inf
        fast = max(now, self._promised_until) + self._random(
            self._times.fast_min_s, self._times.fast_max_s
        )
        self._deadline = min(self._deadline, fast)

    def may_stand(self, now: float) -> None:
        """Note that this node can vote from now on. Without a leader, it need not wait."""
        if not self.leader_is_fresh(now):
            self.lost_leader(now)

    def leader_is_fresh(self, now: float) -> bool:
        """Return whether a leader was heard within the minimum election timeout, or may still rely
        on this node."""
        return now - self._heard_at < self._times.min_s or now < self._promised_until

    def silence_s(self, now: float) -> float:
        """Return the time since a leader was heard; infinity if none is known."""
        return now - self._heard_at

    def cause(self, now: float) -> str:
        """Return why this node has no leader, for the log."""
        return self._cause or f"no message from the leader for {self.silence_s(now) * 1000:.0f} ms"

    def expired(self, now: float) -> bool:
        return now >= self._deadline

    def begin_round(self, now: float, wanted_term: int) -> None:
        """Start a pre-vote round for `wanted_term`."""
        self._wanted_term = wanted_term
        self._supporters = set()
        self._rounds += 1
        self._deadline = now + self._round()

    def begin_election(self, now: float, why: str) -> None:
        """Note that the real election has begun. If it has no outcome, the node tries again."""
        self.stood_because = why
        self._cause = "this node's previous election had no winner"
        self._wanted_term = None
        self._deadline = now + self._round()

    def insists(self, wanted_term: int) -> bool:
        """Return whether this node asks for the same term, and has not asked in vain before."""
        return self._wanted_term == wanted_term and self._rounds == 1

    def is_open(self, wanted_term: int) -> bool:
        """Return whether this node neither asks for the term nor has given way to a peer."""
        supports = any(term == wanted_term for _, term in self._gave_way_to)
        return self._wanted_term != wanted_term and not supports

    def supports(self, peer_id: str, wanted_term: int, now: float) -> None:
        """Note that this node supports the peer. The first time, give the peer time to win."""
        if (peer_id, wanted_term) not in self._gave_way_to:
            self._gave_way_to.add((peer_id, wanted_term))
            self._wanted_term = None
            self._deadline = max(self._deadline, now + self._round())

    def supported(self, peer_id: str, wanted_term: int) -> Collection[str]:
        """Note the support of a peer. Return all supporters, or none if the round is over."""
        if self._wanted_term is None or wanted_term != self._wanted_term:
            return ()
        self._supporters.add(peer_id)
        return self._supporters

    def _round(self) -> float:
        """Return how long to wait for an outcome. The wait grows with each round, in case disks or
        links are slow."""
        round_s = min(self._times.round_s * 1.5 ** min(self._rounds, 10), self._times.min_s)
        return self._random(round_s, 2 * round_s)

    def _random(self, low: float, high: float) -> float:
        return low + (high - low) * self._rng.random()


def log_is_current(candidate: tuple[int, int], own: tuple[int, int]) -> bool:
    """Return whether a candidate's log is at least as complete as the own one (Raft section 5.4.1).
    Each log is given as (last term, last index)."""
    return candidate >= own
