"""Bounded staleness: the maximum age of a node's applied state, for stale reads.

The age of a node's state is the shortest time A for which this is certain: the state has everything
that was acknowledged to any client more than A ago. A node can tell the age without a leader and
without asking other nodes. The age grows while the node is cut off, even if the node believes that
it leads.

Theory of operation. The answers of a follower carry a mark, which is a timestamp on the follower's
own clock. The leader begins a round with the latest mark of each follower and its present commit
index. That index covers everything that was acknowledged before, and so everything that was
acknowledged before the marks were made. Then a majority has to answer appends that were sent after
the round began. Each of these nodes would have refused the append of a superseded leader, so no
later leader existed when the round began, and no other leader had acknowledged anything. Only then
does the leader return each mark, together with the index. What the follower knows now is a fact
about the past and never becomes wrong: once it has applied that index, its state has everything
that was acknowledged before it made the mark. The leader takes part with a mark of its own.

A mark is only compared with the clock of the node that made it, so differences between the clocks
of nodes do not matter. Any delay of a message, a node or a leader only adds to the age. The clock
must count the time in which the node was stopped, but it need not show the right time.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import field
from typing import Protocol

from coord.common.records import dataclass
from coord.replication.messages import Message

MAX_PENDING = 16

ConfirmedMark = tuple[int, int, int]
"""The run of a node, a mark that the node made in that run, and the index that covers the mark."""


class HasRun(Protocol):
    """An object that knows the number of this node's present run."""

    boot_id: int


class StalenessBound:
    """The age of a node's own state. `clock` counts the node's own seconds, including pauses."""

    def __init__(self, run: HasRun, clock: Callable[[], float]) -> None:
        self._run = run
        self._clock = clock
        self._fresh_at_ms: int | None = None
        self._pending: deque[tuple[int, int]] = deque()  # (index, mark), both increasing

    def mark(self) -> int:
        """Return the present time in ms, rounded down."""
        return int(self._clock() * 1000)

    def confirmed(self, mark: Sequence[int]) -> None:
        """Take a `ConfirmedMark` from a leader (empty: the leader has none yet). Ignore a mark of
        the future, which cannot be this node's own."""
        if len(mark) == 3 and mark[0] == self._run.boot_id and mark[1] <= self.mark():
            self.covered(mark[1], mark[2])

    def covered(self, mark: int, index: int) -> None:
        """Note that the state after `index` has everything acknowledged before `mark`."""
        pending = self._pending
        if pending and mark <= pending[-1][1]:
            return
        while pending and index < pending[-1][0]:
            pending.pop()  # the new mark is applied sooner and says more
        if len(pending) == MAX_PENDING:
            pending.pop()  # applying is far behind, so single marks matter little
        pending.append((index, mark))

    def age_ms(self, applied_index: int) -> int | None:
        """Return the maximum age of the state, rounded up, or None if nothing is known yet."""
        while self._pending and self._pending[0][0] <= applied_index:
            mark = self._pending.popleft()[1]
            self._fresh_at_ms = max(mark, self._fresh_at_ms or mark)
        if self._fresh_at_ms is None:
            return None
        return max(0, self.mark() + 1 - self._fresh_at_ms)


@dataclass(slots=True)
class _Round:
    index: int
    own_mark: int
    marks: dict[str, tuple[int, int]]
    sent: Mapping[str, int]  # number of the last append to each peer before the round
    supporters: set[str] = field(default_factory=set)


class StalenessRounds:
    """The leader's side of bounded staleness, for one term.

    `confirmed` has the mark to return to each follower. `is_majority` tells whether these nodes,
    together with this one, are enough to confirm a leader."""

    def __init__(self, is_majority: Callable[[Collection[str]], bool]) -> None:
        self._is_majority = is_majority
        self._marks: dict[str, tuple[int, int]] = {}  # by peer: its run, and its latest mark
        self._round: _Round | None = None
        self.confirmed: dict[str, ConfirmedMark] = {}

    def begin(self, index: int, own: StalenessBound, sent: Mapping[str, int]) -> None:
        """Begin a round, unless one is in progress.

        `index` is the present commit index, which covers an entry of this term. `sent` has the
        number of the last append to each peer."""
        if self._round is None:
            self._round = _Round(index, own.mark(), self._marks, sent)
            self._marks = {}
        self._finish(own)  # the only member gets no answers, even to a round from before a removal

    def answered(self, peer_id: str, message: Message, own: StalenessBound) -> None:
        """Take a follower's answer to an append."""
        self._marks[peer_id] = (message["boot"], message.get("mark", 0))
        current = self._round
        if current is not None and message["append"] > current.sent.get(peer_id, 0):
            current.supporters.add(peer_id)
            self._finish(own)

    def _finish(self, own: StalenessBound) -> None:
        """End the round if a majority has confirmed it."""
        current = self._round
        if current is None or not self._is_majority(current.supporters):
            return
        self._round = None
        for peer_id, (run, mark) in current.marks.items():
            self.confirmed[peer_id] = (run, mark, current.index)
        own.covered(current.own_mark, current.index)
