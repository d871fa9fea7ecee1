"""Lets the worker's other tasks run during a long replay, which by itself never has to wait."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sized
from typing import Any, Final

from agentnode.replay.execution import timeouts
from agentnode.replay.execution.branches import Branch

_SLICE_S: Final = 0.01  # of CPU time
_FREE_CALLS: Final = 4  # a short replay never pauses
_LONG_JOURNAL: Final = 200


async def pause_loading(entries: Sized) -> None:
    """Yield to the event loop between two passes over a long journal."""
    if len(entries) >= _LONG_JOURNAL:
        await asyncio.sleep(0)


class Pacer:
    """Measures the time since a replay last paused."""

    _calls, _since_s, _look_at_s = 0, 0.0, 0.0

    def is_due(self) -> bool:
        """Count a replayed call, and return whether to pause before it."""
        self._calls += 1
        if self._calls < _FREE_CALLS:
            return False
        if self._calls == _FREE_CALLS:
            self._start_slice()
        # Reading the CPU clock is a system call, and it never runs ahead of the other clock.
        if (now_s := time.perf_counter()) < self._look_at_s:
            return False
        left_s = self._since_s + _SLICE_S - time.thread_time()
        self._look_at_s = now_s + left_s
        return left_s <= 0

    async def pause(self, branch: Branch) -> None:
        """Yield to the event loop. The branch's timeouts stand still meanwhile, because they did
        not fire here when the run was recorded."""
        with timeouts.paused(branch) as stop_timeouts:
            await _Pause(stop_timeouts)
        self._start_slice()

    def _start_slice(self) -> None:
        self._since_s, self._look_at_s = time.thread_time(), time.perf_counter() + _SLICE_S


class _Pause(asyncio.Future[None]):
    """A task's timeouts can only be found once it is suspended. It then calls `add_done_callback`,
    before any timer can fire. `call_soon` would be too late, because uvloop runs timers first."""

    def __init__(self, on_suspended: Callable[[], None]) -> None:
        super().__init__()
        self._on_suspended = on_suspended

    def add_done_callback(self, *args: Any, **options: Any) -> None:
        super().add_done_callback(*args, **options)
        self.set_result(None)
        self._on_suspended()
