"""Leases and timeouts: who holds a task, and what happens to a task when time passes or its holder
is lost."""

from __future__ import annotations

from typing import Final

from coord.common.causes import ReturnCause
from coord.common.records import NamedTuple
from coord.core.base.access import Thing, Verb
from coord.core.base.context import Caller, Context
from coord.core.base.levels import EMBEDDED_LEVEL, LOST_LEASES_LEVEL
from coord.core.base.refusal import Rejected, stale_token
from coord.core.base.request import EventKind
from coord.core.scheduling.affinity import opened
from coord.core.scheduling.limits.breakers import Result
from coord.core.scheduling.needs import Needs
from coord.core.sessions.liveness import is_open
from coord.core.sessions.state import SessionEnd
from coord.core.tasks.attempts import stopping
from coord.core.tasks.attempts.reservations import gates_for
from coord.core.tasks.attempts.retrying import (
    end_failed_attempt,
    give_up,
    lost_leases_allowed,
    return_delay_ms,
    try_again,
)
from coord.core.tasks.attempts.suspension import suspend
from coord.core.tasks.causes import Cause, cause_of, note_cause
from coord.core.tasks.errors import task_finished, task_not_claimed, task_not_found
from coord.core.tasks.flows import Halt
from coord.core.tasks.holding import holding_pause
from coord.core.tasks.lifecycle.ending import end, forget_but_key
from coord.core.tasks.lifecycle.waking import Wakeup, wake
from coord.core.tasks.parking import note_return
from coord.core.tasks.queues.ranks import change_needs
from coord.core.tasks.records import TASK_TIMER, Lease, Task, serial_of
from coord.core.tasks.retention import extend_task
from coord.core.tasks.states import DEAD, READY, SUSPENDED
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import (
    announce_ready,
    arm,
    is_overdue,
    leave,
    requeue,
    wait_or_ready,
)

_RESTORED: Final = "the cluster was restored"  # stored, so it must not change
_EXITED: Final = "its process has exited"  # likewise
_SCRIPT_LABEL: Final = ("started_by", "agent.run")


class ItemOutcome(NamedTuple):
    """The outcome for one task: applied, unless it is `rejected`. `state` is the task's state
    afterwards, or 0 for an unknown task."""

    state: int
    revision: int
    rejected: Rejected | None = None


def held_under(
    ctx: Context, tables: TaskTables, task_id: str, token: int
) -> tuple[Task, Lease] | ItemOutcome:
    """Return the task, for editing, and its lease if the token is current. Otherwise return the
    refusal."""
    serial = serial_of(task_id)
    task = tables.tasks.get(serial)
    if task is None or task.queue[0] != ctx.namespace:
        return ItemOutcome(0, 0, task_not_found(task_id))
    if ctx.caller is not None:
        refused = check_holder(ctx.caller, tables, task, token)
        if refused is not None:
            return ItemOutcome(0, 0, refused)
    lease = task.lease
    if lease is not None and token == task.token:
        return tables.tasks.edit(serial), lease
    return ItemOutcome(int(task.state), task.mod_revision, not_held(task, token))


def check_holder(caller: Caller, tables: TaskTables, task: Task, token: int) -> Rejected | None:
    """Return the refusal for a caller that neither holds a lease nor manages its queue. It reveals
    nothing about the lease, and nothing about the task unless the caller may work on the queue."""
    if not caller.may(Verb.WORK, Thing.QUEUE, task.queue):
        return task_not_found(task.task_id)
    if task.lease is None:
        return None
    session = tables.sessions.sessions[task.lease.session_id]
    if session.belongs_to(caller) or (
        caller.ends_with(task.serial) and session.user == caller.user
    ):
        return None
    if caller.may(Verb.MANAGE, Thing.QUEUE, task.queue):
        return None
    return stale_token(("task_id", task.task_id), token, 0)


def not_held(task: Task, token: int) -> Rejected:
    """Return the refusal for a token under which the task is not held."""
    if task.finished:
        return task_finished(task)
    if task.lease is not None:
        return stale_token(("task_id", task.task_id), token, task.token)
    if 0 < token <= task.token:
        return stale_token(("task_id", task.task_id), token, 0)
    return task_not_claimed(task, token)


def note_progress(ctx: Context, task: Task, lease: Lease) -> None:
    """Restart the progress timeout of a lease, unless a live wait has stopped it. The caller arms
    the task."""
    if lease.progress_due_at_ms and lease.wait is None:
        lease.progress_due_at_ms = ctx.now_ms + task.options.progress_timeout_ms


