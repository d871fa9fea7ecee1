"""Tasks that nobody can claim for now: suspended by their handlers, or halted by their workflows.

A handler that waits gives up its task and its slot. The same attempt continues when the task is
claimed again; `coord.core.waits` decides when that is.

When a workflow is paused or stopped, its flag takes effect immediately. Its tasks leave the backlog
of their queue a few at a time, or when a claim reaches them."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.base.levels import CONTROLS_LEVEL, STALE_PARKING_LEVEL
from coord.core.base.request import EventKind
from coord.core.scheduling.limits.breakers import Result
from coord.core.tasks.accounting import resize, task_size
from coord.core.tasks.causes import Cause, note_cause
from coord.core.tasks.covering import keeper_ahead, review_waiters
from coord.core.tasks.flows import Halt
from coord.core.tasks.holding import holding_pause
from coord.core.tasks.lifecycle.ending import cancel
from coord.core.tasks.mail import mailbox_in
from coord.core.tasks.pinning import loosen
from coord.core.tasks.queues.exclusion import change_gate, is_at_wrong_gate
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.records import LastAttempt, Lease, Task, Wait
from coord.core.tasks.states import READY, SUSPENDED
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import arm, enter, leave, requeue, wait_or_ready


def suspend(ctx: Context, tables: TaskTables, task: Task, lease: Lease, wait: Wait) -> None:
    """CLAIMED to SUSPENDED. `task` comes from `edit`. Its worker is notified that the lease has
    ended, in case the reply to its request is lost."""
    queue, token = tables.queues.edit(task.queue), task.token
    task.given_back = None
    task.dialect = lease.dialect or task.dialect  # the end of the wait will be in its journal
    if task.pin is not None and task.pin.is_new and any(map(mailbox_in, wait.names)):
        loosen(ctx, tables, task)
    else:
        tables.releases.note_progress(ctx.level, task)
    task.is_behind = False  # the newest code gets the first try when the wait has ended
    lease.result = Result.RETURNED  # it costs nothing yet; whoever ends the attempt settles it
    leave(ctx, tables, queue, task)
    if tables.recorder is not None:
        tables.recorder.task_suspended()
    task.last_attempt = LastAttempt(lease.worker, task.attempt, ctx.wall_ms, "")
    task.wait = wait
    task.ready_at_ms = wait.ends_at_ms
    task.since_ms = ctx.now_ms
    task.mod_revision = ctx.next_revision()
    task.state = SUSPENDED
    if ctx.level >= STALE_PARKING_LEVEL:
        task.parked = False
    tables.mail.suspended(task)
    has_holders = tables.key_holders and task.serial in tables.family.children
    if (tables.locks.blocks.rows.size or has_holders) and not wait.ends_at_ms:
        tables.locks.blocks.review((task.serial, 0))  # it may complete a deadlock
    if tables.family.controls.covered.size:
        review_waiters(ctx, tables, task.serial)
    enter(ctx, tables, queue, task)
    arm(ctx, task)
    resize(tables, queue, task, task_size(task, compact=False))
    ctx.emit(EventKind.TASK_LEASE_LOST, task.task_id, token)


def is_halted(tables: TaskTables, task: Task) -> bool:
    """Return whether a ready task is withheld from all workers."""
    if task.needs is not None and task.needs.hold_limit > 1 and is_at_wrong_gate(tables, task):
        return True
    if tables.family.controls.pauses.size and holding_pause(tables, task):
        return True
    if tables.family.controls.kept.size and keeper_ahead(tables, task):
        return True
    if task.flow is None or not tables.flows.halted:
        return False
    return bool(tables.flows.halt_of(task) != Halt.NONE)


def halt_at_claim(ctx: Context, tables: TaskTables, task: Task) -> bool:
    """Remove a halted task that a claim has reached from its queue. Return False if this entry has
    used up its expiry budget."""
    if not ctx.expiries_left:
        return False
    ctx.expiries_left -= 1
    halt(ctx, tables, task)
    return True


def halt(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Remove a halted task from its queue. Cancel it if its workflow is stopped; park it if it is
    ready, and its workflow or an ancestor is paused, or an earlier run keeps its turn."""
    queue = tables.queues.edit(task.queue)
    how = Halt.NONE if task.flow is None else tables.flows.halt_of(task)
    if how == Halt.STOPPED:
        stop_task(ctx, tables, task)
    elif how == Halt.PAUSED and task.state is READY:
        _park(ctx, tables, queue, tables.tasks.edit(task.serial))
    elif task.state is READY and (holding_pause(tables, task) or keeper_ahead(tables, task)):
        requeue(ctx, tables, queue, tables.tasks.edit(task.serial), 0)
    elif is_at_wrong_gate(tables, task):
        change_gate(ctx, tables, task.serial)


def stop_task(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Cancel an unfinished task because its workflow does not need it any more."""
    task = tables.tasks.edit(task.serial)
    note_cause(ctx, task, Cause.WORKFLOW_STOPPED)
    cancel(ctx, tables, tables.queues.edit(task.queue), task)


def _park(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """READY to SUSPENDED, because its workflow is paused. It keeps its place in the order."""
    leave(ctx, tables, queue, task)
    task.state, task.parked = SUSPENDED, True
    task.ready_at_ms = 0
    task.since_ms = ctx.now_ms
    task.mod_revision = ctx.next_revision()
    enter(ctx, tables, queue, task)
    arm(ctx, task)
    resize(tables, queue, task, task_size(task, compact=False))


def is_parked(ctx: Context, task: Task) -> bool:
    """Return whether a task is to return to its queue when its workflow continues."""
    return task.parked and (task.state is SUSPENDED or ctx.level < STALE_PARKING_LEVEL)


def unpark(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """SUSPENDED back to READY, because its workflow continues."""
    leave(ctx, tables, queue, task)
    task.parked = task.parked and ctx.level >= CONTROLS_LEVEL  # `wait_or_ready` then decides
    wait_or_ready(ctx, tables, queue, task, ctx.now_ms)
