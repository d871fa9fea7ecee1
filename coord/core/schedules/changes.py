"""Changes to the settings of a schedule, by a put or because another version has become current."""

from __future__ import annotations

from typing import Any, Final

from coord.common.released_messages import UNDECLARED
from coord.core.base.context import Context
from coord.core.base.levels import (
    CAUSES_LEVEL,
    DECLARATIONS_LEVEL,
    ISOLATION_LEVEL,
    RETRY_POLICY_LEVEL,
)
from coord.core.base.names import Name
from coord.core.base.request import Done
from coord.core.base.table import GivenRow
from coord.core.schedules.records import Declarer, Schedule, decode_schedule
from coord.core.schedules.state import ScheduleTables
from coord.core.tasks.retry_policy import POLICY_FIELDS
from coord.core.tasks.spec import StoredOptions

_MAX_EARLIER: Final = 16
_LATE_MS: Final = 60_000


def begin_change(tables: ScheduleTables, found: Schedule) -> Schedule:
    """Return a schedule for editing."""
    tables.leave(found)
    return tables.schedules.edit(found.name)


def end_change(ctx: Context, tables: ScheduleTables, schedule: Schedule) -> Done:
    """Give an edited schedule a new revision, and put it back on the agenda."""
    schedule.mod_revision = ctx.next_revision()
    tables.enter(schedule)
    return Done(ctx.revision)


def continue_from_now(ctx: Context, schedule: Schedule) -> None:
    """Drop overdue times. The position never moves back, even if the clock has."""
    schedule.after_ms = max(schedule.after_ms, ctx.wall_ms)
    schedule.next_ms = schedule.retry_ms = 0
    schedule.earlier = ()


def pause(ctx: Context, schedule: Schedule, reason: str, version: str = "") -> None:
    """Pause a schedule for an operator, or for the deploy of a `version`."""
    schedule.pause, schedule.paused_by = reason, version if ctx.level >= CAUSES_LEVEL else None


def is_retired(ctx: Context, schedule: Schedule) -> bool:
    """Return whether a deploy has paused a schedule, so that another deploy may resume it."""
    return ctx.level >= DECLARATIONS_LEVEL and schedule.retired_by is not None


def end_retirement(ctx: Context, schedule: Schedule, version: str) -> None:
    """Resume a schedule that a deploy has paused. It keeps the due times of the pause only if its
    declaration was merely late, as when the workers of a rolling deploy restart."""
    declarer, is_late = schedule.declarer, schedule.retired_by == version
    if declarer is not None and declarer.retired_ms:
        is_late = ctx.wall_ms - declarer.retired_ms < _LATE_MS
        schedule.declarer = declarer._replace(retired_ms=0)
    if not is_late:
        continue_from_now(ctx, schedule)
    schedule.pause = schedule.paused_by = None


def store(ctx: Context, tables: ScheduleTables, new: Schedule, version: str = "") -> str:
    """Create a schedule or replace its settings. Return the outcome for `SchedulePut`."""
    found = tables.schedules.get(new.name)
    if found is None:
        new.after_ms = ctx.wall_ms
        tables.schedules.insert(new.name, new)
        end_change(ctx, tables, new)
        return "created"
    was_retired = is_retired(ctx, found)
    is_same = _settings(found, ctx.level) == _settings(new, ctx.level)
    # A worker that restarts declares the same settings again, which does not make them its own.
    is_manual = new.is_manual or (found.is_manual and is_same)
    declarer = None if is_manual and not new.is_manual else new.declarer
    if is_same and found.author == new.author and not was_retired:
        if _merged(found.declarer, declarer) != found.declarer:
            schedule = begin_change(tables, found)
            schedule.declarer = _merged(found.declarer, declarer)
            end_change(ctx, tables, schedule)
        if is_manual and not found.is_manual:
            tables.schedules.edit(new.name).is_manual = True
            ctx.next_revision()
        return "unchanged"
    schedule = begin_change(tables, found)
    schedule.is_manual = is_manual
    if was_retired:
        end_retirement(ctx, schedule, version)
    schedule.declarer = _merged(schedule.declarer, declarer)
    if schedule.timing != new.timing:
        _end_timing(ctx, schedule)
    schedule.timing, schedule.policy, schedule.target = new.timing, new.policy, new.target
    if schedule.last_run and schedule.author != new.author and ctx.level >= ISOLATION_LEVEL:
        schedule.last_run = schedule.last_run._replace(is_inherited=True)
        schedule.older_runs = tuple(
            [one._replace(is_inherited=True) for one in schedule.older_runs]
        )
    schedule.payload, schedule.author = new.payload, new.author
    schedule.retry_ms = 0
    end_change(ctx, tables, schedule)
    return "updated"


def _merged(old: Declarer | None, new: Declarer | None) -> Declarer | None:
    """A put names only the queues. The applications that have adopted the schedule keep it."""
    return new if old is None or new is None else old._replace(queues=new.queues)


def _settings(one: Schedule, level: int) -> tuple[Any, ...]:
    """Return what a put compares, besides the author. An option that spells out its default does
    not count, except that it gives the task a retry policy."""
    target: Any = one.target
    if level >= DECLARATIONS_LEVEL and not target.definition:
        given = dict(target.options)
        defaults = StoredOptions()._asdict()
        if given.get("backoff_initial_ms", 0) > defaults["backoff_max_ms"]:
            del defaults["backoff_max_ms"]  # its default grows with the initial backoff
        options = [pair for pair in target.options if defaults.get(pair[0]) != pair[1]]
        has_policy = level >= RETRY_POLICY_LEVEL and any(map(given.get, POLICY_FIELDS))
        target = (target._replace(options=tuple(options)), has_policy)
    return (one.timing, one.policy, target, one.payload)


def _end_timing(ctx: Context, schedule: Schedule) -> None:
    """Keep the present timing for the overdue times and for a backfill."""
    if ctx.level < DECLARATIONS_LEVEL:
        continue_from_now(ctx, schedule)
        schedule.backfill = None
        return
    if schedule.backfill is not None and schedule.backfill.timing is None:
        schedule.backfill = schedule.backfill._replace(timing=schedule.timing)
    earlier = [one for one in schedule.earlier if one[1] > schedule.after_ms]
    if schedule.pause is not None or (not earlier and schedule.next_ms > ctx.wall_ms):
        continue_from_now(ctx, schedule)
        return
    if ctx.wall_ms > (earlier[-1][1] if earlier else schedule.after_ms):
        earlier[_MAX_EARLIER - 1 :] = [(schedule.timing, ctx.wall_ms)]
    schedule.earlier, schedule.next_ms = tuple(earlier), 0


def apply_declared(tables: ScheduleTables, ctx: Context, name: Name, row: GivenRow) -> None:
    """Apply a declaration whose rights and quotas were checked when it was made."""
    store(ctx, tables, decode_schedule(row)[1])


def retire(ctx: Context, tables: ScheduleTables, name: Name, version: str) -> None:
    """Pause a schedule that the current version does not declare, until it is stored again. One
    that was stored without a version belongs to no deploy, and continues."""
    found = tables.schedules.get(name)
    if found is not None and found.pause is None and not found.is_manual:
        schedule = begin_change(tables, found)
        pause(ctx, schedule, UNDECLARED + version, version)
        end_change(ctx, tables, schedule)
