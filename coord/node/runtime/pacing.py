"""The pacing of log entries, for a leader whose requests come from many clients.

An entry costs every node a message, a disk sync and several thread wake-ups, however few requests
it holds. One busy client fills entries by itself, because its requests share a message. Requests of
many clients arrive one by one, and would each get an entry that is almost empty. So the leader
leaves a gap after an entry, which ends early once half of the clients have a request waiting.

The number of clients is the number of recent requests divided by those of the busiest client. A
client that sends more than an eighth of the requests therefore turns pacing off: it may be waiting
for each response, and gaps would limit its rate. The gap is a multiple of the usual time to commit,
so it shrinks on fast machines, and a request that finds the log idle is not delayed.
"""

from __future__ import annotations

from typing import Final

SAMPLE_REQUESTS: Final = 256  # the clients are counted anew after this many requests
MIN_CLIENTS: Final = 8
GAP_COMMITS: Final = 5
MAX_GAP_S: Final = 0.03
_SMOOTHING: Final = 8  # the usual time to commit is an average over about this many entries


class Pacing:
    """The pacing of one proposer. `enough` is the number of waiting requests that ends a gap, or 0
    while there are no gaps. Callers provide the time."""

    def __init__(self) -> None:
        self.enough = 0
        self._requests: dict[int, int] = {}  # by session
        self._sampled = 0
        self._commit_s = 0.0
        self._proposed_at = 0.0

    def note_request(self, session_id: int) -> None:
        """Count a request. All requests without a session count as those of one client."""
        requests = self._requests
        requests[session_id] = requests.get(session_id, 0) + 1
        self._sampled += 1
        if self._sampled == SAMPLE_REQUESTS:
            clients = SAMPLE_REQUESTS // max(requests.values())
            self.enough = clients // 2 if clients >= MIN_CLIENTS else 0
            self._sampled = 0
            requests.clear()

    def note_proposal(self, now: float) -> None:
        """Start the gap after an entry."""
        self._proposed_at = now

    def note_commit(self, took_s: float) -> None:
        """Record the time from the proposal of an entry until it was applied."""
        self._commit_s += (min(took_s, MAX_GAP_S) - self._commit_s) / _SMOOTHING

    def note_futile_gap(self) -> None:
        """Stop pacing until the next count, because a request has waited and no other one came."""
        self.enough = 0

    def gap_ends_at(self) -> float:
        """Return the time from which fewer than `enough` requests may become an entry."""
        return self._proposed_at + min(GAP_COMMITS * self._commit_s, MAX_GAP_S)
