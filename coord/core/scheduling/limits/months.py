"""Calendar months in a time zone, as the periods of a budget.

The core has no zone rules, because nodes may have different versions of them. The leader that
accepts a budget looks up the UTC offset at which each month starts, and logs these with it."""

from __future__ import annotations

from typing import Final

from coord.common.records import NamedTuple

MAX_OFFSETS: Final = 240
MAX_OFFSET_HOURS: Final = 24

_HOUR_MS: Final = 3_600_000
_DAY_MS: Final = 24 * _HOUR_MS
_AVERAGE_MONTH_MS: Final = 2_629_746_000
_DAYS_FROM_YEAR_0: Final = 719_468  # from 0000-03-01 to 1970-01-01


class Months(NamedTuple):
    """Months are numbered from January 1970. Month `n` starts at local midnight, when the zone is
    `offsets[n % len(offsets)]` hours ahead of UTC."""

    time_zone: str
    offsets: tuple[int, ...]

    def start_ms(self, month: int) -> int:
        """Return the Unix time at which a month starts."""
        # In years that start in March, the leap day is the last one.
        year, since_march = divmod(1970 * 12 + month - 2, 12)
        days = 365 * year + year // 4 - year // 100 + year // 400 + (153 * since_march + 2) // 5
        offset = self.offsets[month % len(self.offsets)]
        return (days - _DAYS_FROM_YEAR_0) * _DAY_MS - offset * _HOUR_MS

    def month_at(self, wall_ms: int) -> int:
        """Return the month that a Unix time is in."""
        month = wall_ms // _AVERAGE_MONTH_MS + 1
        while self.start_ms(month) > wall_ms:
            month -= 1
        return month
