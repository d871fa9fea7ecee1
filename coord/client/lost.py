"""The event that tells the holder of a lock that it is gone, or may be. The event looks at the
clock itself, because no timer can set it while the process is suspended or the event loop is
blocked.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable
from typing import Literal

from coord.common import clock


class LostEvent(asyncio.Event):
    """The `lost` event of a lock, which is certainly held until `until_s` on the monotonic clock.
    `is_set` is thread-safe, and stays true once it has returned true: `told` records that it
    answered from the clock, and code that would extend the time must then set the event instead.

    `is_watched` records that the holder's code has called `is_set` or `wait`. The client and the
    worker therefore call `has_ended` and `ended`."""

    def __init__(
        self,
        until_s: Callable[[], float] = lambda: math.inf,
        loop: asyncio.AbstractEventLoop | None = None,
    ) -> None:
        super().__init__()
        self._home = loop
        self.told = False
        self.is_watched = False
        self._until_s = until_s

    @property
    def until_s(self) -> float:
        """The time up to which the lock is certainly held, as far as is known now."""
        return self._until_s()

    def is_set(self) -> bool:
        self.is_watched = True
        return self.has_ended()

    async def wait(self) -> Literal[True]:
        self.is_watched = True
        return await self.ended()

    def has_ended(self) -> bool:
        if self.told or super().is_set():
            return True
        if clock.now_s() >= self._until_s():
            self.told = True
        return self.told

    async def ended(self) -> Literal[True]:
        if self.has_ended():
            self.set()
            return True
        return await super().wait()

    def set(self) -> None:
        self.told = True
        super().set()

    def set_soon(self) -> None:
        """Set the event on the loop of its client. Any thread can call this."""
        if self._home is None:
            self.set()
            return
        with contextlib.suppress(RuntimeError):  # the loop is closed, and so is the client
            self._home.call_soon_threadsafe(self.set)
