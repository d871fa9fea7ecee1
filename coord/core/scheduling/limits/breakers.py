"""Circuit breakers: after too many failures nothing is let through for a while, and then one task
tries whether things are better.

    closed -- too many failures --> open -- its time is over --> half open
      ^                              ^                              |
      +------ the probe succeeds     +------ the probe fails -------+

Calls are counted in ten buckets that together cover the window, in whole numbers."""

from __future__ import annotations

from dataclasses import field
from enum import IntEnum
from typing import Final

from coord.common.records import dataclass
from coord.core.base.table import GivenRow, Row
from coord.core.scheduling.needs import UNBOUNDED

BUCKETS: Final = 10


class Result(IntEnum):
    """What the end of an attempt says of the thing that its limits protect."""

    NONE = 0  # nothing: it was cancelled, or failed for a reason of its own
    SUCCESS = 1
    FAILURE = 2
    LOST = 3  # its worker vanished: nothing, unless it was the probe
    RETURNED = 4  # nothing, and it has cost nothing: its worker gave it back


@dataclass(slots=True)
class Breaker:
    """It opens for `open_ms` when `failures_permille` of at least `min_calls` in the last
    `window_ms` have failed. `probe`: the task that tries it out when it is half open."""

    failures_permille: int
    min_calls: int
    open_ms: int
    window_ms: int
    opens_at_ms: int = 0  # open until then; 0: closed
    probe: int = 0
    bucket: int = 0  # number of the present bucket, since the beginning of cluster time
    calls: list[int] = field(default_factory=lambda: [0] * BUCKETS)
    failures: list[int] = field(default_factory=lambda: [0] * BUCKETS)


def breaker_row(breaker: Breaker) -> Row:
    """The breaker as a part of a row."""
    return (
        breaker.failures_permille,
        breaker.min_calls,
        breaker.open_ms,
        breaker.window_ms,
        breaker.opens_at_ms,
        breaker.probe,
        breaker.bucket,
        tuple(breaker.calls),
        tuple(breaker.failures),
    )


def breaker_in(row: GivenRow) -> Breaker:
    """The breaker in a part of a row."""
    *numbers, calls, failures = row
    breaker = Breaker(*numbers)
    breaker.calls, breaker.failures = list(calls), list(failures)
    return breaker


def numbers_of(breaker: Breaker) -> tuple[int, int, int, int]:
    """What a breaker is defined by."""
    share = breaker.failures_permille
    return (share, breaker.min_calls, breaker.open_ms, breaker.window_ms)


def room(breaker: Breaker, now_ms: int) -> int:
    """Return how many tasks may begin now."""
    if not breaker.opens_at_ms:
        return UNBOUNDED
    return 1 if breaker.opens_at_ms <= now_ms and not breaker.probe else 0


def is_quiet_at_ms(breaker: Breaker) -> int:
    """The time from which the breaker is as new if nothing happens: it has counted nothing in its
    window, or could have been tried for as long, and nobody did."""
    if breaker.opens_at_ms:
        return breaker.opens_at_ms + breaker.window_ms
    if not any(breaker.calls):
        return 0
    return -(-(breaker.bucket + BUCKETS) * breaker.window_ms // BUCKETS)


def take(breaker: Breaker, serial: int) -> None:
    """Note that a task begins: if the breaker is not closed, it is the probe. Of a gang, that is
    the first one."""
    if breaker.opens_at_ms and not breaker.probe:
        breaker.probe = serial


def settle(breaker: Breaker, now_ms: int, serial: int, result: Result) -> None:
    """Note how a task has ended."""
    if breaker.opens_at_ms:
        if serial == breaker.probe:
            _settle_probe(breaker, now_ms, result)
        return  # it began before the breaker opened
    if result is not Result.SUCCESS and result is not Result.FAILURE:
        return
    _move(breaker, now_ms)
    place = breaker.bucket % BUCKETS
    breaker.calls[place] += 1
    breaker.failures[place] += result is Result.FAILURE
    calls, failures = sum(breaker.calls), sum(breaker.failures)
    if calls >= breaker.min_calls and failures * 1_000 >= breaker.failures_permille * calls:
        breaker.opens_at_ms = now_ms + breaker.open_ms


def _settle_probe(breaker: Breaker, now_ms: int, result: Result) -> None:
    """A probe that says nothing makes way for another one."""
    breaker.probe = 0
    if result is Result.SUCCESS:
        breaker.opens_at_ms = 0
        breaker.calls = [0] * BUCKETS
        breaker.failures = [0] * BUCKETS
    elif result is Result.FAILURE or result is Result.LOST:
        breaker.opens_at_ms = now_ms + breaker.open_ms


def _move(breaker: Breaker, now_ms: int) -> None:
    """Empty the buckets that have left the window."""
    bucket = now_ms * BUCKETS // breaker.window_ms
    for number in range(max(breaker.bucket + 1, bucket - BUCKETS + 1), bucket + 1):
        breaker.calls[number % BUCKETS] = 0
        breaker.failures[number % BUCKETS] = 0
    breaker.bucket = max(breaker.bucket, bucket)
