"""The command with which the leader reports the due times of a schedule.

It names the revision of the schedule that the times were computed from, and changes that revision.
So a repeated or outdated command, such as one from a former leader, is refused."""

from __future__ import annotations

from typing import Final

from coord.common.records import dataclass
from coord.core.base.access import Access, Need, Thing, Verb
from coord.core.base.authors import Author
from coord.core.base.bounds import check_utf8_size, invalid, too_large, validate_name
from coord.core.base.context import Context
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.request import Done
from coord.core.domain import CommandSpec
from coord.core.schedules.errors import schedule_not_found
from coord.core.schedules.records import MAX_TIME_MS, NEVER, Overlap, Problem, Schedule
from coord.core.schedules.runs import START_US, cancel_run, check_cancel, grants_of, start_run
from coord.core.schedules.state import MISSED, SKIPPED, ScheduleTables, schedule_tables
from coord.core.state import State

MAX_DUE_TIMES: Final = 32  # in one command
_MIN_RETRY_MS: Final = 1_000
_MAX_RETRY_MS: Final = 60_000
_BYTES_A_US: Final = 40  # a workflow may parse its input


@dataclass(slots=True)
class FireSchedule:
    """See coord.v1.FireScheduleRequest."""

    name: str
    mod_revision: int
    backfill: bool = False
    passed_ms: int = 0
    missed: int = 0
    skipped: int = 0
    due_ms: tuple[int, ...] = ()
    next_ms: int = 0
    problem: str = ""


def _validate(command: FireSchedule, level: int) -> Rejected | None:
    if len(command.due_ms) > MAX_DUE_TIMES:
        return too_large("due_ms", len(command.due_ms), MAX_DUE_TIMES, "items")
    times = [command.passed_ms, *command.due_ms, command.next_ms or MAX_TIME_MS]
    if times != sorted(set(times)) or times[-1] > MAX_TIME_MS:
        return invalid("due_ms", "due times must increase")
    return validate_name("name", command.name) or check_utf8_size(
        "problem", command.problem, LIMITS.max_error_bytes
    )


