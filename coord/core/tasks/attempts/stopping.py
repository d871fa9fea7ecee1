"""Attempts that the cluster has ended, but whose work may still run under a lock.

Such an attempt is *stopping*. Its retry waits, and so do the locks of its task and of the tasks
that have called it. Requests with its token are refused like any stale ones, but a heartbeat
prolongs the wait by one lease, and a release ends it. The wait also ends with that lease or the
worker's session, and when an operator has released all of those locks.

The cleanups of its task and of those callers wait for it in the same way."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from coord.core.base.context import Context
from coord.core.base.legacy_messages import running_work
from coord.core.base.levels import STOPPING_LEVEL
from coord.core.locks.blocks import Stopping
from coord.core.locks.of_runs import holds_lock
from coord.core.sessions.liveness import is_open, is_open_here
from coord.core.sessions.state import SessionEnd
from coord.core.tasks.accounting import grow_task
from coord.core.tasks.records import Task
from coord.core.tasks.states import SCHEDULED
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import arm, requeue

STOPPING_TIMER: Final = 342  # ident: serial; also the kind under which the session holds it
_MAX_CALLERS: Final = 32
_MAX_WORK_CHARS: Final = 100
_MAX_ERROR_CHARS: Final = 1_024


def begin(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Start the wait, if one is needed. Call this before taking a task from its worker."""
    lease, blocks = task.lease, tables.locks.blocks
    is_awaited = tables.family.controls.is_awaited(task.serial)
    if lease is None or not (blocks.rows.size or is_awaited) or ctx.level < STOPPING_LEVEL:
        return
    until_ms, session_id = lease.expires_at_ms, lease.session_id
    owners = [one for one in _callers(tables, task) if holds_lock(tables.locks, one, task.token)]
    owners += [task.serial] if holds_lock(tables.locks, task.serial) else []
    is_alive = until_ms > ctx.now_ms and is_open(ctx, tables.sessions, session_id)
    if (owners or is_awaited) and is_alive:
        row = Stopping(tuple(owners), task.token, session_id, lease.worker, lease.ttl_ms, until_ms)
        blocks.stopping.insert(task.serial, row)
        index(ctx, tables, task.serial, row)


def is_under_lock(level: int, tables: TaskTables, task: Task) -> bool:
    """Return whether a cleanup or a caller's lock may come to wait for a new attempt."""
    blocks = tables.locks.blocks
    may_wait = blocks.rows.size > 0 and level >= STOPPING_LEVEL
    is_awaited = tables.family.controls.is_awaited(task.serial)
    return is_awaited or (may_wait and any(map(blocks.count, _callers(tables, task))))


def _callers(tables: TaskTables, task: Task) -> Iterator[int]:
    """Yield the serials of a task's callers, the last of which may have been purged."""
    serial = task.serial
    for _ in range(_MAX_CALLERS):
        if (child := tables.tasks.get(serial)) is not None and child.flow is not None:
            serial = tables.flows.outermost(child)
        if (link := tables.family.links.get(serial)) is None or not link.called:
            return
        yield (serial := link.parent)


def index(ctx: Context, tables: TaskTables, serial: int, row: Stopping) -> None:
    """Enter a row into the derived data."""
    ctx.timers.arm(STOPPING_TIMER, serial, row.until_ms)
    tables.sessions.hold(row.session_id, STOPPING_TIMER, serial)
    for owner in row.owners:
        tables.locks.blocks.awaited.add((owner, serial))


def may_report(ctx: Context, tables: TaskTables, serial: int, token: int) -> bool:
    """Return whether a token is that of a stopping attempt of the caller."""
    row = tables.locks.blocks.stopping.get(serial)
    return (
        row is not None
        and row.token == token
        and row.until_ms > ctx.now_ms
        and is_open_here(ctx, tables.sessions, row.session_id)
        and tables.sessions.sessions[row.session_id].belongs_to(ctx.caller)
    )


def prolong(ctx: Context, tables: TaskTables, serial: int) -> None:
    """Wait for one more lease."""
    row = tables.locks.blocks.stopping.edit(serial)
    row.until_ms = ctx.now_ms + row.ttl_ms
    ctx.timers.arm(STOPPING_TIMER, serial, row.until_ms)
    _move_retry(ctx, tables, serial, row.retry_at_ms(ctx.now_ms))
    finish_if_unlocked(ctx, tables, serial)


def finish_if_unlocked(ctx: Context, tables: TaskTables, serial: int) -> None:
    """End the wait, if there is one and no lock or cleanup is left to wait for it."""
    row = tables.locks.blocks.stopping.get(serial)
    if row is None or tables.family.controls.is_awaited(serial):
        return
    if not any(holds_lock(tables.locks, one) for one in row.owners):
        finish(ctx, tables, serial)


def finish(ctx: Context, tables: TaskTables, serial: int, why: SessionEnd | None = None) -> None:
    """End the wait. `coord.core.run_locks.jobs` then releases the locks that it has held back."""
    blocks = tables.locks.blocks
    row = blocks.stopping.remove(serial)
    ctx.timers.disarm(STOPPING_TIMER, serial)
    tables.sessions.let_go(row.session_id, STOPPING_TIMER, serial)
    for owner in row.owners:
        blocks.awaited.remove((owner, serial))
        if not blocks.awaited_by(owner):
            blocks.review((owner, 0))
    tables.family.controls.review(serial)
    _move_retry(ctx, tables, serial, row.ready_at_ms)


def _move_retry(ctx: Context, tables: TaskTables, serial: int, ready_at_ms: int) -> None:
    if serial not in tables.tasks or tables.tasks[serial].state is not SCHEDULED:
        return
    task = tables.tasks.edit(serial)
    if ready_at_ms > ctx.now_ms:
        task.ready_at_ms = ready_at_ms
        arm(ctx, task)
    else:
        requeue(ctx, tables, tables.queues.edit(task.queue), task, 0)


def note_error(tables: TaskTables, serial: int, error: str) -> None:
    """Keep a worker's report that it still waits for work of a task, or has given up."""
    if (work := running_work(error)) is not None:
        if serial in (rows := tables.locks.blocks.stopping):
            rows.edit(serial).work = work[:_MAX_WORK_CHARS]
    elif error and serial in tables.tasks:
        task, error = tables.tasks.edit(serial), error[:_MAX_ERROR_CHARS]
        grow_task(tables, task, len(error) - len(task.stop_error))
        task.stop_error = error
