"""Derived data that each queue maintains: its tasks by concurrency key, and their waiting times."""

from __future__ import annotations

from heapq import merge
from itertools import islice
from typing import Final

from coord.core.base.lines import Lines
from coord.core.base.sorted_keys import Serials, with_serial, without_serial
from coord.core.scheduling.lanes import ClassKey
from coord.core.scheduling.needs import Needs, pinned_to

SLICE_MS: Final = 60_000
SLICES: Final = 5
WINDOW_MS: Final = SLICES * SLICE_MS
_TOTALS: Final = 12
# Each bucket of `StartTimes.totals` but the last counts waits below one of these: 4 ms to 70 min.
WAIT_BOUNDS_MS: Final[tuple[int, ...]] = tuple([4**power for power in range(1, _TOTALS)])

_ByType = dict[str, dict[str, Serials]]  # by task type, and then by concurrency key


class KeyedTasks:
    """The unfinished tasks that have needs: their number by kind, and the serials of those with a
    concurrency key, which either run or wait for a worker, a retry or their start time."""

    __slots__ = ("bursts", "kinds", "lines", "running", "waiting")

    def __init__(self) -> None:
        # The scheduling classes that claims may have to look at one by one, now or later.
        self.kinds: dict[ClassKey, int] = {}
        self.running: _ByType = {}
        self.waiting: _ByType = {}
        self.lines: Lines[tuple[str, int]] = Lines()  # see `coord.core.tasks.queues.turns`
        self.bursts: dict[str, Serials] = {}  # see `coord.core.tasks.lifecycle.debouncing`

    def enter_burst(self, kind: str, needs: Needs, user: int, serial: int) -> None:
        """Add a debounced task that has never been claimed."""
        _add(self.bursts, burst_name(kind, needs, user), serial)

    def leave_burst(self, kind: str, needs: Needs, user: int, serial: int) -> None:
        """Remove such a task."""
        _remove(self.bursts, burst_name(kind, needs, user), serial)

    def count(self, key: str, kind: str | None) -> int:
        """Return the number of unfinished tasks with a key and a type. None means any type."""
        return sum(map(len, _find(self.running, key, kind))) + self.count_waiting(key, kind)

    def count_waiting(self, key: str, kind: str | None) -> int:
        """Return how many of them do not run."""
        return sum(map(len, _find(self.waiting, key, kind)))

    def first_waiting(self, key: str, kind: str | None, at_most: int) -> list[int]:
        """Return the serials of the oldest tasks that do not run."""
        return list(islice(merge(*_find(self.waiting, key, kind)), at_most))

    def oldest(self, key: str, kind: str | None) -> int:
        """Return the serial of the unfinished task that was submitted first. The key has some."""
        found = _find(self.running, key, kind) + _find(self.waiting, key, kind)
        return min([next(iter(serials)) for serials in found])

    def enter(self, kind: str, needs: Needs, serial: int, *, runs: bool) -> None:
        """Note a task that runs, or waits, from now on. `kind`: its type."""
        at = (kind, pinned_to(0, needs.demands))
        self.kinds[at] = self.kinds.get(at, 0) + 1
        if needs.concurrency_key:
            index = self.running if runs else self.waiting
            _add(index.setdefault(kind, {}), needs.concurrency_key, serial)

    def change_kind(self, kind: str, before: Needs | None, after: Needs | None) -> None:
        """Note that a task has other demands. Its keys stay."""
        for needs, change in ((after, 1), (before, -1)):
            if needs is not None:
                at = (kind, pinned_to(0, needs.demands))
                self.kinds[at] = self.kinds.get(at, 0) + change
                if not self.kinds[at]:
                    del self.kinds[at]

    def start(self, kind: str, needs: Needs, serial: int) -> None:
        """Note that a task that waited runs."""
        if needs.concurrency_key:
            _remove_typed(self.waiting, kind, needs.concurrency_key, serial)
            _add(self.running.setdefault(kind, {}), needs.concurrency_key, serial)

    def leave(self, kind: str, needs: Needs, serial: int, *, runs: bool) -> None:
        """Forget a task that runs, or waits, no more."""
        at = (kind, pinned_to(0, needs.demands))
        left = self.kinds[at] - 1
        if left:
            self.kinds[at] = left
        else:
            del self.kinds[at]
        if needs.concurrency_key:
            _remove_typed(
                self.running if runs else self.waiting, kind, needs.concurrency_key, serial
            )


