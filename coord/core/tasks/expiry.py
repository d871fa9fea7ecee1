"""What happens to a task by itself when time moves."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.scheduling.affinity import opened
from coord.core.scheduling.needs import Needs
from coord.core.sessions.liveness import is_open
from coord.core.tasks.attempts import lose_lease, time_out_attempt, time_out_task, time_out_waiting
from coord.core.tasks.causes import Cause
from coord.core.tasks.commands import (
    CancelTask,
    ChargeTask,
    CompleteTasks,
    FailTasks,
    HeartbeatTasks,
    ReleaseTasks,
    RetryTask,
    ReturnLimit,
    SubmitTasks,
    TakeLimit,
)
from coord.core.tasks.keys import gates_for
from coord.core.tasks.kinds import TASK_TIMER
from coord.core.tasks.ranks import change_needs
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.states import READY, SUSPENDED
from coord.core.tasks.suspension import resume
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import (
    announce_ready,
    arm,
    forget,
    is_overdue,
    leave,
    wait_or_ready,
)


def expire_task(ctx: Context, tables: TaskTables, serial: int) -> None:
    """The timer of a task has run out."""
    _task_due(ctx, tables, tables.tasks[serial])


def settle_held(
    ctx: Context,
    tables: TaskTables,
    command: HeartbeatTasks | CompleteTasks | FailTasks | ReleaseTasks,
    session_id: int,
) -> None:
    """The tasks that their holder names."""
    for item in command.items:
        settle_task(ctx, tables, serial_of(item.task_id))


def settle_named(
    ctx: Context,
    tables: TaskTables,
    command: TakeLimit | ReturnLimit | ChargeTask | CancelTask | RetryTask,
    session_id: int,
) -> None:
    """The task of the command."""
    settle_task(ctx, tables, serial_of(command.task_id))


def settle_known(ctx: Context, tables: TaskTables, command: SubmitTasks, session_id: int) -> None:
    """The tasks whose idempotency keys are submitted again, and the oldest ones of concurrency keys
    whose strategy looks at them; and the parent."""
    if command.parent is not None:
        settle_task(ctx, tables, serial_of(command.parent.task_id))
    for spec in command.tasks:
        queue, needs = tables.queues.get(ctx.name(spec.queue)), spec.needs
        if queue is None:
            continue
        if spec.idempotency_key in queue.known_keys:
            settle_task(ctx, tables, queue.known_keys[spec.idempotency_key])
        if needs is not None and needs.concurrency_strategy:
            key = needs.concurrency_key
            if queue.keyed.count(key):
                settle_task(ctx, tables, queue.keyed.oldest(key))


def settle_task(ctx: Context, tables: TaskTables, serial: int) -> None:
    """Do everything that is overdue for one task."""
    while (task := tables.tasks.get(serial)) is not None and task.queue[0] == ctx.namespace:
        deadline = ctx.timers.deadline_of(TASK_TIMER, serial)
        if deadline is not None and deadline <= ctx.now_ms:
            _task_due(ctx, tables, task)
        elif task.lease is not None and not is_open(ctx, tables.sessions, task.lease.session_id):
            lose_lease(ctx, tables, serial, Cause.SESSION_EXPIRED)
        else:
            return


def _task_due(ctx: Context, tables: TaskTables, task: Task) -> None:
    """The strictest first: what kills the task before what ends one attempt."""
    now_ms, serial, options, lease = ctx.now_ms, task.serial, task.options, task.lease
    if task.finished:
        forget(ctx, tables, serial)
    elif 0 < task.dies_at_ms <= now_ms:
        time_out_task(ctx, tables, serial)
    elif task.state is READY:
        if is_overdue(ctx, task):
            time_out_waiting(ctx, tables, task)
        elif task.needs is not None:
            _open_to_all(ctx, tables, task, task.needs)
    elif task.state is SUSPENDED:
        resume(ctx, tables, tables.queues.edit(task.queue), tables.tasks.edit(serial))
    elif lease is None:
        _time_has_come(ctx, tables, task)
    elif 0 < lease.attempt_ends_at_ms <= now_ms:
        time_out_attempt(ctx, tables, serial, Cause.ATTEMPT_TIMEOUT, options.attempt_timeout_ms)
    elif 0 < lease.progress_due_at_ms <= now_ms:
        time_out_attempt(ctx, tables, serial, Cause.NO_PROGRESS, options.progress_timeout_ms)
    else:
        lose_lease(ctx, tables, serial, Cause.NO_HEARTBEAT, lease.ttl_ms)


def _open_to_all(ctx: Context, tables: TaskTables, task: Task, needs: Needs) -> None:
    """Let any worker take a task that has waited long enough for its own."""
    task, queue = tables.tasks.edit(task.serial), tables.queues.edit(task.queue)
    gates = gates_for(tables.scheduling, task)
    change_needs(queue, task, tables.share_needs(opened(needs)), gates)
    arm(ctx, task)
    announce_ready(ctx, queue)


def _time_has_come(ctx: Context, tables: TaskTables, task: Task) -> None:
    """A scheduled task becomes ready once both its cluster time and its calendar time are here."""
    task = tables.tasks.edit(task.serial)
    if task.options.not_before_wall_ms > ctx.wall_ms:
        task.ready_at_ms = 0
        arm(ctx, task)
        return
    queue = tables.queues.edit(task.queue)
    leave(ctx, tables, queue, task)
    wait_or_ready(ctx, tables, queue, task, task.ready_at_ms)
