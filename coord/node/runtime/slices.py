"""Work of coroutines in slices, between which the event loop serves others."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Any

from coord.node.runtime.sliced_calls import SLICE


async def cancel_all(tasks: Iterable[asyncio.Task[Any]]) -> None:
    """Cancel tasks, a few in each turn of the loop, and wait until all have ended."""
    pending = [task for task in tasks if not task.done()]
    for start in range(0, len(pending), SLICE):
        for task in pending[start : start + SLICE]:
            task.cancel()
        await asyncio.sleep(0)
    if pending:
        await asyncio.wait(pending)


class TurnBudget:
    """A bound on how much is done in one turn of the event loop, by all coroutines that share it.

    A coroutine awaits `room` before each piece of its work, and reports it with `spend`. So a turn
    is exceeded by one piece at most."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._spent = 0
        self._has_room = asyncio.Event()
        self._has_room.set()

    @property
    def is_spent(self) -> bool:
        """True if `room` would wait."""
        return self._spent >= self._most

    async def room(self) -> None:
        """Return in a turn in which there is room for more work, mostly at once."""
        while not self._has_room.is_set():
            await self._has_room.wait()

    def spend(self, work: int) -> None:
        """Count work that was done in this turn."""
        if not work:
            return
        if not self._spent:
            asyncio.get_running_loop().call_soon(self._begin_turn)
        self._spent += work
        if self._spent >= self._most:
            self._has_room.clear()

    def _begin_turn(self) -> None:
        self._spent = 0
        self._has_room.set()
