"""Rates: how often something may begin.

Kept by the generic cell rate algorithm (ITU-T I.371): one number, the *theoretical arrival time* of
what comes next, says how much was used. It is kept in fractions of a millisecond, so that 5,000 a
second are exact. Time is cluster time: while that stands still, nothing is let through."""

from __future__ import annotations

from typing import Final

from coord.common.records import dataclass
from coord.core.base.table import GivenRow, Row

_BURST_MS: Final = 100  # the default burst is what comes together in this time
_LATEST_MS: Final = 1 << 62  # rows hold 64 bits


@dataclass(slots=True)
class Rate:
    """So much in each period, and as much as `burst` at once. `arrival`: the theoretical arrival
    time, in milliseconds times `count`."""

    count: int
    period_ms: int
    burst: int
    arrival: int = 0


def rate_row(rate: Rate) -> Row:
    """The rate as a part of a row: the arrival time in whole milliseconds, and the rest."""
    return (rate.count, rate.period_ms, rate.burst, *divmod(rate.arrival, rate.count))


def rate_in(row: GivenRow) -> Rate:
    """The rate in a part of a row."""
    count, period_ms, burst, arrival_ms, rest = row
    return Rate(count, period_ms, burst, arrival_ms * count + rest)


def default_burst(count: int, period_ms: int) -> int:
    """The burst of a rate that names none. Log entries come some milliseconds apart, so without a
    burst a steady rate would not be reached."""
    return max(1, count * _BURST_MS // period_ms)


def room(rate: Rate, now_ms: int, cost: int) -> int:
    """Return how many tasks of this cost may begin now.

    A task that costs more than the burst may begin once nothing is owed."""
    credit = max(rate.burst, cost) * rate.period_ms - _ahead(rate, now_ms)
    return max(0, credit) // (cost * rate.period_ms)


def take(rate: Rate, now_ms: int, cost: int) -> None:
    """Note that a task of this cost begins."""
    arrival = max(rate.arrival, now_ms * rate.count) + cost * rate.period_ms
    rate.arrival = min(arrival, _LATEST_MS * rate.count)


def opens_at_ms(rate: Rate, now_ms: int, cost: int) -> int:
    """The first time at which a task of this cost may begin."""
    credit = (max(rate.burst, cost) - cost) * rate.period_ms
    return max(now_ms, -(-(rate.arrival - credit) // rate.count))


def recovers_at_ms(rate: Rate) -> int:
    """The time from which the rate is as new."""
    return -(-rate.arrival // rate.count)


def changed(
    rate: Rate | None, now_ms: int, count: int, period_ms: int, burst: int, *, exact: bool
) -> Rate:
    """The rate with these numbers. What was used of the old one counts for the new one: all of it
    if the rate is the same, and otherwise up to the burst. Logs from before EXACT_RATES_LEVEL are
    not `exact`: they keep only whole units, up to the burst."""
    if rate is None:
        owed = 0
    elif not exact:
        owed = min(_ahead(rate, now_ms) // rate.period_ms, burst) * period_ms
    else:
        owed = -(-_ahead(rate, now_ms) * period_ms // rate.period_ms)
        if count * rate.period_ms != rate.count * period_ms:
            owed = min(owed, burst * period_ms)
    return Rate(count, period_ms, burst, now_ms * count + owed)


def _ahead(rate: Rate, now_ms: int) -> int:
    """Return how far the arrival time is ahead of the clock, in its own unit."""
    return max(0, rate.arrival - now_ms * rate.count)
