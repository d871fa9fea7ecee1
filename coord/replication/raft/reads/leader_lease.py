"""The leader lease: linearizable reads without a round of messages (Raft dissertation, section
6.4.1). It relies on the rates of clocks, so it is off unless it is configured.

Theory of operation. A node with `ElectionTimes.promise_s` neither votes nor stands for election for
that time after it has heard its leader, and after its own start. Its answers name the time. If a
majority has answered a round of reads in this way, no other leader can be elected before that time
has passed since the round began. Until then the commit index of this leader is the newest there is.
Only stated promises count, so nodes may have different versions and settings. Promises are not
stored: a node that stops waits until its last one is over. One that crashed and gets a shorter
`promise_s` must stay down for as long as the old one.

A leadership transfer lets nodes vote at once, and its messages may arrive at any later time. So a
leader that has sent one has no lease for the rest of its term.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final

MAX_DRIFT: Final = 1.2
"""The clock of a follower may run so many times as fast as that of its leader."""


class LeaderLease:
    """The lease of one leader in one term, for `most_s` at a time.

    `clock` counts seconds, including those in which the process is stopped. `is_majority` tells
    whether these nodes, together with this one, are enough to confirm a leader."""

    def __init__(
        self,
        is_majority: Callable[[Collection[str]], bool],
        most_s: float,
        clock: Callable[[], float],
    ) -> None:
        self._is_majority = is_majority
        self._most_s = most_s
        self._clock = clock
        self._round: int | None = None
        self._round_at = 0.0
        self._until: dict[str, float] = {}  # by peer: when its promise ends at the earliest

    def round_begins(self, number: int) -> None:
        """Note a round of reads before its first message is sent."""
        if self._most_s:
            self._round, self._round_at = number, self._clock()

    def promised(self, peer_id: str, number: int, promise_ms: int) -> None:
        """Take the promise in a peer's answer to a round."""
        if number == self._round:
            promise_s = min(promise_ms / 1000, self._most_s)
            self._until[peer_id] = self._round_at + promise_s / MAX_DRIFT

    def give_up(self) -> None:
        """End the lease for good."""
        self._most_s, self._round = 0.0, None

    def holds(self) -> bool:
        """Return whether it is certain that no later leader exists now."""
        if self._round is None:
            return False
        now = self._clock()
        return self._is_majority([peer for peer, until in self._until.items() if now < until])

    def needs_renewal(self) -> bool:
        """Return whether another round should begin, so that readers need not wait for one."""
        return self._clock() - self._round_at > self._most_s / 3
