"""Limits on what someone outside can cause, by token buckets.

`LogLimiter` has a bucket for each kind of log line, and `Rates` one for each user or connection.

The first lines of a kind are logged at once, and the rest at a steady rate. Suppressed lines are
counted. The count is reported with the next line of that kind, or by `overdue` if no more lines
come. The kinds are words of this program and never text from outside, so their number is small.
Pure: the clock is passed in.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from typing import Any, Final

from coord.common.records import dataclass

BURST: Final = 5
INTERVAL_S: Final = 10.0
MAX_KINDS: Final = 256


@dataclass(slots=True)
class _Bucket:
    tokens: float
    filled_at: float
    suppressed: int = 0


class LogLimiter:
    """The limiter of one logger. `clock` counts seconds and never goes back. `burst` lines of a
    kind are allowed at once, then one every `interval_s`."""

    def __init__(
        self, clock: Callable[[], float], *, burst: int = BURST, interval_s: float = INTERVAL_S
    ) -> None:
        if burst < 1 or interval_s <= 0:
            raise ValueError("a limiter lets at least one line through, and more as time passes")
        self._clock = clock
        self._burst = burst
        self._interval_s = interval_s
        self._buckets: dict[str, _Bucket] = {}

    def allow(self, kind: str) -> int | None:
        """Return None if this line has to be left out. Otherwise, return the number of lines of
        this kind that were left out since the last one."""
        bucket = self._bucket(kind)
        if bucket.tokens < 1.0:
            bucket.suppressed += 1
            return None
        bucket.tokens -= 1.0
        suppressed, bucket.suppressed = bucket.suppressed, 0
        return suppressed

    def log(self, report: Callable[..., Any], event: str, *, kind: str = "", **fields: Any) -> None:
        """Call `report(event, **fields)` if the line is allowed. If lines were left out, the field
        `suppressed` has their number. `kind` defaults to the event."""
        suppressed = self.allow(kind or event)
        if suppressed is None:
            return
        if suppressed:
            fields["suppressed"] = suppressed
        report(event, **fields)

    def overdue(self) -> dict[str, int]:
        """Return the kinds with suppressed lines that may be logged again, with the number of those
        lines. They count as reported.

        To be called from time to time, so that the end of a flood is reported."""
        told = {}
        for kind in list(self._buckets):
            bucket = self._bucket(kind)
            if bucket.suppressed and bucket.tokens >= 1.0:
                bucket.tokens -= 1.0
                told[kind], bucket.suppressed = bucket.suppressed, 0
        return told

    def _bucket(self, kind: str) -> _Bucket:
        now = self._clock()
        bucket = self._buckets.get(kind)
        if bucket is None:
            if len(self._buckets) >= MAX_KINDS:
                self._forget_one()
            bucket = self._buckets[kind] = _Bucket(float(self._burst), now)
        gained = (now - bucket.filled_at) / self._interval_s
        bucket.tokens = min(float(self._burst), bucket.tokens + gained)
        bucket.filled_at = now
        return bucket

    def _forget_one(self) -> None:
        """Make room for a new kind. Forget the one that was used longest ago, if possible among
        those without suppressed lines."""
        idle = [kind for kind, one in self._buckets.items() if not one.suppressed]
        oldest = min(idle or self._buckets, key=lambda kind: self._buckets[kind].filled_at)
        del self._buckets[oldest]


class Rates:
    """Token buckets for many keys that come from outside, such as users or connections. Each key
    may act `burst` times at once, then `per_s` times a second. With more than `max_keys` keys, the
    one that acted longest ago begins anew."""

    def __init__(
        self, clock: Callable[[], float], *, burst: float, per_s: float, max_keys: int = 10_000
    ) -> None:
        self._clock = clock
        self._burst = burst
        self._per_s = per_s
        self._max_keys = max_keys
        self._buckets: OrderedDict[str, tuple[float, float]] = OrderedDict()

    def wait_s(self, key: str) -> float:
        """Return the seconds until this key may act; 0 if it may do so now."""
        return max(0.0, (1.0 - self._level(key, self._clock())) / self._per_s)

    def take(self, key: str) -> float:
        """Count one act of this key if it may act now. Return what `wait_s` does."""
        now = self._clock()
        level = self._level(key, now)
        if level < 1.0:
            return (1.0 - level) / self._per_s
        self._buckets[key] = (level - 1.0, now)
        self._buckets.move_to_end(key)
        if len(self._buckets) > self._max_keys:
            self._buckets.popitem(last=False)
        return 0.0

    def give_back(self, key: str) -> None:
        """Undo one `take`, because the act does not count."""
        bucket = self._buckets.get(key)
        if bucket is not None:
            self._buckets[key] = (bucket[0] + 1.0, bucket[1])

    def _level(self, key: str, now: float) -> float:
        bucket = self._buckets.get(key)
        if bucket is None:
            return self._burst
        return min(self._burst, bucket[0] + (now - bucket[1]) * self._per_s)
