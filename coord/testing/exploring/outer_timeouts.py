"""The timeouts that the caller has put around a search. They count real time, because one slow step
would use them up in virtual time."""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any


@contextmanager
def hidden() -> Iterator[None]:
    """Take the timers that would cancel the current task out of the event loop during the block."""
    loop: Any = asyncio.get_running_loop()
    task = asyncio.current_task()
    timers = [one for one in loop._scheduled if _cancels(one, task)]
    loop._scheduled[:] = [one for one in loop._scheduled if not _cancels(one, task)]
    heapq.heapify(loop._scheduled)
    try:
        yield
    finally:
        for timer in timers:
            heapq.heappush(loop._scheduled, timer)


def _cancels(timer: Any, task: Any) -> bool:
    owner: Any = getattr(timer._callback, "__self__", None)
    return type(owner) is asyncio.Timeout and vars(owner)["_task"] is task
