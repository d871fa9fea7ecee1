"""When months start in a time zone. Monthly budgets and cost reports both use this, so they agree.

Months are numbered from January 1970. These functions raise ValueError for an unknown zone, and for
one that is not a whole number of hours from UTC, because costs are totalled by the hour."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Final

from coord.common.cron import CronError, zone_of

_HOUR: Final = timedelta(hours=1)


def month_number(year: int, month: int) -> int:
    """Return the number of a calendar month."""
    return (year - 1970) * 12 + month - 1


def month_start_ms(month: int, time_zone: str) -> int:
    """Return the Unix time at which a month starts."""
    return int(_first_midnight(month, time_zone).timestamp()) * 1_000


def month_offsets(time_zone: str, now_ms: int, count: int) -> tuple[int, ...]:
    """Return the UTC offsets in hours at which `count` months start, from the previous one on. That
    of month `n` is at index `n % len(offsets)`, so offsets that repeat are listed only once."""
    now = datetime.fromtimestamp(now_ms // 1_000, UTC)
    first, offsets = month_number(now.year, now.month) - 1, [0] * count
    for month in range(first, first + count):
        offset = _first_midnight(month, time_zone).utcoffset() or timedelta()
        offsets[month % count] = offset // _HOUR
    length = next(one for one in (1, 12, count) if offsets == offsets[:one] * (count // one))
    return tuple(offsets[:length])


def _first_midnight(month: int, time_zone: str) -> datetime:
    try:
        zone = zone_of(time_zone)
    except CronError as error:
        raise ValueError(str(error).replace(f" at position {error.position}:", ":")) from None
    midnight = datetime(1970 + month // 12, month % 12 + 1, 1, tzinfo=zone)
    if (midnight.utcoffset() or timedelta()) % _HOUR:
        raise ValueError(
            f"time zone {time_zone!r} is not a whole number of hours from UTC ({midnight:%z}), and"
            " costs are totalled by the hour: use the nearest zone that is"
        )
    return midnight
