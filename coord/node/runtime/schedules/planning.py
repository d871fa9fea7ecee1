"""The next step of one schedule: which due times have passed, and what becomes of them.

A step does bounded work. If more is overdue, its `next_ms` is in the past, and another follows."""

from __future__ import annotations

from dataclasses import replace
from itertools import islice
from typing import Final

from coord.common.cron import Calendar, CronError, Spliced, calendar_of
from coord.common.records import NamedTuple
from coord.core.schedules.firing import MAX_DUE_TIMES, FireSchedule
from coord.core.schedules.records import Backfill, Overlap, Schedule

_EFFORT: Final = 200  # cron times that a step counts
_COUNTED_MS: Final = 35 * 86_400_000  # before the catch-up window, for cron expressions


class Plan(NamedTuple):
    """A command, and roughly how many due times were computed for it."""

    command: FireSchedule
    effort: int


def plan(schedule: Schedule, now_ms: int) -> Plan:
    """Return the next step of a schedule that is due in the agenda. Regular due times go first."""
    backfill = schedule.backfill if schedule.regular_wake_ms > now_ms else None
    after_ms = schedule.after_ms if backfill is None else backfill.after_ms
    empty = FireSchedule(schedule.name[1], schedule.mod_revision, backfill is not None, after_ms)
    try:
        return _plan(schedule, backfill, replace(empty), now_ms)
    except CronError as error:
        empty.problem = f"{error} (upgrade the packages tzdata and cronsim on the leader)"
        return Plan(empty, _EFFORT)


def regular_calendar(schedule: Schedule) -> Calendar:
    """Return the due times of a schedule, including those that an earlier timing left overdue."""
    calendar = calendar_of(*schedule.timing)
    for timing, end_ms in reversed(schedule.earlier):
        calendar = Spliced(calendar_of(*timing), end_ms, calendar)
    return calendar


def _plan(
    schedule: Schedule, backfill: Backfill | None, command: FireSchedule, now_ms: int
) -> Plan:
    if backfill is None:
        calendar = regular_calendar(schedule)
    else:
        calendar = calendar_of(*(backfill.timing or schedule.timing))
    may_start = backfill is not None or _pass_over(schedule, calendar, command, now_ms)
    overlap = schedule.policy.overlap
    one_by_one = overlap == Overlap.QUEUE or (backfill is not None and overlap != Overlap.ALLOW)
    most = 1 if one_by_one else MAX_DUE_TIMES
    times: list[int] = []
    for due_ms in islice(calendar.after(command.passed_ms), most + 1):
        is_due = due_ms < backfill.end_ms if backfill else schedule.start_ms(due_ms) <= now_ms
        if not (may_start and is_due) or len(times) == most:
            command.next_ms = due_ms
            break
        times.append(due_ms)
    effort = 3 + len(times)
    if backfill is None and schedule.runs_only_latest and len(times) > 1:
        command.skipped += len(times) - 1
        command.passed_ms, times = times[-2], times[-1:]
    command.due_ms = tuple(times)
    counted = 0 if schedule.timing.every_ms else command.missed + command.skipped
    return Plan(command, effort + counted)


def _pass_over(schedule: Schedule, calendar: Calendar, command: FireSchedule, now_ms: int) -> bool:
    """Move the command past the due times that will not run. Return whether all were reached."""
    until_ms = schedule.missed_until_ms(now_ms)
    if schedule.timing.cron and 0 < schedule.next_ms < until_ms - _COUNTED_MS:
        # A clock that jumps by decades must not cost hours of counting.
        command.passed_ms, command.missed = until_ms - _COUNTED_MS, 1
    missed = calendar.count(command.passed_ms, until_ms, _EFFORT)
    command.passed_ms = missed.last_ms
    command.missed += missed.times
    if missed.more or not schedule.runs_only_latest:
        return not missed.more
    overdue = calendar.count(command.passed_ms, now_ms - schedule.policy.jitter_ms, _EFFORT)
    if overdue.times > 1:
        command.passed_ms, command.skipped = overdue.last_ms - 1, overdue.times - 1
    return not overdue.more
