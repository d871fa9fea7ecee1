"""The cumulative histogram of a queue's waiting times."""

from __future__ import annotations

from bisect import bisect_right

from coord.core.tasks.queues.indexes import WAIT_BOUNDS_MS, StartTimes


def test_a_wait_is_counted_below_its_bound() -> None:
    edges = [bound + step for bound in WAIT_BOUNDS_MS for step in (-1, 0)]
    for waited_ms in (0, *edges, 1 << 40):
        starts = StartTimes()
        starts.note(0, waited_ms)
        assert starts.totals.index(1) == bisect_right(WAIT_BOUNDS_MS, waited_ms)
        assert (len(starts.totals), starts.waited_ms) == (len(WAIT_BOUNDS_MS) + 1, waited_ms)
