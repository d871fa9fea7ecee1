"""One run of a scenario under a schedule, and its verdict."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from typing import Any, Final

from agentnode.base.outcome import Suspended, Unhandled
from agentnode.handler.nondeterminism.scan import findings_in
from agentnode.handler.registry import Registry
from coord.client import Client, CoordError, Task, TaskState, WorkflowState
from coord.testing.cluster import LocalCluster
from coord.testing.exploring import dates, outer_timeouts
from coord.testing.exploring.faults import PAST_TIMEOUT, Fault, Kind, Point, Schedule
from coord.testing.exploring.freezing import LONGEST_FREEZE_S
from coord.testing.exploring.injection import Injector, Strike
from coord.testing.exploring.places import waiting_place

Scenario = Callable[[LocalCluster], Awaitable[object]]

WARNINGS: Final = "warnings"  # `without=` takes this as well as the kinds of faults
_SHOWN_RUNS: Final = 5
_UNWIND_S: Final = 60
_MOST_ITERATIONS: Final = 300_000  # of the event loop, without a point or a move of the clock
_ITERATIONS_TO_CANCEL: Final = 3  # from an expired timer to the cancellation
_NEVER_IDLE: Final = (
    "Virtual time passes only while all coroutines wait, and one of them never does. If it polls"
    " with asyncio.sleep(0), sleep for longer or wait for an event."
)
# The faults after which an attempt can fail through no mistake of the program.
_COSTLY: Final = frozenset({Kind.FAIL, Kind.SLOW, Kind.DELAY, Kind.LEADER, Kind.LOST_REPLY})


@dataclass(frozen=True)
class Setup:
    """What all runs of one search share. `scans` caches the warnings about each handler."""

    scenario: Scenario
    seed: int
    deploy: Registry | None
    without: frozenset[str]
    scans: dict[object, list[str]] = field(default_factory=dict)


@dataclass
class Trial:
    """What happened in a run. `spare` has the attempts that each task had left in the end, and
    `ends` has `Freeze.ends` for each freeze."""

    schedule: Schedule
    points: list[Point]
    strikes: list[Strike]
    error: BaseException | None = None
    spare: dict[str, int] = field(default_factory=dict)
    ends: dict[Fault, int] = field(default_factory=dict)
    elapsed_ms: int = 0
    jumps: int = 0
    can_deploy: bool = False
    has_suspended: bool = False

    @property
    def is_complete(self) -> bool:
        """True if the run has reached the points of all its faults."""
        return len(self.strikes) == sum(one.form.kind is not Kind.DATE for one in self.schedule)


class _Watchdog:
    """Decides that a scenario is stuck. It counts virtual time and work, never real time, so its
    verdict can be repeated. A run with faults is compared with the one without."""

    def __init__(self, injector: Injector, baseline: Trial | None) -> None:
        self.stuck: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.jumps = 0
        self._injector, self._is_baseline = injector, baseline is None
        self._idle_ms, self._busy_ms = 365 * dates.DAY_MS, 3_600_000
        self._most_jumps, self._most_points = 20_000, 50_000
        self._unplanned = self._planned_ms = self._iterations = 0
        self.is_spinning = False
        if baseline is not None:
            self._idle_ms = min(self._idle_ms, 40 * dates.DAY_MS + baseline.elapsed_ms)
            self._busy_ms = baseline.elapsed_ms + 5 * LONGEST_FREEZE_S * 1_000
            self._most_jumps = 2_000 + 3 * baseline.jumps
            self._most_points += 10 * len(baseline.points)

    def jumped(self) -> None:
        cluster = self._injector.cluster
        self.jumps += 1
        self._iterations = 0
        if cluster._serial_time.is_advancing:
            self._planned_ms = cluster._elapsed_ms
            if self._is_baseline:
                return
        self._unplanned += 1
        # A handler that hangs sends heartbeats, so it could not be simulated for a year.
        is_busy = self._unplanned > self._most_jumps and cluster._elapsed_ms > self._busy_ms
        if is_busy or cluster._elapsed_ms - self._planned_ms > self._idle_ms:
            self._give_up()

    def iterated(self) -> None:
        self._iterations += 1
        if self._iterations > _MOST_ITERATIONS:
            self.is_spinning = True
            self._give_up()

    def passed_point(self) -> None:
        self._iterations = 0
        if len(self._injector.points) > self._most_points:
            self._give_up()

    async def outlasts(self, work: Coroutine[Any, Any, None]) -> bool:
        """Await `work`. Return False, and cancel it, if the run gets stuck first."""
        task = asyncio.create_task(work)
        try:
            await asyncio.wait([task, self.stuck], return_when=asyncio.FIRST_COMPLETED)
            return task.done()
        finally:
            task.cancel()

    def _give_up(self) -> None:
        if not self.stuck.done():
            self.stuck.set_result(None)


async def run_trial(setup: Setup, schedule: Schedule, baseline: Trial | None) -> Trial:
    """Run the scenario once. `baseline` is its run without faults."""
    with outer_timeouts.hidden():
        trial = await _run_on_cluster(setup, schedule, baseline)
    for _ in range(_ITERATIONS_TO_CANCEL):  # a timeout may have expired meanwhile
        await asyncio.sleep(0)
    return trial


async def _run_on_cluster(setup: Setup, schedule: Schedule, baseline: Trial | None) -> Trial:
    injector = Injector(setup.seed, schedule, setup.deploy)
    trial = Trial(schedule, injector.points, injector.strikes)
    try:
        async with injector.cluster as cluster:
            with ExitStack() as stack:
                stack.callback(injector.close)
                watchdog = _Watchdog(injector, baseline)
                injector.on_point = watchdog.passed_point
                cluster._serial_time.on_iteration = watchdog.iterated
                listeners = cluster._serial_time.on_jump
                stack.callback(listeners.clear)
                listeners.append(watchdog.jumped)
                if Kind.DATE not in setup.without:
                    listeners.append(stack.enter_context(dates.following(lambda: cluster.now)))
                await _run(setup, injector, watchdog, trial)
                if baseline is not None and await _is_excused(trial, injector, baseline):
                    trial.error = await _verdict(setup, injector, None)
    finally:
        injector.release_loop()
    trial.spare = {one.actor: one.spare for one in injector.attempts}
    trial.has_suspended = any(isinstance(one.outcome, Suspended) for one in injector.attempts)
    trial.ends = {fault: freeze.ends for fault, freeze in injector.freezes.items()}
    trial.strikes = [
        one._replace(text=one.text + freeze.woke)
        if (freeze := injector.freezes.get(one.fault))
        else one
        for one in injector.strikes
    ]
    trial.can_deploy = setup.deploy is not None and cluster._runs_version_of(setup.deploy)
    return trial


async def _run(setup: Setup, injector: Injector, watchdog: _Watchdog, trial: Trial) -> None:
    cluster = injector.cluster

    async def scenario() -> BaseException | None:
        __tracebackhide__ = True
        try:
            await setup.scenario(cluster)
        except KeyboardInterrupt, SystemExit, GeneratorExit:
            raise
        except asyncio.CancelledError as error:  # raised as it is, it would pass for a cancellation
            failure = AssertionError("the scenario has awaited something that was cancelled")
            failure.__cause__ = error
            return failure
        except BaseException as error:  # `pytest.fail` raises no Exception
            return error
        return None

    running = asyncio.create_task(scenario())
    try:
        ends: list[asyncio.Future[Any]] = [running, watchdog.stuck]
        await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
        trial.elapsed_ms, trial.jumps = cluster._elapsed_ms, watchdog.jumps
        is_stuck = not running.done()
        if not is_stuck and running.result() is None:
            is_stuck = not await watchdog.outlasts(cluster.settle())
        injector.close()
        if not is_stuck:
            trial.error = await _verdict(setup, injector, running.result())
        else:
            place, hours = waiting_place(running.get_coro()), trial.elapsed_ms / 3_600_000
            lines = [
                *await _parked(injector),
                f"the scenario is stuck: after {hours:,.1f} hours of virtual time, it still waits"
                + (f" at {place}" if place else ""),
                *([_NEVER_IDLE] if watchdog.is_spinning else []),
                *await _explanations(cluster._client, injector),
            ]
            trial.error = AssertionError("\n".join(lines))
    finally:
        if running.cancel():
            await asyncio.wait([running], timeout=_UNWIND_S)


async def _verdict(
    setup: Setup, injector: Injector, error: BaseException | None
) -> BaseException | None:
    """Return the scenario's error, or the first problem that the scenario has not noticed."""
    problems = await _parked(injector)
    try:
        injector.cluster.check_replays()
    except AssertionError as difference:
        problems.append(str(difference))
    if WARNINGS not in setup.without:
        for handler in (one.handler for one in injector.attempts if one.handler is not None):
            # By its code, because a scenario may declare its handlers again in each run.
            key = handler.name, getattr(handler.function, "__code__", None)
            if key not in setup.scans:
                found = findings_in(handler)
                setup.scans[key] = [*found.mistakes, *found.warnings]
            problems += [f"unsafe code: {text}" for text in setup.scans[key]]
        problems += [f"unsafe code: {text}" for text in injector.unsafe]
    if error is None and problems:
        error = AssertionError(problems[0])
    elif error is not None and problems:
        error.add_note(f"Also, {problems[0]}")
    return error


