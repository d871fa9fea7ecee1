"""The account of the processor time of one process, by stage."""

from __future__ import annotations

import functools
import threading
import time
from collections import Counter
from typing import Any, Final, TypedDict

REST_OF_LOOP: Final = "rest of the event loop: gRPC, coroutines, timers"
OTHER_THREADS: Final = "other threads: gRPC, waking up"


class Figures(TypedDict):
    """By stage. `waited_ns` is the time in it without a processor: its thread waited for the
    interpreter lock, a core or the disk."""

    cpu_ns: dict[str, int]
    waited_ns: dict[str, int]
    calls: dict[str, int]


class _Inner(threading.local):
    """The times that stages have counted on a thread."""

    cpu_ns = 0
    wall_ns = 0


class Account:
    """The times since the last `take`. A stage within another one counts for itself only."""

    def __init__(self) -> None:
        self._inner = _Inner()
        self._begin()

    def _begin(self) -> None:
        self._cpu_ns: Counter[str] = Counter()
        self._waited_ns: Counter[str] = Counter()
        self._calls: Counter[str] = Counter()
        self._since = (time.process_time_ns(), time.thread_time_ns() - self._inner.cpu_ns)

    def count(self, stage: str, owner: Any, name: str) -> None:
        """Count the time in a function of a class or module, which must not be a coroutine."""
        original, inner = getattr(owner, name), self._inner

        @functools.wraps(original)
        def counting(*arguments: Any, **named: Any) -> Any:
            wall, cpu = time.monotonic_ns() - inner.wall_ns, time.thread_time_ns() - inner.cpu_ns
            try:
                return original(*arguments, **named)
            finally:
                cpu = time.thread_time_ns() - inner.cpu_ns - cpu
                wall = time.monotonic_ns() - inner.wall_ns - wall
                inner.cpu_ns += cpu
                inner.wall_ns += wall
                self._cpu_ns[stage] += cpu
                self._waited_ns[stage] += wall - cpu
                self._calls[stage] += 1

        setattr(owner, name, counting)

    def take(self) -> Figures:
        """Return figures that add up to the time of the process. Only for the loop's thread."""
        figures = Figures(
            cpu_ns=dict(self._cpu_ns), waited_ns=dict(self._waited_ns), calls=dict(self._calls)
        )
        before, cpu_ns = self._since, figures["cpu_ns"]
        self._begin()
        cpu_ns[REST_OF_LOOP] = self._since[1] - before[1]
        cpu_ns[OTHER_THREADS] = self._since[0] - before[0] - sum(cpu_ns.values())
        return figures