def _cost(state: State, namespace: str, command: FireSchedule) -> int:
    schedule = schedule_tables(state).schedules.get((namespace, command.name))
    size = 0 if schedule is None else len(schedule.payload)
    return len(command.due_ms) * (START_US + size // _BYTES_A_US)


def _starts_runs(command: FireSchedule) -> bool:
    return bool(command.due_ms) and not command.problem


def _fits(ctx: Context, schedule: Schedule, command: FireSchedule) -> bool:
    """Return whether the times follow the schedule's position, and none is still in the future."""
    if ctx.on_hold or command.mod_revision != schedule.mod_revision:
        return False
    times, backfill = command.due_ms, schedule.backfill
    if command.backfill:
        if backfill is None or backfill.held or command.passed_ms != backfill.after_ms:
            return False
        return not times or times[-1] < backfill.end_ms
    if schedule.pause is not None or command.passed_ms < schedule.after_ms:
        return False
    if command.passed_ms > schedule.after_ms:
        may_skip = command.skipped > 0 and schedule.runs_only_latest
        if command.passed_ms > (ctx.wall_ms if may_skip else schedule.missed_until_ms(ctx.wall_ms)):
            return False
    return not times or schedule.start_ms(times[-1]) <= ctx.wall_ms


def _fire(ctx: Context, tables: ScheduleTables, command: FireSchedule) -> Rejected | Done:
    name = ctx.name(command.name)
    found = tables.schedules.get(name)
    if found is None:
        return schedule_not_found(command.name)
    if not _fits(ctx, found, command):
        return invalid("due_ms", "the due times do not follow from the schedule's position")
    schedule = tables.schedules.edit(name)
    tables.leave(schedule)
    if command.backfill:
        _fire_backfill(ctx, tables, schedule, command)
    else:
        _fire_regular(ctx, tables, schedule, command)
    schedule.earlier = tuple([one for one in schedule.earlier if one[1] > schedule.after_ms])
    schedule.mod_revision = ctx.next_revision()
    tables.enter(schedule)
    return Done(ctx.revision)


def _fire_regular(
    ctx: Context, tables: ScheduleTables, schedule: Schedule, command: FireSchedule
) -> None:
    schedule.after_ms, schedule.retry_ms = command.passed_ms, 0
    schedule.missed += command.missed
    tables.add_to_total(MISSED, command.missed)
    _skip(tables, schedule, command.skipped)
    if command.problem and not command.due_ms:  # the leader cannot compute them
        schedule.next_ms = 0
        schedule.retry_ms = _note_problem(ctx, schedule, _refusal_by_leader(command))
        return
    for due_ms in command.due_ms:
        if not _handle_due_time(ctx, tables, schedule, command, due_ms):
            schedule.next_ms = due_ms
            return
        schedule.after_ms = due_ms
    schedule.next_ms = command.next_ms or NEVER


def _handle_due_time(
    ctx: Context, tables: ScheduleTables, schedule: Schedule, command: FireSchedule, due_ms: int
) -> bool:
    """Start or skip one due time. Return False if it remains due."""
    run = tables.open_run(schedule)
    if run is not None and tables.must_wait(schedule, run):
        return False
    if run is not None and schedule.policy.overlap == Overlap.SKIP:
        _skip(tables, schedule, 1)
        return True
    started = schedule.started
    refused = _start(ctx, tables, schedule, command, schedule.author, due_ms)
    if refused is not None:
        schedule.retry_ms = _note_problem(ctx, schedule, refused)
    return schedule.started > started


def _fire_backfill(
    ctx: Context, tables: ScheduleTables, schedule: Schedule, command: FireSchedule
) -> None:
    assert schedule.backfill is not None
    backfill = schedule.backfill._replace(retry_ms=0)
    refused = _refusal_by_leader(command) if command.problem else None
    is_complete = not 0 < command.next_ms < backfill.end_ms
    for due_ms in command.due_ms:
        if refused is not None or tables.open_run(schedule) is not None:
            is_complete = False
            break
        refused = _start(ctx, tables, schedule, command, backfill.author, due_ms)
        if refused is None:
            backfill = backfill._replace(after_ms=due_ms)
    if refused is not None:
        schedule.backfill = backfill._replace(retry_ms=_note_problem(ctx, schedule, refused))
    else:
        schedule.backfill = None if is_complete else backfill


def _start(
    ctx: Context,
    tables: ScheduleTables,
    schedule: Schedule,
    command: FireSchedule,
    author: Author | None,
    due_ms: int,
) -> Rejected | None:
    """Cancel the open run if there is one, and start the next unless that is still stopping."""
    if command.problem:
        return _refusal_by_leader(command)
    grants = grants_of(ctx, tables, author, schedule.target)
    if isinstance(grants, Rejected):
        return grants
    previous = tables.open_run(schedule)
    if previous is not None:
        if refused := check_cancel(ctx, tables, grants, previous):
            return refused
        cancel_run(ctx, tables, schedule, previous)
        if tables.open_run(schedule) is not None:
            return None
    node, ctx.caller = ctx.caller, grants
    run = start_run(ctx, tables, schedule, due_ms, is_backfill=command.backfill)
    ctx.caller = node
    if isinstance(run, Rejected):
        return run
    tables.add_run(ctx, schedule, run)
    return None


def _skip(tables: ScheduleTables, schedule: Schedule, count: int) -> None:
    schedule.skipped += count
    tables.add_to_total(SKIPPED, count)


def _refusal_by_leader(command: FireSchedule) -> Rejected:
    return Rejected(Reason.QUOTA_EXCEEDED, command.problem)


def _note_problem(ctx: Context, schedule: Schedule, refusal: Rejected) -> int:
    """Record a refused start, and return when to try again. The delay doubles."""
    since_ms = ctx.wall_ms if schedule.problem is None else schedule.problem.since_ms
    schedule.problem = Problem(refusal, since_ms)
    return ctx.wall_ms + min(max(ctx.wall_ms - since_ms, _MIN_RETRY_MS), _MAX_RETRY_MS)


FIRE: Final = CommandSpec(
    FireSchedule,
    _fire,
    access=Access("fire schedule", (Need(Verb.MANAGE, Thing.CLUSTER),), audited=lambda _: False),
    validate=_validate,
    cost=_cost,
    grows=_starts_runs,
)