def burst_name(kind: str, needs: Needs, user: int) -> str:
    """Return the name of a debounced task's burst. No name contains a zero byte."""
    return "\0".join([kind, needs.fairness_key, needs.concurrency_key, str(user)])


def _find(index: _ByType, key: str, kind: str | None) -> list[Serials]:
    types = index.values() if kind is None else [index.get(kind, {})]
    return [keys[key] for keys in types if key in keys]


def _remove_typed(index: _ByType, kind: str, key: str, serial: int) -> None:
    _remove(index[kind], key, serial)
    if not index[kind]:
        del index[kind]


def _add(index: dict[str, Serials], key: str, serial: int) -> None:
    index[key] = with_serial(index.get(key, ()), serial)


def _remove(index: dict[str, Serials], key: str, serial: int) -> None:
    if not len(without_serial(index[key], serial)):
        del index[key]


class StartTimes:
    """The waiting times of one queue, a histogram for each minute of cluster time.

    They are not replicated, and nothing stored depends on them: each node counts the claims that it
    applies, and starts again after a restart or a snapshot. A bucket is at most 25% wide, so a busy
    queue has a few dozen. `totals` and `waited_ms` are a coarser histogram of all claims."""

    __slots__ = ("_counts", "_last", "_last_ends_ms", "_minutes", "totals", "waited_ms")

    def __init__(self) -> None:
        self.totals: list[int] = [0] * _TOTALS
        self.waited_ms = 0
        self._minutes: list[int] = []
        self._counts: list[dict[int, int]] = []  # by bucket; of the minute at the same place
        self._last: dict[int, int] = {}  # those of the last minute
        self._last_ends_ms = 0

    def note(self, now_ms: int, waited_ms: int) -> None:
        """Count a task that is handed out."""
        if now_ms >= self._last_ends_ms:
            self._begin(now_ms // SLICE_MS)
        # Four buckets for each power of two; up to 7, each value has its own.
        shift = waited_ms.bit_length() - 3
        bucket = waited_ms if shift <= 0 else (shift << 2) + (waited_ms >> shift)
        self._last[bucket] = self._last.get(bucket, 0) + 1
        self.totals[0 if shift < 0 else min((shift >> 1) + 1, _TOTALS - 1)] += 1
        self.waited_ms += waited_ms

    def _begin(self, minute: int) -> None:
        self._last = {}
        self._last_ends_ms = (minute + 1) * SLICE_MS
        self._minutes.append(minute)
        self._counts.append(self._last)
        if len(self._minutes) > SLICES:
            del self._minutes[0], self._counts[0]

    def recent(self, now_ms: int) -> dict[int, int]:
        """The tasks of the last minutes, by the upper ends of their buckets."""
        found: dict[int, int] = {}
        for minute, counts in zip(self._minutes, self._counts, strict=True):
            if minute > now_ms // SLICE_MS - SLICES:
                for bucket, count in counts.items():
                    end_ms = _end_of(bucket)
                    found[end_ms] = found.get(end_ms, 0) + count
        return found


def quantile_ms(counts: dict[int, int], permille: int) -> int:
    """The time within which such a share of the tasks was handed out; 0 if there were none."""
    left = -(-sum(counts.values()) * permille // 1_000)
    for end_ms in sorted(counts):
        left -= counts[end_ms]
        if left <= 0:
            return end_ms
    return 0


def _end_of(bucket: int) -> int:
    """The largest value in a bucket."""
    shift = max(0, (bucket >> 2) - 1)
    return ((bucket - (shift << 2) + 1) << shift) - 1
