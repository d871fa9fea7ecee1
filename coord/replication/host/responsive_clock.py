"""A clock that only counts the time in which this process could act.

A node whose event loop was held up (by a busy machine or a stopped process) did not lose contact
with its leader: it just did not look. This clock counts a long gap between two ticks as one short
step. The messages that arrived meanwhile are then processed before anything times out, so load
alone causes no election.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable


def seconds_passed() -> float:
    """Return the seconds of a clock that never goes back and leaves nothing out.

    It goes on while the process is stopped and, if the system has such a clock, while the machine
    sleeps."""
    name = "CLOCK_MONOTONIC_RAW" if sys.platform == "darwin" else "CLOCK_BOOTTIME"
    number = getattr(time, name, None)
    return time.monotonic() if number is None else time.clock_gettime(number)


class ResponsiveClock:
    """A clock in seconds. Each tick calls `step`, which advances it by at most `max_step_s`."""

    def __init__(self, real: Callable[[], float], max_step_s: float) -> None:
        self._real = real
        self._max_step_s = max_step_s
        self._base = 0.0  # time on this clock at the last step
        self._stepped_at = real()

    def now(self) -> float:
        """Return the time, which is at most `max_step_s` after the last step."""
        passed = self._real() - self._stepped_at
        if passed <= 0.0:
            return self._base
        return self._base + (passed if passed < self._max_step_s else self._max_step_s)

    def step(self) -> float:
        """Advance the clock at a tick. Return the real seconds that were not counted."""
        real = self._real()
        passed = real - self._stepped_at
        counted = min(self._max_step_s, max(0.0, passed))
        self._base += counted
        self._stepped_at = real
        return passed - counted
