"""Reads of schedules: listings, and why a schedule starts no runs."""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.names import end_of
from coord.core.base.paging import Step
from coord.core.base.refusal import Rejected
from coord.core.base.sentences import duration_text
from coord.core.schedules.records import Overlap, Schedule
from coord.core.schedules.runs import run_id_of
from coord.core.schedules.state import is_blocked, schedule_tables
from coord.core.state import State

_CLOCK_SLACK_MS: Final = 60_000


class Status(NamedTuple):
    """See `state` and `explanation` in coord.v1.ScheduleInfo."""

    state: str
    explanation: str = ""


def list_step(state: State, namespace: str, prefix: str, count: int, after: str) -> Step:
    """Return up to `count` schedules with a prefix whose names sort after `after`."""
    table = schedule_tables(state).schedules
    low, inclusive = (namespace, max(after, prefix)), (after < prefix, False)
    names = islice(table.keys_between(low, end_of(namespace), inclusive=inclusive), count)
    found = [table[name] for name in names if name[1].startswith(prefix)]
    return Step(tuple(found), found[-1].name[1] if found else after, len(found) < count)


def status_of(
    state: State, schedule: Schedule, next_ms: int, now_ms: int, text_of: Callable[[Rejected], str]
) -> Status:
    """Explain a schedule whose next due time is `next_ms`."""
    tables, problem = schedule_tables(state), schedule.problem
    refused = "" if problem is None else f"a run cannot start: {text_of(problem.refusal)}"
    if schedule.pause is not None:
        why = f"paused: {schedule.pause}" if schedule.pause else "paused"
        return Status("paused", f"{why}; {refused}" if refused and is_blocked(schedule) else why)
    if state.ctx.on_hold:
        why = "the cluster was restored, and starts no runs until `coord cluster resume`"
        return Status("on_hold", why)
    if refused and is_blocked(schedule):
        return Status("blocked", refused)
    run = tables.open_run(schedule)
    if run is not None and 0 < next_ms <= now_ms and tables.must_wait(schedule, run):
        late = duration_text(now_ms - next_ms)
        return Status("waiting", f"the run that was due {late} ago waits for {run_id_of(run)}")
    if run is not None and schedule.backfill is not None:
        return Status("waiting", f"the backfill waits for {run_id_of(run)}")
    skips = run is not None and not run.is_backfill and schedule.policy.overlap == Overlap.SKIP
    if run is not None and skips and schedule.skipped and schedule.after_ms > run.due_ms:
        return Status("waiting", f"due times are skipped until {run_id_of(run)} has finished")
    if schedule.after_ms > now_ms + _CLOCK_SLACK_MS:
        return Status(
            "waiting",
            f"the leader's clock was set back, and the due times of the next "
            f"{duration_text(schedule.after_ms - now_ms)} have already been handled: to run them "
            "again, delete the schedule and put it again",
        )
    return Status("active")
