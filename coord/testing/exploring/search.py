"""Search for faults under which a scenario fails, and reduce them to the fewest."""

from __future__ import annotations

import gc
import sys
import warnings
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from typing import Final

from agentnode.handler.registry import Registry
from agentnode.hosting.agent import Agent
from coord.client.name_lists import name_list
from coord.common.durations import to_seconds
from coord.testing.cluster import LocalCluster
from coord.testing.exploring import dates, report
from coord.testing.exploring.faults import Kind, Schedule, from_text
from coord.testing.exploring.frontier import Frontier
from coord.testing.exploring.trial import WARNINGS, Setup, Trial, run_trial

_RESET: Final = (
    "Reset all state that the handlers change, such as a fake bank, at the start of the scenario."
    " Do not let it depend on real time, sockets or unseeded random numbers"
)
_EARLIER_VISITS: Final = 3
_DEFAULT_SECONDS: Final = 30


async def explore(
    scenario: Callable[[LocalCluster], Awaitable[object]],
    *,
    seconds: float | timedelta | None = None,
    seed: int | str = 0,
    deploy: Agent | Registry | None = None,
    without: Iterable[str] = (),
) -> int:
    """Run a scenario under each single fault and then under combinations, until it fails. Returns
    the number of schedules that were tried.

    By default, it tries every single fault, however long that takes, and combinations until 30
    seconds have passed in all. `seconds` limits the real time of the whole search instead. If that
    does not suffice for all single faults, there is a UserWarning.

    The scenario is the same as for `crash_everywhere`: it gets a new cluster for each run, and must
    reset the state that its handlers modify. `without` leaves out kinds of faults: "crash",
    "freeze", "lost_reply", "leader", "fail", "slow", "reorder", "delay", "date", "deploy" and
    "keep_alive", under which handlers stay alive through short waits. "warnings" ignores the SDK's
    warnings. `deploy` is an agent with new code, which replaces the scenario's workers at any
    point. Progress goes to standard error every two seconds.

    Raises the scenario's error, or AssertionError for a replay that differs, a parked or stuck run,
    or a warning about unsafe code. The exception's notes list the fewest faults that cause it, and
    a call whose `seed` is a string, which runs only that schedule.

    Raises ValueError if the scenario does not behave the same way twice or no fault can strike in
    it, and ImportError if the `testing` extra is missing, unless "date" is left out.
    """
    __tracebackhide__ = True
    caller = sys._getframe(1)
    names = {**caller.f_globals, **caller.f_locals}
    number, schedule = from_text(seed) if isinstance(seed, str) else (seed, None)
    setup = _checked(scenario, number, deploy, without)
    limit = _DEFAULT_SECONDS if seconds is None else seconds
    if not isinstance(limit, int | float | timedelta) or not to_seconds(limit) > 0:
        raise ValueError(f"seconds must be a number above 0, not {seconds!r}")
    search = _Search(setup, report.Progress(to_seconds(limit)), tries_all_singles=seconds is None)
    failed = await (search.run() if schedule is None else search.repeat(schedule))
    if failed is None or failed.error is None:
        return search.progress.schedules
    failed.error.add_note(report.story(failed))
    failed.error.add_note(report.how_to_repeat(setup, failed, deploy, names))
    raise failed.error


def _checked(
    scenario: Callable[[LocalCluster], Awaitable[object]],
    seed: int,
    deploy: Agent | Registry | None,
    without: Iterable[str],
) -> Setup:
    if not callable(scenario):
        raise TypeError("explore takes an async function: pass `scenario`, without calling it")
    if type(seed) is not int:
        raise TypeError(f"seed must be a number, or the text that a failure shows, not {seed!r}")
    if not isinstance(deploy, Agent | Registry | None):
        raise TypeError(f"deploy takes the Agent with the new code, not {type(deploy).__name__}")
    left_out = frozenset(name_list("without", without))
    if unknown := left_out - {*Kind, WARNINGS}:
        choices = ", ".join((*Kind, WARNINGS))
        raise ValueError(f"without: {min(unknown)!r} is no kind of fault. Choose from {choices}")
    if Kind.DATE not in left_out:
        dates.time_machine_module()
    return Setup(scenario, seed, deploy.registry if isinstance(deploy, Agent) else deploy, left_out)


