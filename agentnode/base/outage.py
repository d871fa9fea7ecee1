"""Outages of other services: the errors that stand for one, the backoff, and the log lines.

An integration marks the error of a request that provably did nothing, such as a refused connection
or an HTTP 503. The error keeps its class, so the application's `except` clauses still match it."""

from __future__ import annotations

import random
import time
from collections.abc import Callable
from typing import Any, Final

from coord.common.durations import backoff

FIRST_REMINDER_S: Final = 10.0
LONGEST_S: Final = 600.0

PATIENCE_MS: Final = 600_000
"""How long a run retries a request during an outage."""

_PAUSE_MS: Final = (1_000, 30_000)  # the first and the longest
_JITTER: Final = 0.2
_MARK: Final = "_coord_outage_delay_ms"
_MAX_DEPTH: Final = 16  # causes may form a cycle


def mark_outage(error: BaseException, retry_after_ms: int | None = None) -> None:
    """Declare that a request did nothing, because its service is unavailable."""
    vars(error)[_MARK] = retry_after_ms or 0


def outage_delay_ms(error: BaseException | None, depth: int = 0) -> int | None:
    """Return the delay that the service asks for, or 0, if an error or its cause is marked. A group
    counts if all its members do. Return None for any other error."""
    if error is None or depth > _MAX_DEPTH:
        return None
    if type(delay_ms := vars(error).get(_MARK)) is int:
        return delay_ms
    if isinstance(error, BaseExceptionGroup):
        delays = [outage_delay_ms(one, depth + 1) for one in error.exceptions]
        return None if None in delays else max(one or 0 for one in delays)
    return outage_delay_ms(error.__cause__, depth + 1)


def outage_pause_ms(elapsed_ms: float, delay_ms: int) -> float | None:
    """Return the pause before the next try, or None to give up. The pause equals the outage's
    duration so far, so it doubles."""
    if (left_ms := PATIENCE_MS - elapsed_ms) <= 0:
        return None
    first_ms, longest_ms = _PAUSE_MS
    pause_ms = max(first_ms, min(elapsed_ms, longest_ms), min(delay_ms, left_ms))
    return pause_ms + random.random() * _JITTER * min(pause_ms, longest_ms)


class Outage:
    """Logs something that fails repeatedly: the event `began` once, `goes_on` at growing intervals,
    and `over` when it works again."""

    def __init__(
        self,
        log: Any,
        began: str,
        goes_on: str,
        over: str,
        *,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._log = log
        self._began, self._goes_on, self._over = began, goes_on, over
        self._clock = clock
        self._since_s: float | None = None
        self._reminder_s = 0.0
        self._interval_s = 0.0
        self._failures = 0

    def failed(self, error: object, **facts: object) -> None:
        """Take note of a failure."""
        now_s = self._clock()
        self._failures += 1
        if self._since_s is None:
            self._since_s, self._interval_s = now_s, FIRST_REMINDER_S
            self._log.warning(self._began, error=str(error), **facts)
        elif now_s >= self._reminder_s:
            self._interval_s = backoff(self._interval_s, LONGEST_S)
            seconds = round(now_s - self._since_s)
            facts = {"for_s": seconds, "failures": self._failures, **facts}
            self._log.warning(self._goes_on, error=str(error), **facts)
        else:
            return
        self._reminder_s = now_s + self._interval_s

    def worked(self) -> None:
        """Take note of a success."""
        if self._since_s is None:
            return
        seconds = round(self._clock() - self._since_s, 1)
        self._log.info(self._over, after_s=seconds, failures=self._failures)
        self._since_s, self._failures = None, 0
