"""The detection of congestion from the time that a client's journal writes take."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from coord.common import clock
from coord.pb.journal_pb2 import WriteJournalRequest

SLOW_S: Final = 1.0
# A smaller write that is slow indicates a slow disk or network, where fewer tasks would not help.
MANY_STEPS: Final = 100
_MANY_BYTES: Final = 1536 * 1024  # large outcomes fill a batch with fewer steps
_SLOW_IN_A_ROW: Final = 2  # a failover delays only one write


class StepWrites:
    """The journal writes of one client, of which one is in flight at a time. `listeners` are called
    after each write that shows congestion."""

    def __init__(self) -> None:
        self.listeners: list[Callable[[], None]] = []
        self._slow = 0  # consecutive writes
        self._began_s: float | None = None  # the write in flight

    @property
    def is_congested(self) -> bool:
        """True while a write is in flight that is overdue, or that follows a large, slow one."""
        began_s = self._began_s
        return began_s is not None and (self._slow > 0 or _now_s() - began_s >= SLOW_S)

    @contextmanager
    def timed(self, request: WriteJournalRequest) -> Iterator[None]:
        """Time the write that the block makes, whether or not it succeeds."""
        began_s = self._began_s = _now_s()
        try:
            yield
        finally:
            self._began_s = None
            is_slow = _now_s() - began_s >= SLOW_S and _is_large(request)
            self._slow = self._slow + 1 if is_slow else 0
            if self._slow >= _SLOW_IN_A_ROW:
                for listener in self.listeners:
                    listener()


def _now_s() -> float:
    return clock.now_s() - clock.paused_s


def _is_large(request: WriteJournalRequest) -> bool:
    return len(request.items) >= MANY_STEPS or request.ByteSize() >= _MANY_BYTES
