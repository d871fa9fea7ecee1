"""Linearizable reads without log entries (Raft section 6.4, ReadIndex). Many reads share a round.

A read is valid at the commit index of the moment when it was asked, once a majority has confirmed
that the leader still leads. The followers confirm this by answering an append that was sent after
that moment. All reads that arrive during a round share the next one. Pure.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable
from dataclasses import field

from coord.common.records import dataclass

_CROWDED = 16
_MOST_CROWDED = 18

ReadDone = Callable[[int | None], None]
"""A callback that gets the index which has to be applied before the read.

It gets None if this node no longer leads, or if no round can begin
(`Replica.reads_wait_for_room`)."""


@dataclass(slots=True)
class _Round:
    number: int
    index: int
    readers: list[ReadDone]
    supporters: set[str] = field(default_factory=set)


class ReadIndex:
    """The reads of a leader.

    The round numbers keep rising over all terms in which this node leads during one run.
    `is_majority` tells whether these nodes, together with this one, are enough to confirm a
    leader."""

    def __init__(self, is_majority: Callable[[Collection[str]], bool]) -> None:
        self._is_majority = is_majority
        self.waiting: list[ReadDone] = []  # for the next round
        self.rounds: deque[_Round] = deque()  # that are not confirmed yet
        self._crowding = 0  # rounds during which further reads arrived, less the other ones
        self.number = 0  # of the newest round; sent with every append

    def ask(self, done: ReadDone) -> None:
        """Add a read. `begin_round` must follow soon."""
        self.waiting.append(done)

    @property
    def is_crowded(self) -> bool:
        """True if further reads have arrived during most of the recent rounds."""
        return self._crowding > _CROWDED

    def begin_round(self, commit_index: int) -> None:
        """Begin a round for the waiting reads. Appends that are sent from now on can confirm it."""
        self.number += 1
        self.rounds.append(_Round(self.number, commit_index, self.waiting))
        self.waiting = []

    def confirmed_by(self, peer_id: str, number: int) -> None:
        """Note that the peer answered an append with this read number."""
        for entry in self.rounds:
            if entry.number <= number:
                entry.supporters.add(peer_id)
        self.finish()

    def finish(self) -> None:
        """End the rounds that have been confirmed by a majority."""
        while self.rounds and self._is_majority(self.rounds[0].supporters):
            done = self.rounds.popleft()
            step = 1 if self.waiting else -1
            self._crowding = min(max(self._crowding + step, 0), _MOST_CROWDED)
            _call(done.readers, done.index)

    def fail_waiting(self) -> None:
        """Fail the waiting reads: no round can begin for a good while."""
        waiting, self.waiting = self.waiting, []
        _call(waiting, None)

    def fail_all(self) -> None:
        """Fail all reads: leadership is lost."""
        readers = [reader for entry in self.rounds for reader in entry.readers] + self.waiting
        self.rounds.clear()
        self.waiting = []
        _call(readers, None)


def _call(readers: Iterable[ReadDone], index: int | None) -> None:
    for reader in readers:
        reader(index)
