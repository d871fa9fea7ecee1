"""The timeouts that the caller has put around a search. They count real time, because one slow step
would use them up in virtual time."""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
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
    if type(owner) is asyncio.Timeout:
        return vars(owner)["_task"] is task
    # In Python 3.11, the timer of `wait_for` and the end of its task call the same function.
    return any(
        isinstance(done, partial) and (done.func, done.args) == (timer._callback, timer._args)
        for done, _ in task._callbacks or ()
    )
