"""Turns for connections that have news, so that thousands of readers leave a node time for its
other work."""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Final, Generic, TypeVar

from coord.node.runtime.scheduler import Timers

T = TypeVar("T")

TURN_S: Final = 0.02
MOST_A_TURN: Final = 50  # to write a message takes a node some 100 us


class Turns(Generic[T]):
    """A queue that calls `act` with each added item: at most once in a turn of `TURN_S`, and for at
    most `MOST_A_TURN` items. After a pause, the first turn begins at once."""

    def __init__(self, timers: Timers, act: Callable[[T], None]) -> None:
        self._timers = timers
        self._act = act
        self._waiting: dict[T, None] = {}
        self._next_s = 0.0
        self._scheduled = False

    def add(self, item: T) -> None:
        """Call `act` with this item when its turn comes."""
        self._waiting[item] = None
        if not self._scheduled:
            self._scheduled = True
            self._timers.call_at(self._next_s, self._turn)

    def remove(self, item: T) -> None:
        """Forget an item that has gone."""
        self._waiting.pop(item, None)

    def _turn(self) -> None:
        self._next_s = self._timers.time() + TURN_S
        now = list(islice(self._waiting, MOST_A_TURN))
        for item in now:
            del self._waiting[item]
        self._scheduled = False
        for item in now:
            self._act(item)
        if self._waiting and not self._scheduled:
            self._scheduled = True
            self._timers.call_at(self._next_s, self._turn)
