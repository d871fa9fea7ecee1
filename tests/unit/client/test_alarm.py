"""Many deadlines on one timer."""

from __future__ import annotations

import asyncio
from unittest.mock import patch

from coord.client.transport.alarm import Deadlines
from tests.support.waiting import eventually


async def test_each_deadline_is_met_whatever_came_before_it() -> None:
    expired: list[str] = []
    deadlines = Deadlines(expired.append)
    for key, timeout_s in {"far": 1_000, "answered": 0.01, "first": 0.03, "second": 0.06}.items():
        deadlines.add(key, timeout_s)
    deadlines.discard("answered")
    await eventually(lambda: len(expired) >= 2)
    assert expired == ["first", "second"]
    deadlines.clear()


async def test_calls_that_are_answered_in_time_need_no_timers_of_their_own() -> None:
    loop, deadlines = asyncio.get_running_loop(), Deadlines[int](print)
    with patch.object(loop, "call_later", wraps=loop.call_later) as timers:
        for number in range(100):
            deadlines.add(number, 10)
            deadlines.discard(number)
    assert timers.call_count == 1
    deadlines.clear()
