"""Divides the work of a scrape into short slices, between which the node serves requests."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from time import perf_counter
from typing import Final, TypeVar

T = TypeVar("T")

MIN_SLICE_S: Final = 0.001
MAX_SLICE_S: Final = 0.01
# An overloaded node has long turns. Slices grow with them, so that the scrape does not time out
# when it is needed most.
_SLICE_PER_PAUSE: Final = 0.125


class Pacer:
    """The clock of one scrape."""

    def __init__(self) -> None:
        self._worked_s = 0.0
        self._slice_s = MIN_SLICE_S
        self._resumed_at = perf_counter()

    @property
    def worked_s(self) -> float:
        """The time spent so far, without the pauses."""
        return self._worked_s + perf_counter() - self._resumed_at

    async def pause(self) -> None:
        """Let the event loop run if the current slice is used up."""
        now = perf_counter()
        if now - self._resumed_at >= self._slice_s:
            await self.wait_for(asyncio.sleep(0))
            share_s = (self._resumed_at - now) * _SLICE_PER_PAUSE
            self._slice_s = min(max(MIN_SLICE_S, share_s), MAX_SLICE_S)

    async def wait_for(self, other: Awaitable[T]) -> T:
        """Await something whose duration does not count as work."""
        self._worked_s = self.worked_s
        result = await other
        self._resumed_at = perf_counter()
        return result
