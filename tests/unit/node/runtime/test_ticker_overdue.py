"""The ticker with deadlines that have passed, and with timers that fire early."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.ticker import Ticker


def test_looking_again_while_something_is_overdue() -> None:
    """uvloop returns another kind of handle for a time that has come."""
    uvloop = pytest.importorskip("uvloop")
    proposed: list[int] = []

    async def overdue() -> None:
        clock = ClusterClock()
        clock.start()
        ticker = Ticker(
            clock, lambda until_ms: 0, lambda: proposed.append(1), asyncio.get_running_loop()
        )
        ticker.lead()
        ticker.look()
        async with asyncio.timeout(5):
            while len(proposed) < 2:
                await asyncio.sleep(0.001)
                ticker.look()
        ticker.rest()

    with asyncio.Runner(loop_factory=uvloop.Loop) as runner:
        runner.run(overdue())


def test_a_timer_that_fires_early_does_not_delay_the_tick() -> None:
    now_ms, calls, proposed = 0, list[tuple[float, Any]](), list[int]()
    clock: Any = SimpleNamespace(stamp_ms=lambda: now_ms, running=True)
    timers: Any = SimpleNamespace(time=lambda: now_ms / 1000, call_at=lambda *a: calls.append(a))
    Ticker(clock, lambda until_ms: 10, lambda: proposed.append(now_ms), timers).lead()
    now_ms = 9
    calls[-1][1]()
    now_ms = round(calls[-1][0] * 1000)
    calls[-1][1]()
    assert proposed == [10]
