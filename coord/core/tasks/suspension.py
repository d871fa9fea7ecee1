"""Tasks that wait in the middle of an attempt, and cost nobody a slot meanwhile.

The holder gives the task up, and the attempt goes on once the task is handed out again: it does not
count as another one. `coord.core.waits` decides when that is."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.base.request import EventKind
from coord.core.scheduling.limits.breakers import Result
from coord.core.tasks.account import resize
from coord.core.tasks.records import LastAttempt, Lease, Queue, Task, Wait
from coord.core.tasks.sizes import task_size
from coord.core.tasks.states import SUSPENDED
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import arm, enter, leave, wait_or_ready


def suspend(ctx: Context, tables: TaskTables, task: Task, lease: Lease, wait: Wait) -> None:
    """CLAIMED to SUSPENDED. `task` comes from `edit`. Its worker is told that the lease is over, in
    case the answer to its request is lost."""
    queue, token = tables.queues.edit(task.queue), task.token
    task.given_back = None
    lease.result = Result.RETURNED  # it costs nothing yet; whoever ends the attempt settles it
    leave(ctx, tables, queue, task)
    task.last_attempt = LastAttempt(lease.worker, task.attempt, ctx.wall_ms, "")
    task.wait = wait
    task.ready_at_ms = wait.ends_at_ms
    task.since_ms = ctx.now_ms
    task.mod_revision = ctx.next_revision()
    task.state = SUSPENDED
    enter(ctx, tables, queue, task)
    arm(ctx, task)
    resize(tables, queue, task, task_size(task, compact=False))
    ctx.emit(EventKind.TASK_LEASE_LOST, task.task_id, token)


def resume(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """SUSPENDED back to its queue, where it has its old place. Both come from `edit`."""
    leave(ctx, tables, queue, task)
    task.attempt -= 1  # whoever takes it goes on with this one
    wait_or_ready(ctx, tables, queue, task, ctx.now_ms)