class _Search:
    def __init__(self, setup: Setup, progress: report.Progress, *, tries_all_singles: bool) -> None:
        self.progress = progress
        self._setup = setup
        self._tries_all_singles = tries_all_singles
        self._baseline: Trial | None = None

    async def run(self) -> Trial | None:
        """Return the smallest failing run that the search finds."""
        baseline = await self._run_without_faults()
        if baseline.error is not None:
            return baseline
        with report.without_logs(), _old_objects_frozen():
            await self._check_repeatable(baseline)
            failed = await self._find(baseline)
            if failed is None:
                return None
            await self._check_repeatable(baseline)
            failed = await self._shrink(failed)
        again = await self._try(failed.schedule)  # this time with its log
        if _fails_alike(again, failed):
            return again
        assert failed.error is not None
        failed.error.add_note(f"The scenario did not fail again under the same faults. {_RESET}.")
        return failed

    async def repeat(self, schedule: Schedule) -> Trial:
        """Run one schedule."""
        if not schedule:
            return await self._run_without_faults()
        if self._setup.deploy is None and any(one.form.kind is Kind.DEPLOY for one in schedule):
            raise ValueError("this seed includes a deploy: pass the new agent as deploy=")
        with report.without_logs():
            baseline = await self._run_without_faults()
        trial = baseline if baseline.error is not None else await self._try(schedule)
        if trial.error is None and not trial.is_complete:
            raise ValueError(
                "the scenario passed, but never reached the point of one of this seed's faults,"
                " probably because the code has changed. Remove seed= to search again"
            )
        return trial

    async def _run_without_faults(self) -> Trial:
        self._baseline = baseline = await self._try(())
        if baseline.error is None and not baseline.spare:
            raise ValueError("no worker did anything: the test must start one with cluster.work")
        if baseline.error is None and self._setup.deploy is not None and not baseline.can_deploy:
            raise ValueError(
                "deploy= shares no task with the scenario's workers, so it would replace none."
                " Pass a new version of an agent that the scenario starts with cluster.work"
            )
        return baseline

    async def _check_repeatable(self, baseline: Trial) -> None:
        """Raise ValueError unless a run without faults goes as the first one did."""
        again = await run_trial(self._setup, (), baseline)
        if again.error is not None:
            problem = "the scenario passed without faults at first, but fails when it runs again"
            raise ValueError(f"{problem}. {_RESET}") from again.error
        first, second = (_actions_of_handlers(one) for one in (baseline, again))
        for action in (first - second) + (second - first):
            raise ValueError(
                f"the scenario is not deterministic: without faults, it passed {action!r}"
                f" {first[action]} times in one run and {second[action]} in another. {_RESET}"
            )

    async def _find(self, baseline: Trial) -> Trial | None:
        setup = self._setup
        left_out = setup.without | ({Kind.DEPLOY} if setup.deploy is None else set())
        frontier = Frontier(baseline, frozenset(Kind) - left_out, setup.seed)
        if not frontier.untried_singles:
            raise ValueError(
                "no fault can strike in this scenario, so the search would test nothing. Leave out"
                " fewer kinds in without="
            )
        while (schedule := frontier.pop()) is not None:  # at least one, however short the time is
            trial = await self._try(schedule)
            if trial.error is not None:
                return trial
            frontier.extend(trial)
            if self.progress.is_over and not (self._tries_all_singles and frontier.untried_singles):
                break
            self.progress.show(frontier.stage)
        if frontier.untried_singles:
            # pytest discards the standard error of a test that passes, but lists its warnings.
            warnings.warn(
                f"explore ran out of time after {frontier.stage}, so it may have missed a"
                " failure. Raise seconds= or omit it to try them all",
                stacklevel=4,
            )
        return None

    async def _shrink(self, failed: Trial) -> Trial:
        for schedule in _simpler(failed.schedule):
            self.progress.show("shrinking a failure")
            trial = await self._try(schedule)
            if trial.is_complete and _fails_alike(trial, failed):
                return await self._shrink(trial)
        return failed

    async def _try(self, schedule: Schedule) -> Trial:
        self.progress.schedules += 1
        return await run_trial(self._setup, schedule, self._baseline)


@contextmanager
def _old_objects_frozen() -> Iterator[None]:
    """Each run leaves a cluster as garbage. Collecting it would otherwise scan every imported
    module, which takes a quarter of the time or more."""
    if gc.get_freeze_count():  # `unfreeze` would undo the program's own freeze
        yield
        return
    gc.freeze()
    try:
        yield
    finally:
        gc.unfreeze()


def _simpler(schedule: Schedule) -> Iterator[Schedule]:
    """Yield the schedule without one of its faults. The others may then come at earlier visits to
    their spots, because that fault no longer makes a task repeat its work."""
    for index in range(len(schedule) if len(schedule) > 1 else 0):
        before, after = schedule[:index], schedule[index + 1 :]
        shifted = (
            tuple(one._replace(visit=max(one.visit - by, 1)) if one.spot else one for one in after)
            for by in range(_EARLIER_VISITS + 1)
        )
        yield from (before + rest for rest in dict.fromkeys(shifted))


def _fails_alike(trial: Trial, failed: Trial) -> bool:
    return type(trial.error) is type(failed.error)


def _actions_of_handlers(trial: Trial) -> Counter[str]:
    """A scenario's own requests may differ: the SDK declares some things once for each process."""
    return Counter(one.action for one in trial.points if not one.action.startswith("scenario:"))
