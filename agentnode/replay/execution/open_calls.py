"""The calls that a run has begun and not ended. They decide whether it may be suspended."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable

from agentnode.errors import StepRunningError
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.slots import Slot
from coord.common import clock


class OpenCalls:
    """The caller of `check_free`, `add` and `remove` holds the run's `lock`."""

    def __init__(self, lock: threading.Lock) -> None:
        self._lock = lock
        self._exclusive: set[tuple[Kind, str]] = set()
        self.count = 0
        self.active_s = clock.now_s()  # when a call last ended, or a wait began
        self.idle_steps: list[Slot] = []  # between two tries, they wait for a suspension
        self.held_back: asyncio.Event | None = None  # while a suspension is being requested

    def check_free(self, call: Call) -> None:
        """Raise StepRunningError if an equal call is open."""
        if (call.kind, call.identity) in self._exclusive:
            raise StepRunningError(call.identity)

    def add(self, call: Call, is_exclusive: bool) -> None:
        if is_exclusive:
            self._exclusive.add((call.kind, call.identity))
        self.count += 1

    def remove(self, call: Call) -> None:
        self.count -= 1
        self._exclusive.discard((call.kind, call.identity))
        self.active_s = clock.now_s()

    def hold(self, pending: int) -> bool:
        """Keep new calls from starting. Return False if more than `pending` are open."""
        with self._lock:
            if self.count > pending:
                return False
            self.held_back = asyncio.Event()
            return True

    def hold_unless_busy(self, idle: int | None, is_busy: Callable[[], bool]) -> bool:
        """Do the same, unless an effect is running, or more calls than the `idle` ones."""
        with self._lock:
            has_effect = any(kind is Kind.EFFECT for kind, _ in self._exclusive)
            if (
                (idle is not None and self.count > idle)
                or is_busy()
                or self.held_back
                or has_effect
            ):
                return False
            self.held_back = asyncio.Event()
            return True

    def release(self) -> None:
        """Let the calls that were held back continue."""
        assert self.held_back is not None
        gate, self.held_back = self.held_back, None
        gate.set()