async def _parked(injector: Injector) -> list[str]:
    if not any(isinstance(one.outcome, Unhandled) for one in injector.attempts):
        return []
    page = await injector.cluster._client.tasks.search(parked=True, limit=_SHOWN_RUNS)
    return [f"{_named(one)} is parked: {one.parked}" for one in page.tasks]


async def _explanations(client: Client, injector: Injector) -> list[str]:
    """Return why each unfinished run does not finish."""
    places = {one.held.claim.task_id: one.place for one in injector.attempts}
    unfinished = [one for one in TaskState if one and not one.finished]
    lines = []
    try:
        for task in await client.tasks.list(states=unfinished, limit=_SHOWN_RUNS):
            why = "parked" if task.parked else (await client.tasks.explain(task.task_id)).summary
            place = places.get(task.task_id)
            lines.append(f"{_named(task)}{f', last seen at {place}' if place else ''}: {why}")
        for run in await client.workflows.list(state=WorkflowState.RUNNING, limit=_SHOWN_RUNS):
            why = (await client.workflows.explain(run.workflow_id)).summary
            lines.append(f"workflow {run.workflow_id} {run.name!r}: {why}")
    except CoordError as error:
        lines.append(f"The cluster cannot explain why: {error}")
    return lines


async def _is_excused(trial: Trial, injector: Injector, baseline: Trial) -> bool:
    """Return whether a run has failed only because the faults went beyond what it can expect."""
    if trial.error is None:
        return False
    # A scenario answers in time, unless it shows that it expects otherwise by catching the refusal.
    refusals = injector.cluster._refusals
    is_late = any(one.fault.form == PAST_TIMEOUT for one in injector.strikes)
    if trial.error in refusals or (is_late and not refusals):
        return True
    return await _has_exhausted_a_task(injector, baseline)


async def _has_exhausted_a_task(injector: Injector, baseline: Trial) -> bool:
    """Return whether the faults have cost a task more attempts or leases than it can spare. Its
    failure is then what its options ask for, and no mistake."""
    client = injector.cluster._client
    costs = Counter(one.actor for one in injector.attempts if one.faults & _COSTLY)
    first = {one.actor: one for one in reversed(injector.attempts)}
    for actor, last in {one.actor: one for one in injector.attempts}.items():
        claim = last.held.claim
        # Any fault, even in another task of the worker, can make one attempt time out.
        is_timed = claim.attempt_timeout_ms or claim.progress_timeout_ms
        cost = len(injector.strikes) if is_timed else costs[actor]
        if last.spare <= 0 and cost > baseline.spare.get(actor, first[actor].spare):
            with suppress(CoordError):  # a completed task may have been purged
                if (await client.tasks.get(claim.task_id)).state is not TaskState.COMPLETED:
                    return True
    dead = await client.tasks.list(states=[TaskState.DEAD], omit_payload=True)
    return any(0 < one.spec.max_lost_leases <= one.lost_leases for one in dead)


def _named(task: Task) -> str:
    return f"task {task.task_id} {task.type!r}"
