"""The jobs that end the waits of `coord.core.tasks.covering`, and that give up a dead run after its
`clean_up_after_ms`. They look at the present state, so their delay does not matter."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import POSTPONED_WORK_LEVEL
from coord.core.children.postponed import is_postponed
from coord.core.children.state import ChildTables
from coord.core.locks.blocks import MAX_WAIT_MS
from coord.core.tasks.covering import pass_turns, review_waiters, set_covers, waits_of, yield_key
from coord.core.tasks.lifecycle.deadlines import give_up
from coord.core.tasks.records import Task
from coord.core.tasks.states import SCHEDULED
from coord.core.tasks.tables import TaskTables

_MAX_EXAMINED: Final = 32  # descendants, in one step


def review_waits(ctx: Context, tables: ChildTables, serial: int) -> None:
    """End the waits for a task or workflow, and those of its own turns, if they have no reason."""
    tasks, controls = tables.tasks, tables.family.controls
    review_waiters(ctx, tasks, serial)
    if serial in controls.exiting and controls.exiting[serial] <= ctx.now_ms:
        give_up(ctx, tasks, serial)
        return  # it is due again once the cancellation has reached its descendants
    is_idle = serial in controls.covered and not tables.is_unfinished(serial)
    if is_idle and not _cleans_up_in_time(ctx, tasks, serial):
        set_covers(tasks, serial, ())
    _skip_postponed(ctx, tables, serial)
    if serial not in controls.kept:
        return
    if not tasks.locks.blocks.working_under((serial, 0)):
        pass_turns(ctx, tasks, serial)
        return
    active = [serial]
    for one in active:
        below = controls.active.index.between((one, 0), (one + 1, 0))
        active += [child for _, child in islice(below, _MAX_EXAMINED - len(active))]
        if one in tasks.tasks:
            yield_key(ctx, tasks, tasks.tasks[one])


def _skip_postponed(ctx: Context, tables: ChildTables, serial: int) -> None:
    """Stop waiting for one ended run below which nothing can happen before the wait expires."""
    controls = tables.family.controls
    for at, until_ms in waits_of(ctx, tables.tasks, serial):
        run = tables.tasks.locks.blocks.working_under(at)
        if run in controls.exits and is_postponed(ctx, tables, run, until_ms):
            others = tuple([one for one in controls.covered[run] if one != at])
            set_covers(tables.tasks, run, others)
            controls.make_due(serial)  # for the next one
            return


def _cleans_up_in_time(ctx: Context, tables: TaskTables, run: int) -> bool:
    """Return whether a run has a cleanup under way, or one that is due before a wait would end.
    Cleanups run one at a time and innermost first, so a delayed one delays all that follow it."""
    controls = tables.family.controls
    if run not in controls.exits and run not in controls.exiting:
        return False
    if ctx.level >= POSTPONED_WORK_LEVEL and _is_cleaning_up(tables, run):
        return True  # `_skip_postponed` decides, because it looks at all of the cleanup's work
    kept = [controls.kept.get(owner) for owner, number in controls.covered[run] if not number]
    until_ms = max([one.until_ms for one in kept if one], default=ctx.now_ms + MAX_WAIT_MS)
    due_ms, serial = controls.exiting.get(run) or ctx.now_ms, run
    for _ in range(_MAX_EXAMINED):
        child = controls.active.newest(serial) or (
            controls.pending.newest(serial) if serial in controls.exits else 0
        )
        if not child:
            break
        if _is_delayed(ctx, tables, tables.tasks.get(serial := child), ctx.now_ms, until_ms):
            return False
    child, pending = controls.active.newest(run), controls.pending.newest(run)
    if not pending or tables.family.is_cleanup(child):
        return child > 0
    return due_ms < until_ms and not _is_delayed(
        ctx, tables, tables.tasks.get(pending), due_ms, until_ms
    )


def _is_cleaning_up(tables: TaskTables, run: int) -> bool:
    child = tables.family.controls.active.newest(run)
    task = tables.tasks.get(child)  # a cleanup may be purged before its children end
    return tables.family.is_cleanup(child) and task is not None and task.token > 0


def _is_delayed(
    ctx: Context, tables: TaskTables, task: Task | None, due_ms: int, until_ms: int
) -> bool:
    if task is None or task.finished or task.token or not tables.family.is_cleanup(task.serial):
        return False
    start_ms = task.ready_at_ms if task.state is SCHEDULED else 0
    if task.serial in tables.family.controls.pending.rows:
        start_ms = due_ms + task.options.delay_ms
    return max(start_ms, ctx.now_ms + task.options.not_before_unix_ms - ctx.wall_ms) >= until_ms
