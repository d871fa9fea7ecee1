"""How long the syncs of a node's log take, in a form that can be compared between nodes.

Syncs are averaged over intervals, and intervals without a sync are skipped. A node compares its
fastest recent interval with a peer's slowest one. So neither one long sync nor a slowdown that
reaches all nodes at about the same time makes a difference."""

from __future__ import annotations

from collections import deque
from typing import Final

from coord.common.records import NamedTuple

INTERVALS: Final = 3
SLOW_FACTOR: Final = 4
MIN_SLOW_S: Final = 0.05  # a busy CPU alone can make syncs seem half as long
_KEPT_S: Final = 300.0  # so that an idle node's alarm ends
_COPY_DELAY_S: Final = 0.5  # by which a snapshot or backup may delay each sync
_CPU_WAITS: Final = 2  # the log's thread needs the GIL again after its write and after its sync


class _Interval(NamedTuple):
    ended_at: float
    mean_s: float
    disk_s: float  # the part of `mean_s` that the node's own work cannot explain


class SyncTimes:
    """The recent syncs of one node. Both results are 0 until there are enough of them."""

    def __init__(self) -> None:
        self._intervals: deque[_Interval] = deque(maxlen=INTERVALS)
        self._count, self._total_s, self._excused_s = 0, 0.0, 0.0
        self.at_least_s = self.at_most_s = 0.0

    def observe(self, took_s: float, lag_s: float, *, is_copying: bool) -> None:
        """Count a sync. `lag_s` is how long its result waited for the event loop, and `is_copying`
        means that a snapshot or backup competed with it."""
        self._count += 1
        self._total_s += took_s
        self._excused_s += _CPU_WAITS * lag_s + (_COPY_DELAY_S if is_copying else 0)

    def end_interval(self, now: float) -> None:
        """Update the results with the syncs since the last call."""
        recent, count = self._intervals, self._count
        if count:
            disk_s = max(0.0, self._total_s - self._excused_s)
            recent.append(_Interval(now, self._total_s / count, disk_s / count))
            self._count, self._total_s, self._excused_s = 0, 0.0, 0.0
        is_known = len(recent) == INTERVALS and now < recent[0].ended_at + _KEPT_S
        self.at_least_s = min(one.disk_s for one in recent) if is_known else 0.0
        self.at_most_s = max(one.mean_s for one in recent) if is_known else 0.0

    def is_slower_than(self, peer_s: float) -> bool:
        """Return whether this disk is clearly slower than one whose `at_most_s` is given."""
        return peer_s > 0 and self.at_least_s >= max(MIN_SLOW_S, SLOW_FACTOR * peer_s)
