"""A record of recent throughput and backlog, which every node derives from the log.

Only log entries change the counters of queues, so the first entry of an interval schedules a sample
for its end. An idle node runs no timer, and an interval without a sample had no activity."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.names import Name
from coord.core.base.request import Event
from coord.core.state import State
from coord.node.runtime.parts import Part

STEP_MS: Final = 5_000
MAX_POINTS: Final = 120
_MAX_SAMPLES: Final = 20_000  # of all namespaces
_QUEUES_AT_ONCE: Final = 500
_CATCHING_UP_MS: Final = 3 * STEP_MS  # entries that span more were not applied as they happened
_SETTLING_MS: Final = 250  # after which the sample of an interval has been taken


class Point(NamedTuple):
    """One interval, as coord.v1.ActivityPoint shows it."""

    unix_ms: int
    submitted: int
    completed: int
    dead: int
    ready: int
    running: int


@dataclass(slots=True)
class _Sample:
    namespace: str
    unix_ms: int  # within its interval
    submitted: int = 0
    completed: int = 0
    dead: int = 0
    ready: int = 0
    running: int = 0


class _Totals(NamedTuple):
    submitted: int = 0
    completed: int = 0
    dead: int = 0


_NONE: Final = _Totals()


class ActivityRecorder(Part):
    """The samples of one node."""

    def __init__(self, state: Callable[[], State], loop: asyncio.AbstractEventLoop) -> None:
        self._state, self._loop = state, loop
        self._samples: deque[_Sample] = deque()
        self._totals: dict[Name, _Totals] | None = {}  # at the last sample; None if unknown
        self._levels: dict[str, tuple[int, int]] = {}  # ready and running, unless both are 0
        self._evicted: dict[str, tuple[int, int]] = {}  # the same, before the oldest sample
        self._known_from_ms: int | None = None
        self._is_due = False
        self._next: asyncio.Handle | None = None

    def on_applied(self, events: Iterable[Event]) -> None:
        """See `Part.on_applied`."""
        if not self._is_due:
            self._is_due = True
            first_ms = self._state().wall_ms
            delay_s = (STEP_MS - first_ms % STEP_MS) / 1_000
            self._next = self._loop.call_later(delay_s, self._advance, self._sample(first_ms))

    def on_restored(self) -> None:
        """See `Part.on_restored`."""
        self._totals = self._known_from_ms = None

    def end_waits(self, error: Exception) -> None:
        """Stop sampling, because the node is shutting down."""
        self._is_due = True  # so that no further entry schedules a sample
        if self._next is not None:
            self._next.cancel()

    def series(self, namespace: str, window_ms: int, now_ms: int) -> tuple[int, list[Point]]:
        """Return the length of an interval, and the finished intervals of a window."""
        step_ms = -(-window_ms // (MAX_POINTS * STEP_MS)) * STEP_MS
        if self._known_from_ms is None:
            self.on_applied(())
            return step_ms, []
        end_ms = (now_ms - _SETTLING_MS) // STEP_MS * STEP_MS
        known_ms = end_ms - self._known_from_ms // STEP_MS * STEP_MS
        start_ms = end_ms - min(-(-window_ms // step_ms), known_ms // step_ms) * step_ms
        recent: list[_Sample] = []
        ready = running = 0
        for one in reversed(self._samples):
            if one.namespace == namespace:
                if one.unix_ms < start_ms:
                    ready, running = one.ready, one.running
                    break
                recent.append(one)
        else:  # the older samples may have been evicted
            ready, running = self._evicted.get(namespace, (0, 0))
        points = []
        for until_ms in range(start_ms + step_ms, end_ms + 1, step_ms):
            submitted = completed = dead = 0
            while recent and recent[-1].unix_ms < until_ms:
                one = recent.pop()
                submitted, completed = submitted + one.submitted, completed + one.completed
                dead, ready, running = dead + one.dead, one.ready, one.running
            points.append(Point(until_ms, submitted, completed, dead, ready, running))
        return step_ms, points

    def _advance(self, steps: Iterator[bool]) -> None:
        if next(steps, False):
            self._next = self._loop.call_soon(self._advance, steps)

    def _sample(self, first_ms: int) -> Iterator[bool]:
        """Record what the entries since `first_ms` have changed. Yields between slices."""
        state = self._state()
        last_ms, revision = state.wall_ms, state.revision
        before = self._totals if last_ms - first_ms <= _CATCHING_UP_MS else None
        totals: dict[Name, _Totals] = {}
        found = {namespace: _Sample(namespace, first_ms) for namespace in self._levels}
        after: Name | None = None
        while True:
            keys = state.queues.keys_between(after, inclusive=(False, False))
            names = list(islice(keys, _QUEUES_AT_ONCE))
            for name in names:
                queue = state.queues[name]
                now = _Totals(queue.submitted_total, queue.completed_total, queue.dead_total)
                totals[name], was = now, now if before is None else before.get(name, _NONE)
                if any(new < old for new, old in zip(now, was, strict=True)):
                    was = _NONE  # the queue was deleted and created again
                one = found.get(name[0]) or found.setdefault(name[0], _Sample(name[0], first_ms))
                one.submitted += now.submitted - was.submitted
                one.completed += now.completed - was.completed
                one.dead += now.dead - was.dead
                one.ready += len(queue.ready)
                one.running += len(queue.claimed)
            if len(names) < _QUEUES_AT_ONCE:
                break
            after = names[-1]
            yield True
        if state is self._state():
            if before is None:
                self._start_over(last_ms + STEP_MS)
            elif self._known_from_ms is None:
                self._known_from_ms = first_ms
            self._totals = totals
            self._keep(found.values())
        self._is_due = False
        if self._state().revision != revision:
            self.on_applied(())

    def _start_over(self, known_from_ms: int) -> None:
        self._known_from_ms = known_from_ms
        self._samples.clear()
        self._levels.clear()
        self._evicted.clear()

    def _keep(self, samples: Iterable[_Sample]) -> None:
        for one in samples:
            was = _set_levels(self._levels, one)
            if one.submitted or one.completed or one.dead or was != (one.ready, one.running):
                self._samples.append(one)
        while len(self._samples) > _MAX_SAMPLES:
            oldest = self._samples.popleft()
            _set_levels(self._evicted, oldest)
            self._known_from_ms = max(self._known_from_ms or 0, oldest.unix_ms + STEP_MS)


def _set_levels(levels: dict[str, tuple[int, int]], sample: _Sample) -> tuple[int, int]:
    """Store the ready and running tasks of a sample, and return the previous ones."""
    was = levels.pop(sample.namespace, (0, 0))
    if sample.ready or sample.running:
        levels[sample.namespace] = sample.ready, sample.running
    return was
