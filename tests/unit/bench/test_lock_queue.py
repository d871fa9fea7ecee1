"""The work of a hand-over of `ctx.lock` does not grow with its queue. It is counted in lines."""

from __future__ import annotations

import sys

import pytest

from bench.profiling.lock_queue import RUNS, measure


@pytest.mark.slow
@pytest.mark.parametrize("runs", [30, pytest.param(RUNS, marks=pytest.mark.long)])
async def test_a_hand_over_takes_as_many_lines_behind_a_long_queue(runs) -> None:
    lines = 0

    def count(frame, event, argument):
        nonlocal lines
        lines += 1
        return count

    before = sys.gettrace()
    sys.settrace(count)
    try:
        found = await measure(runs, lambda: lines)
    finally:
        sys.settrace(before)
    assert found.long_queue == pytest.approx(found.short_queue, rel=0.05)
