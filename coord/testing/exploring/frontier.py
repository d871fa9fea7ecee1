"""The order in which schedules are tried.

Every schedule extends one that has passed, by a fault at a later point of that run, so each of its
faults is certain to strike. Single faults come first: at each action once, and then at its
repetitions. Combinations follow in a random order that favors the faults that find most mistakes.
"""

from __future__ import annotations

import heapq
import math
import random
from collections import Counter
from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from coord.testing.exploring.faults import (
    KEEP_ALIVE,
    PAST_TIMEOUT,
    WAKE_AFTER_SUCCESSOR,
    Fault,
    Form,
    Kind,
    Schedule,
)
from coord.testing.exploring.trial import Trial

_MOST_FAULTS: Final = 3
_MOST_EXTENSIONS: Final = 400  # of one schedule that has a fault
_MOST_WAITING: Final = 100_000
_WEIGHTS: Final = {
    Kind.CRASH: 6,
    Kind.DATE: 6,
    Kind.FAIL: 5,
    Kind.DEPLOY: 4,
    Kind.REORDER: 2,
    Kind.KEEP_ALIVE: 2,
    Kind.FREEZE: 2,
}
_WEIGHT_OF_ANOTHER_FAULT: Final = 0.004
_COMMON: Final = frozenset({Kind.CRASH, Kind.FAIL, Kind.DEPLOY, Kind.REORDER})
_VARIED_EARLY: Final = frozenset({Kind.CRASH, Kind.FAIL, Kind.FREEZE, Kind.DATE})
_ONCE: Final = frozenset({Kind.DEPLOY, Kind.LEADER, Kind.LOST_REPLY})  # in one schedule
_COMBINATIONS: Final = math.inf

_Priority = tuple[float, float]  # the round, and the order within it


class Frontier:
    """The schedules that are still to be tried."""

    def __init__(self, baseline: Trial, kinds: frozenset[Kind], seed: int) -> None:
        self._kinds, self._random = kinds, random.Random(seed)
        self._waiting: list[tuple[_Priority, Schedule]] = []
        self._current: _Priority = (0, 0)
        rounds: Counter[tuple[str, Form]] = Counter()
        for action, fault in self._later_faults(baseline):
            # A late answer goes first: no other fault reaches the code that follows a timeout.
            rank = -1 if fault.form == PAST_TIMEOUT else int(fault.form.kind not in _COMMON)
            order = rank + self._random.random()
            self._push((rounds[action, fault.form], order), (fault,))
            rounds[action, fault.form] += 1
        self._add_variants(baseline)
        if Kind.KEEP_ALIVE in kinds and baseline.has_suspended:
            self._push((0, 2), (KEEP_ALIVE,))
        self.untried_singles = {schedule for _, schedule in self._waiting}
        self._singles = len(self.untried_singles)

    @property
    def stage(self) -> str:
        """How far the search has come."""
        if not self.untried_singles:
            return f"all {self._singles:,} single faults passed, now combining them"
        return f"{self._singles - len(self.untried_singles):,} of {self._singles:,} single faults"

    def pop(self) -> Schedule | None:
        """Return the next schedule, or None if there is none left."""
        if not self._waiting:
            return None
        self._current, schedule = heapq.heappop(self._waiting)
        self.untried_singles.discard(schedule)
        return schedule

    def extend(self, passed: Trial) -> None:
        """Add the schedules that build on the last one."""
        if not passed.is_complete or passed.schedule[-1].form.kind is Kind.DATE:
            return
        self._add_variants(passed)
        if len(passed.schedule) < _MOST_FAULTS:
            faults = [fault for _, fault in self._later_faults(passed)]
            for fault in self._random.sample(faults, min(len(faults), _MOST_EXTENSIONS)):
                self._push_combination((*passed.schedule, fault))
        if len(self._waiting) > 2 * _MOST_WAITING:
            self._waiting = heapq.nsmallest(_MOST_WAITING, self._waiting)

    def _later_faults(self, trial: Trial) -> Iterator[tuple[str, Fault]]:
        kinds = self._kinds - (_ONCE & {one.form.kind for one in trial.schedule})
        for point in trial.points[trial.strikes[-1].position if trial.strikes else 0 :]:
            for form in point.forms:
                if form.kind in kinds:
                    yield point.action, Fault(form, point.spot, point.visit)

    def _add_variants(self, trial: Trial) -> None:
        """Add the same run with midnight in one of its pauses, and with its last freeze lasting as
        long as it can."""
        variants: list[Schedule] = []
        if Kind.DATE in self._kinds:
            pauses = [(one.at_ms, later.at_ms) for one, later in pairwise(trial.points)]
            pauses = [(start, end) for start, end in pauses if start < end]
            # The longest pauses are those in which a task is suspended, or changes its worker.
            pauses.sort(key=lambda pause: pause[0] - pause[1])
            for start, end in pauses[: 2 if trial.schedule else _MOST_EXTENSIONS]:
                midnight = Fault(Form(Kind.DATE, start + min((end - start + 1) // 2, 3_600_000)))
                variants.append((*trial.schedule, midnight))
        for last in trial.schedule[-1:]:
            if last.form == (Kind.FREEZE, WAKE_AFTER_SUCCESSOR) and trial.ends[last] > 1:
                longest = last._replace(form=Form(Kind.FREEZE, trial.ends[last]))
                variants.append((*trial.schedule[:-1], longest))
        for schedule in variants:
            if self._current[0] != _COMBINATIONS and schedule[0].form.kind in _VARIED_EARLY:
                self._push((self._current[0] + 1, 2 + self._random.random()), schedule)
            elif len(trial.schedule) < _MOST_FAULTS or schedule[-1].form.kind is Kind.FREEZE:
                self._push_combination(schedule)

    def _push_combination(self, schedule: Schedule) -> None:
        """Waiting times with an exponential distribution make the next schedule a weighted draw."""
        weight = math.prod(_WEIGHTS.get(one.form.kind, 1) for one in schedule)
        weight_of_length = _WEIGHT_OF_ANOTHER_FAULT ** max(len(schedule) - 2, 0)
        now = self._current[1] if self._current[0] == _COMBINATIONS else 0
        order = now + self._random.expovariate(weight * weight_of_length)
        self._push((_COMBINATIONS, order), schedule)

    def _push(self, priority: _Priority, schedule: Schedule) -> None:
        heapq.heappush(self._waiting, (priority, schedule))
