"""A thread for disk work whose progress the event loop can observe.

A long job does not prove that the disk has stalled: it may be computing, or waiting for the GIL.
Both use CPU time, whereas a thread that hangs in a system call uses none."""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final, ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")

_CPU_STEP_NS: Final = 1_000_000


class DiskThread(ThreadPoolExecutor):
    """An executor with one thread. `finished` counts its jobs."""

    def __init__(self, name: str) -> None:
        super().__init__(1, name, self._find_clock)
        self.finished = 0
        self._running = False
        self._clock: int | None = None

    def submit(self, job: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        """See `Executor.submit`."""

        def run() -> T:
            self._running = True
            try:
                return job(*args, **kwargs)
            finally:
                self._running = False
                self.finished += 1

        return super().submit(run)

    @property
    def progress(self) -> int | None:
        """A number that grows unless the running job hangs. None if no job is running, or if the
        system does not report the CPU time of other threads."""
        if not self._running or self._clock is None:
            return None
        try:
            return self.finished + time.clock_gettime_ns(self._clock) // _CPU_STEP_NS
        except OSError:  # the thread has just exited
            return None

    def _find_clock(self) -> None:
        if sys.platform == "linux":
            self._clock = time.pthread_getcpuclockid(threading.get_ident())
