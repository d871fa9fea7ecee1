"""One timer for the deadlines of many callers, nearly all of which are answered long before."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import Generic, TypeVar

from coord.common import clock

Key = TypeVar("Key")

# Each look takes time for every caller, so deadlines that are this close are met together.
_MIN_GAP_S = 0.01


class Alarm:
    """An alarm on the clock of `coord.common.clock`. `look(now_s)` ends what is due, and returns
    the next deadline, or infinity."""

    def __init__(self, look: Callable[[float], float]) -> None:
        self._look = look
        self._due_s = math.inf
        self._timer: asyncio.TimerHandle | None = None

    def ring_by(self, at_s: float) -> None:
        """Look at this time at the latest."""
        if at_s < self._due_s:
            self.cancel()
            self._due_s = at_s
            self._timer = asyncio.get_running_loop().call_later(at_s - clock.now_s(), self._ring)

    def cancel(self) -> None:
        """Forget all deadlines."""
        self._due_s = math.inf
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _ring(self) -> None:
        now_s = max(clock.now_s(), self._due_s)  # timers may be a little early
        self.cancel()
        self.ring_by(max(self._look(now_s), now_s + _MIN_GAP_S))


class Deadlines(Generic[Key]):
    """Deadlines by key. `expired` is called with each key that was not discarded in time."""

    def __init__(self, expired: Callable[[Key], object]) -> None:
        self._expired = expired
        self._at_s: dict[Key, float] = {}
        self._alarm = Alarm(self._look)

    def add(self, key: Key, timeout_s: float) -> None:
        self._at_s[key] = at_s = clock.now_s() + timeout_s
        self._alarm.ring_by(at_s)

    def discard(self, key: Key) -> None:
        self._at_s.pop(key, None)

    def clear(self) -> None:
        self._at_s.clear()
        self._alarm.cancel()

    def _look(self, now_s: float) -> float:
        for key in [key for key, at_s in self._at_s.items() if at_s <= now_s]:
            del self._at_s[key]
            self._expired(key)
        return min(self._at_s.values(), default=math.inf)
