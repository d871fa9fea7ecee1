"""A measure of how busy the machine is: too busy, and times say nothing about the cluster.

A thread that only sleeps should wake up when it asked to. The time by which it wakes up late is
time that no process on this machine could count on, nodes included. The kernel prefers threads that
mostly sleep, so this also counts the threads that want a core: with many for each core, all work
takes that much longer.

If a bound on time was broken meanwhile, the verdict on it is "unknown". Anything that is wrong at
any speed is not excused.
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Self

from coord.common.machine import schedulable_cpus

EVERY_S = 0.05
TOO_LATE_MS = 1_000  # for a single waking; elections take as long
TOO_LATE_SHARE = 0.25  # of the whole time
TOO_CROWDED = 3.0  # threads that want a core, for each core, on average
LOAD = Path("/proc/loadavg")


@dataclass(frozen=True, slots=True)
class Lateness:
    """The lateness over a period.

    `longest_ms` is the latest waking, and `share` the share of the time that was lost. `crowd` is
    the average number of threads that wanted a core, for each core.
    """

    longest_ms: int = 0
    share: float = 0.0
    crowd: float = 0.0

    @property
    def complaint(self) -> str:
        """The reason why measured times mean nothing, or an empty text if they do mean
        something."""
        late = self.longest_ms >= TOO_LATE_MS or self.share >= TOO_LATE_SHARE
        if not late and self.crowd < TOO_CROWDED:
            return ""
        return (
            f"the machine was too busy to judge time limits ({self.crowd:.1f} runnable threads "
            f"per core; timers were late by up to {self.longest_ms} ms, and for {self.share:.0%} "
            "of the run): repeat the run on an idle machine"
        )


def who_wants_a_core() -> float:
    """Return the number of threads that want a core, for each core, without the caller. Without
    /proc, the load average stands in for it. Both cover the whole machine, so a container's CPU
    quota does not apply to them."""
    try:
        running, _, _ = LOAD.read_text(encoding="ascii").split()[3].partition("/")
    except FileNotFoundError:
        return os.getloadavg()[0] / schedulable_cpus()
    return (int(running) - 1) / schedulable_cpus()


class Sleeper:
    """A thread that measures lateness while the context is open. `so_far` can be read at any
    time."""

    def __init__(
        self,
        clock: Callable[[], float] = time.monotonic,
        rest: Callable[[float], bool] | None = None,
        crowd: Callable[[], float] = who_wants_a_core,
    ) -> None:
        self._stopping = threading.Event()
        self._clock, self._rest, self._crowd = clock, rest or self._stopping.wait, crowd
        self._crowds, self._wakings = 0.0, 0
        self._watched_s = self._late_s = self._longest_s = 0.0
        self._thread = threading.Thread(target=self.watch, name="sleeper", daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._stopping.set()
        self._thread.join()

    def watch(self) -> None:
        """Sleep repeatedly until `rest` returns True."""
        before = self._clock()
        while not self._rest(EVERY_S):
            now = self._clock()
            late_s = max(0.0, now - before - EVERY_S)
            self._watched_s += now - before
            self._late_s += late_s
            self._longest_s = max(self._longest_s, late_s)
            self._crowds += self._crowd()
            self._wakings += 1
            before = now

    @property
    def so_far(self) -> Lateness:
        share = self._late_s / self._watched_s if self._watched_s else 0.0
        crowd = self._crowds / self._wakings if self._wakings else 0.0
        return Lateness(round(self._longest_s * 1_000), round(share, 4), round(crowd, 2))