def postpone_timeouts(ctx: Context, task: Task, lease: Lease, paused_ms: int) -> None:
    """Exclude a pause from an attempt's timeouts. Neither moves further away than its full length
    plus one lease, so time cannot be saved up. The caller arms the task."""
    if lease.wait is not None:  # they start again after a live wait
        return
    options, from_ms = task.options, ctx.now_ms + lease.ttl_ms
    if due_ms := lease.attempt_ends_at_ms:
        lease.attempt_ends_at_ms = min(due_ms + paused_ms, from_ms + options.attempt_timeout_ms)
    if due_ms := lease.progress_due_at_ms:
        lease.progress_due_at_ms = min(due_ms + paused_ms, from_ms + options.progress_timeout_ms)


def expire_task(ctx: Context, tables: TaskTables, serial: int) -> None:
    """Handle the timer of a task."""
    _task_due(ctx, tables, tables.tasks[serial])


def settle_task(ctx: Context, tables: TaskTables, serial: int) -> None:
    """Do everything that is overdue for one task."""
    while (task := tables.tasks.get(serial)) is not None and task.queue[0] == ctx.namespace:
        deadline = ctx.timers.deadline_of(TASK_TIMER, serial)
        if deadline is not None and deadline <= ctx.now_ms:
            _task_due(ctx, tables, task)
        elif task.lease is not None and not is_open(ctx, tables.sessions, task.lease.session_id):
            _lose_lease(ctx, tables, serial, Cause.SESSION_EXPIRED)
        else:
            return


