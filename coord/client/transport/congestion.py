"""The detection of congestion from the time that a client's journal writes take."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from coord.common import clock

SLOW_S: Final = 1.0
# A smaller write that is slow indicates a slow disk or network, where fewer tasks would not help.
MANY_STEPS: Final = 100
_SLOW_IN_A_ROW: Final = 2  # a failover delays only one write


class StepWrites:
    """The journal writes of one client, of which one is in flight at a time. `listeners` are called
    after each write that shows congestion."""

    def __init__(self) -> None:
        self.listeners: list[Callable[[], None]] = []
        self._slow = 0  # consecutive writes
        self._is_writing = False

    @property
    def is_congested(self) -> bool:
        """True from a slow write until a prompt one, or until nothing is left to write."""
        return self._slow > 0 and self._is_writing

    @contextmanager
    def timed(self, steps: int) -> Iterator[None]:
        """Time the write that the block makes, whether or not it succeeds."""
        began_s, self._is_writing = clock.now_s() - clock.paused_s, True
        try:
            yield
        finally:
            self._is_writing = False
            is_slow = steps >= MANY_STEPS and clock.now_s() - clock.paused_s - began_s >= SLOW_S
            self._slow = self._slow + 1 if is_slow else 0
            if self._slow >= _SLOW_IN_A_ROW:
                for listener in self.listeners:
                    listener()
