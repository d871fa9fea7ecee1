"""Work on many items in slices, between which the event loop serves others.

If ten thousand tasks are woken in one turn of the loop, they all run before anything else. No
heartbeat is sent meanwhile, and a leader is deposed. So only a few are woken at a time.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final, Generic, TypeVar

T = TypeVar("T")

SLICE: Final = 32  # a woken task takes some 50 us


class SlicedCalls(Generic[T]):
    """A queue that calls `act` with each added item, in order and at most `a_turn` times in one
    turn of the loop. The first calls are made at once. For `call_soon`, see
    `coord.node.runtime.scheduler.Timers`."""

    def __init__(
        self,
        call_soon: Callable[[Callable[[], object]], object],
        act: Callable[[T], None],
        a_turn: int = SLICE,
    ) -> None:
        self._call_soon = call_soon
        self._act = act
        self._a_turn = a_turn
        self._waiting: deque[T] = deque()
        self._left = a_turn  # calls left in this turn
        self._scheduled = False

    def __len__(self) -> int:
        """Return the number of items that wait for their turn."""
        return len(self._waiting)

    def add(self, thing: T) -> None:
        """Call `act` with this item, in this turn of the loop or a later one."""
        if not self._scheduled:
            self._scheduled = True
            self._call_soon(self._next_turn)
        if self._left and not self._waiting:
            self._left -= 1
            self._act(thing)
        else:
            self._waiting.append(thing)

    def _next_turn(self) -> None:
        self._left = self._a_turn
        while self._waiting and self._left:
            self._left -= 1
            self._act(self._waiting.popleft())
        # Schedule one more turn than there is work, so that items added meanwhile count towards
        # this turn.
        self._scheduled = self._left < self._a_turn
        if self._scheduled:
            self._call_soon(self._next_turn)
