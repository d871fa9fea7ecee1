"""The injection of a schedule's faults into one run, and the record of that run."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Callable
from typing import Final, NamedTuple

from agentnode.base.held import HeldTask
from agentnode.base.task_warnings import TaskWarnings
from agentnode.handler.registry import Registry
from coord.testing.exploring import dates
from coord.testing.exploring.cluster import ExposedCluster
from coord.testing.exploring.exposure import Moment
from coord.testing.exploring.faults import (
    DEPLOY_BY_KILL,
    KEEP_ALIVE,
    PAST_TIMEOUT,
    Fault,
    Form,
    Kind,
    Point,
    Schedule,
    spot_of,
)
from coord.testing.exploring.freezing import Freeze
from coord.testing.exploring.scheduling import Freezer
from coord.testing.exploring.workers import Attempt, ExposedProcess, current_attempt

_REORDER_S: Final = 0.001
_BUSY_S: Final = 60  # a handler that ends sooner was probably not woken by a timeout
# The first words of the subjects of those warnings that are about wrong results.
_UNSAFE: Final = frozenset({"tool"})
_UNTIL_TIMEOUT: Final = "there is a delay, until a timeout has expired,"
_KEPT_ALIVE: Final = "workers keep handlers alive through short waits"
_WHAT_HAPPENS: Final = {
    Kind.CRASH: "the worker crashes",
    Kind.FREEZE: "the worker freezes",
    Kind.LOST_REPLY: "the cluster's replies start to get lost, for {size} s,",
    Kind.LEADER: "the cluster loses its leader for {size} s",
    Kind.FAIL: "a ConnectionError is raised",
    Kind.SLOW: "{size} s pass",
    Kind.REORDER: "concurrent work goes first",
    Kind.DELAY: "there is a delay of {size} s",
    Kind.DEPLOY: "the new code is deployed{how}",
}


class Strike(NamedTuple):
    """A fault that has happened, with the number of points up to and including its own."""

    fault: Fault
    position: int
    at_ms: int
    text: str


class _Warnings(TaskWarnings):
    def __init__(self) -> None:
        super().__init__()
        self.unsafe: list[str] = []

    def warn(self, held: HeldTask, subject: str, text: str) -> None:
        if subject.partition(" ")[0] in _UNSAFE:
            self.unsafe.append(f"task {held.claim.type!r}: {text}")
        super().warn(held, subject, text)


class Injector:
    """Observes the points of one run, and injects each fault at its point."""

    def __init__(self, seed: int, schedule: Schedule, deploy: Registry | None) -> None:
        self.cluster = ExposedCluster(self, seed, dates.start_of(schedule), KEEP_ALIVE in schedule)
        self.points: list[Point] = []
        self.strikes: list[Strike] = []
        if KEEP_ALIVE in schedule:
            self.strikes.append(Strike(KEEP_ALIVE, 0, 0, _KEPT_ALIVE))
        self.attempts: list[Attempt] = []
        self.freezes: dict[Fault, Freeze] = {}
        self.on_point: Callable[[], None] = lambda: None
        self.warnings: TaskWarnings = (warnings := _Warnings())
        self.unsafe = warnings.unsafe
        self._faults = {(one.spot, one.visit): one for one in schedule}
        self._deploy = deploy
        self._visits: Counter[str] = Counter()
        self._actors: dict[str, str] = {}
        self._types: Counter[str] = Counter()
        self._freezer: Freezer | None = None
        self._handler_ended = asyncio.Event()
        self._is_closed = False

    def close(self) -> None:
        """Inject and record nothing more."""
        self._is_closed = True
        for freeze in self.freezes.values():
            freeze.close()

    def release_loop(self) -> None:
        """Undo the changes to the event loop, once the cluster has stopped."""
        if self._freezer is not None:
            self._freezer.close()

    def began(self, attempt: Attempt) -> None:
        """Note that a handler starts."""
        claim = attempt.held.claim
        if claim.task_id not in self._actors:
            self._types[claim.type] += 1
            self._actors[claim.task_id] = f"{claim.type} {self._types[claim.type]}"
        attempt.actor = self._actors[claim.task_id]
        self.attempts.append(attempt)

    async def ended(self, attempt: Attempt) -> None:
        """Note that a handler has ended, before the cluster learns of it."""
        self._handler_ended.set()
        for freeze in () if self._is_closed else tuple(self.freezes.values()):
            await freeze.ended(attempt)

    async def reach(self, process: ExposedProcess | None, moment: Moment) -> None:
        """Pass a point of a worker, or of the scenario if there is no process."""
        if self._is_closed or not moment.forms:
            return
        attempt = None if process is None else current_attempt.get()
        if attempt is not None:
            attempt.place = moment.place or attempt.place
            for freeze in tuple(self.freezes.values()):
                await freeze.reached(attempt, moment.action)
        point = self._note(process, attempt, moment)
        fault = self._faults.get((point.spot, point.visit))
        if fault is not None and _is_offered(fault.form, point):
            text = _describe(fault.form, process, attempt, moment)
            self.strikes.append(Strike(fault, len(self.points), point.at_ms, text))
            if attempt is not None:
                attempt.faults.add(fault.form.kind)
            await self._strike(fault, process, attempt, moment)
            if process is not None and process.life.over:
                await asyncio.get_running_loop().create_future()

    def _note(
        self, process: ExposedProcess | None, attempt: Attempt | None, moment: Moment
    ) -> Point:
        forms = moment.forms
        if attempt is None:
            actor = group = "scenario" if process is None else "worker"
            forms = tuple(one for one in forms if one.kind is not Kind.FREEZE)
        else:
            actor, group = attempt.actor, attempt.held.claim.type
            if attempt.spare <= 0:
                forms = tuple(one for one in forms if one.kind is not Kind.FAIL)
        spot = spot_of(actor, moment.action)
        self._visits[spot] += 1
        action, at_ms = f"{group}: {moment.action}", self.cluster._elapsed_ms
        self.points.append(Point(spot, self._visits[spot], action, forms, at_ms))
        self.on_point()
        return self.points[-1]

    async def _strike(
        self, fault: Fault, process: ExposedProcess | None, attempt: Attempt | None, moment: Moment
    ) -> None:
        cluster, (kind, size) = self.cluster, fault.form
        if kind is Kind.CRASH and process is not None:
            cluster._crashes.happened.append(moment.text)
            process.fleet.crash(process)
        elif kind is Kind.FREEZE and attempt is not None:
            if self._freezer is None:
                self._freezer = Freezer(asyncio.get_running_loop())
            self.freezes[fault] = Freeze(cluster, self._freezer, attempt, size, moment.action)
            await asyncio.sleep(0)
        elif kind is Kind.FAIL:
            raise ConnectionError("connection reset (a fault that explore has injected)")
        elif kind is Kind.LOST_REPLY:
            (cluster._lose_replies if process is None else process.lose_replies)(size)
        elif kind is Kind.LEADER:
            cluster._outside(cluster._depose_leader, size)
        elif kind is Kind.DEPLOY and self._deploy is not None:
            cluster._outside(cluster._deploy, self._deploy, size == DEPLOY_BY_KILL)
        elif fault.form == PAST_TIMEOUT:
            await self._wait_for_timeout()
        else:
            await asyncio.sleep(size or _REORDER_S)

    async def _wait_for_timeout(self) -> None:
        await asyncio.sleep(_BUSY_S)
        self._handler_ended.clear()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(PAST_TIMEOUT.size):
                await self._handler_ended.wait()
        await asyncio.sleep(1)


def _is_offered(form: Form, point: Point) -> bool:
    return any(one.kind is form.kind for one in point.forms)


def _describe(
    form: Form, process: ExposedProcess | None, attempt: Attempt | None, moment: Moment
) -> str:
    how = " by killing the old workers" if form.size == DEPLOY_BY_KILL else " gracefully"
    what = _UNTIL_TIMEOUT if form == PAST_TIMEOUT else _WHAT_HAPPENS[form.kind]
    text = f"{what.format(size=form.size, how=how)} {moment.text}"
    place = "" if moment.place is None else f" ({moment.place})"
    if attempt is None:
        return f"{text}{', in the scenario' if process is None else ''}{place}"
    if not place and attempt.place is not None:
        place = f" (last seen at {attempt.place})"
    return f"{text}, in task {attempt.held.claim.task_id} {attempt.held.claim.type!r}{place}"