def _task_due(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Check what ends the task before what ends only one attempt."""
    now_ms, serial, options, lease = ctx.now_ms, task.serial, task.options, task.lease
    if task.finished:
        if not extend_task(ctx, tables, task):
            forget_but_key(ctx, tables, task)
    elif 0 < task.dies_at_ms <= now_ms:
        _time_out_task(ctx, tables, serial)
    elif task.state is READY:
        if is_overdue(ctx, task):
            time_out_waiting(ctx, tables, task)
        elif task.needs is not None:
            _open_to_all(ctx, tables, task, task.needs)
    elif tables.family.controls.awaits_turn(serial):
        _time_out_held(ctx, tables, task)
    elif task.state is SUSPENDED:
        wake(ctx, tables, tables.tasks.edit(serial), Wakeup.TIMER)
    elif lease is None:
        _time_has_come(ctx, tables, task)
    elif 0 < lease.attempt_ends_at_ms <= now_ms:
        _time_out_attempt(ctx, tables, serial, Cause.ATTEMPT_TIMEOUT, options.attempt_timeout_ms)
    elif 0 < lease.progress_due_at_ms <= now_ms:
        _time_out_attempt(ctx, tables, serial, Cause.NO_PROGRESS, options.progress_timeout_ms)
    else:
        _lose_lease(ctx, tables, serial, Cause.NO_HEARTBEAT, lease.ttl_ms)


def _time_out_held(ctx: Context, tables: TaskTables, task: Task) -> None:
    """End a task that has waited too long for its turn, unless a pause has stopped its timeout."""
    is_halted = task.flow is not None and tables.flows.halt_of(task) != Halt.NONE
    if is_halted or holding_pause(tables, task):
        task = tables.tasks.edit(task.serial)
        task.ready_at_ms = 0
        arm(ctx, task)
    else:
        time_out_waiting(ctx, tables, task)


def _open_to_all(ctx: Context, tables: TaskTables, task: Task, needs: Needs) -> None:
    """Let any worker take a task that has waited long enough for its own."""
    task, queue = tables.tasks.edit(task.serial), tables.queues.edit(task.queue)
    gates = gates_for(tables.scheduling, task)
    change_needs(queue, task, tables.share_needs(opened(needs)), gates)
    arm(ctx, task)
    announce_ready(ctx, queue)


def _time_has_come(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Make a scheduled task ready once both its cluster time and its calendar time have come."""
    task = tables.tasks.edit(task.serial)
    if task.options.not_before_unix_ms > ctx.wall_ms:
        task.ready_at_ms = 0
        arm(ctx, task)
        return
    queue = tables.queues.edit(task.queue)
    leave(ctx, tables, queue, task)
    wait_or_ready(ctx, tables, queue, task, task.ready_at_ms)


def lose_held(ctx: Context, tables: TaskTables, serial: int, how: SessionEnd) -> None:
    """Handle the end of the holder's session."""
    if _suspend_if_waiting(ctx, tables, serial):
        return
    if how is SessionEnd.RESTORED:
        take_back(ctx, tables, serial, _RESTORED)
    elif ctx.level >= EMBEDDED_LEVEL and _is_loss_free(tables, tables.tasks[serial]):
        take_back(ctx, tables, serial, _EXITED)
    else:
        _lose_lease(ctx, tables, serial, cause_of(how))


def _suspend_if_waiting(ctx: Context, tables: TaskTables, serial: int) -> bool:
    """Suspend a task that loses its worker during a live wait, and return whether it does."""
    lease = tables.tasks[serial].lease
    if lease is None or lease.wait is None:
        return False
    suspend(ctx, tables, tables.tasks.edit(serial), lease, lease.wait)
    return True


def _is_loss_free(tables: TaskTables, task: Task) -> bool:
    """A script on an embedded store may be killed any number of times, unless its task has set a
    limit."""
    if task.lease is None or task.options.max_lost_leases or not _has_embedded_holder(tables, task):
        return False
    return _SCRIPT_LABEL in tables.sessions.sessions[task.lease.session_id].labels


def take_back(ctx: Context, tables: TaskTables, serial: int, reason: str) -> None:
    """Return a task to its queue, as if its worker had released it. That uses up neither an
    attempt nor a lost lease."""
    task = tables.tasks.edit(serial)
    assert task.lease is not None
    task.attempt -= 1
    task.lease.result = Result.RETURNED
    note_return(ctx, task, reason, ReturnCause.OTHER)
    requeue(ctx, tables, tables.queues.edit(task.queue), task, 0)
    ctx.emit(EventKind.TASK_LEASE_LOST, task.task_id, task.token)


def _lose_lease(
    ctx: Context, tables: TaskTables, serial: int, cause: Cause, value_ms: int = 0
) -> None:
    """Return a task to its queue because its holder is gone, or end it if it has lost too many
    leases. Below LOST_LEASES_LEVEL, a lost lease counts as an attempt and the task returns
    immediately."""
    if _suspend_if_waiting(ctx, tables, serial):
        return
    task = tables.tasks.edit(serial)
    queue = tables.queues.edit(task.queue)
    token = task.token
    if task.lease is not None:
        task.lease.result = Result.LOST
    task.lost_leases += 1
    note_cause(ctx, task, cause, value_ms)
    queue.lost_leases_total += 1
    if ctx.level < LOST_LEASES_LEVEL:
        is_dead, delay_ms = task.attempt >= task.options.max_attempts, 0
    else:
        is_dead = task.lost_leases >= lost_leases_allowed(task)
        delay_ms = return_delay_ms(serial, task.lost_leases)
        if ctx.level >= EMBEDDED_LEVEL and _has_embedded_holder(tables, task):
            delay_ms = 0  # the next run of a killed script resumes immediately
    if is_dead:
        give_up(ctx, tables, queue, task)
    else:
        try_again(ctx, tables, queue, task, delay_ms)
    ctx.emit(EventKind.TASK_LEASE_LOST, task.task_id, token)


def _has_embedded_holder(tables: TaskTables, task: Task) -> bool:
    session = None if task.lease is None else tables.sessions.sessions.get(task.lease.session_id)
    return session is not None and session.is_embedded


def _time_out_attempt(
    ctx: Context, tables: TaskTables, serial: int, cause: Cause, value_ms: int
) -> None:
    """Fail an attempt that took too long. The task is retried after its backoff."""
    task = tables.tasks.edit(serial)
    token = task.token
    if task.lease is not None:
        task.lease.result = Result.LOST
    note_cause(ctx, task, cause, value_ms)
    stopping.begin(ctx, tables, task)
    end_failed_attempt(ctx, tables, task, retryable=True, retry_after_ms=None)
    ctx.emit(EventKind.TASK_LEASE_LOST, task.task_id, token)


def time_out_waiting(ctx: Context, tables: TaskTables, task: Task) -> None:
    """End a ready task that no worker claimed in time."""
    if 0 < task.dies_at_ms <= ctx.now_ms:
        _time_out_task(ctx, tables, task.serial)
        return
    task = tables.tasks.edit(task.serial)
    note_cause(ctx, task, Cause.NOT_STARTED, task.options.schedule_to_start_timeout_ms)
    end(ctx, tables, tables.queues.edit(task.queue), task, DEAD)


def _time_out_task(ctx: Context, tables: TaskTables, serial: int) -> None:
    """End a task, in any state, whose total timeout has expired."""
    task = tables.tasks.edit(serial)
    held_with = task.token if task.lease is not None else 0
    note_cause(ctx, task, Cause.TOTAL_TIMEOUT, task.options.total_timeout_ms)
    stopping.begin(ctx, tables, task)
    end(ctx, tables, tables.queues.edit(task.queue), task, DEAD)
    if held_with:
        ctx.emit(EventKind.TASK_LEASE_LOST, task.task_id, held_with)
