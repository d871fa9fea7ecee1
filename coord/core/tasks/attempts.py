"""What the holder of a task does with its fencing token (heartbeat, complete, fail, release), and
what ends an attempt without it (lost lease, time-outs).

Items of a batch stand alone: each is checked and carried out before the next is looked at."""

from __future__ import annotations

from typing import Final
from zlib import crc32

from coord.core.base.access import Thing, Verb
from coord.core.base.context import Caller, Context
from coord.core.base.holdings import SessionEnd
from coord.core.base.refusal import Rejected, stale_token
from coord.core.base.request import EventKind
from coord.core.scheduling.limits.breakers import Result
from coord.core.tasks.account import resize
from coord.core.tasks.causes import Cause, cause_of, note_cause, note_error
from coord.core.tasks.commands import (
    CompleteItem,
    CompleteTasks,
    ErrorClass,
    FailItem,
    FailTasks,
    HeartbeatItem,
    HeartbeatTasks,
    ItemOutcome,
    ItemOutcomes,
    ReleaseItem,
    ReleaseTasks,
    ReturnLimit,
    TakeLimit,
)
from coord.core.tasks.estimates import end_attempt, waive_estimates
from coord.core.tasks.records import Lease, Task, serial_of
from coord.core.tasks.refusals import (
    not_in_workflow,
    task_finished,
    task_not_claimed,
    task_not_found,
)
from coord.core.tasks.retrying import MAX_OVERLOADS, give_up, retry, try_again
from coord.core.tasks.sizes import task_size
from coord.core.tasks.states import COMPLETED, DEAD
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import arm, finish, requeue
from coord.core.tasks.unfit_payloads import clear_rejections, reject_payload

DEFAULT_MAX_LOST_LEASES: Final = 10
_RETURN_WINDOW_MS: Final = 500
_MAX_RETURN_WINDOW_MS: Final = 60_000
_MAX_REASON: Final = 1_024
_PERMANENT: Final = int(ErrorClass.PERMANENT)
_OVERLOAD: Final = int(ErrorClass.OVERLOAD)

TaskItem = HeartbeatItem | CompleteItem | FailItem | ReleaseItem | TakeLimit | ReturnLimit


def heartbeat(ctx: Context, tables: TaskTables, command: HeartbeatTasks) -> ItemOutcomes:
    """Renews leases. Takes a revision only when it stores something with the task."""
    return ItemOutcomes(tuple([_heartbeat_item(ctx, tables, item) for item in command.items]))


def complete(ctx: Context, tables: TaskTables, command: CompleteTasks) -> ItemOutcomes:
    """Commits results."""
    return ItemOutcomes(tuple([_complete_item(ctx, tables, item) for item in command.items]))


def fail(ctx: Context, tables: TaskTables, command: FailTasks) -> ItemOutcomes:
    """Ends attempts with an error: another one after the backoff, or the dead letter."""
    return ItemOutcomes(tuple([_fail_item(ctx, tables, item) for item in command.items]))


def release(ctx: Context, tables: TaskTables, command: ReleaseTasks) -> ItemOutcomes:
    """Gives tasks back; the attempt does not count."""
    return ItemOutcomes(tuple([_release_item(ctx, tables, item) for item in command.items]))


def _heartbeat_item(ctx: Context, tables: TaskTables, item: HeartbeatItem) -> ItemOutcome:
    held = held_task(ctx, tables, item)
    if isinstance(held, ItemOutcome):
        return held
    task, lease = held
    lease.expires_at_ms = ctx.now_ms + lease.ttl_ms
    if item.checkpoint is not None:
        task.checkpoint = item.checkpoint
        size = task_size(task, compact=False)
        resize(tables, tables.queues[task.queue], task, size)
    if item.progress_permille is not None:
        task.progress_permille = item.progress_permille
        note_progress(ctx, task, lease)
    if item.checkpoint is not None or item.progress_permille is not None:
        task.mod_revision = ctx.next_revision()
    arm(ctx, task)
    return _done(task)


def note_progress(ctx: Context, task: Task, lease: Lease) -> None:
    """The handler gets on, so its progress time-out starts again. The caller arms the task."""
    if lease.progress_due_at_ms:
        lease.progress_due_at_ms = ctx.now_ms + task.options.progress_timeout_ms


def _complete_item(ctx: Context, tables: TaskTables, item: CompleteItem) -> ItemOutcome:
    held = held_task(ctx, tables, item)
    if isinstance(held, ItemOutcome):
        return held
    task, lease = held
    if task.flow is not None:
        refused = item.commit and tables.flows.check_commit(ctx, task, item.commit)
        if refused:
            return ItemOutcome(int(task.state), task.mod_revision, refused)
        tables.flows.commit(ctx, task, lease, item.commit)
    elif item.commit is not None:
        return ItemOutcome(int(task.state), task.mod_revision, not_in_workflow(task))
    task.result = item.result
    lease.result, lease.charges = Result.SUCCESS, item.charges
    finish(ctx, tables, tables.queues.edit(task.queue), task, COMPLETED)
    return _done(task)


def _fail_item(ctx: Context, tables: TaskTables, item: FailItem) -> ItemOutcome:
    held = held_task(ctx, tables, item)
    if isinstance(held, ItemOutcome):
        return held
    task, lease = held
    note_error(task, item.error)
    retryable, fault = item.retryable, item.fault
    lease.charges = item.charges
    if item.error_class:
        retryable = item.error_class != _PERMANENT
        fault = retryable
        if item.error_class == _OVERLOAD and task.overloads < MAX_OVERLOADS:
            task.overloads += 1
            waive_estimates(ctx, task, lease)
    lease.result = Result.FAILURE if fault else Result.NONE
    _end_failed_attempt(ctx, tables, task, retryable, item.retry_after_ms)
    return _done(task)


def _release_item(ctx: Context, tables: TaskTables, item: ReleaseItem) -> ItemOutcome:
    held = held_task(ctx, tables, item)
    if isinstance(held, ItemOutcome):
        return held
    task, lease = held
    task.attempt -= 1
    lease.result = Result.RETURNED
    if item.reason and ctx.level >= 1:
        task.given_back = (lease.worker, item.reason[:_MAX_REASON], ctx.wall_ms)
    delay_ms = item.delay_ms
    if item.rejected_by:
        delay_ms = max(delay_ms, reject_payload(ctx, tables, task, lease, item.rejected_by))
    else:
        clear_rejections(ctx, tables, task)
    requeue(ctx, tables, tables.queues.edit(task.queue), task, delay_ms)
    return _done(task)


def held_task(ctx: Context, tables: TaskTables, item: TaskItem) -> tuple[Task, Lease] | ItemOutcome:
    """See `held_under`."""
    return held_under(ctx, tables, item.task_id, item.fencing_token)


def held_under(
    ctx: Context, tables: TaskTables, task_id: str, token: int
) -> tuple[Task, Lease] | ItemOutcome:
    """The task for edit and its lease, if the token is the current one; else the refusal."""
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
    """Return the refusal of whoever is not the holder of a lease, and may not manage its queue. It
    says nothing about the lease; and if the caller may not even work on the queue, nothing about
    the task."""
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
    """Return the refusal for whoever shows a token under which the task is not held."""
    if task.finished:
        return task_finished(task)
    if task.lease is not None:
        return stale_token(("task_id", task.task_id), token, task.token)
    if 0 < token <= task.token:
        return stale_token(("task_id", task.task_id), token, 0)
    return task_not_claimed(task, token)


def _done(task: Task) -> ItemOutcome:
    return ItemOutcome(int(task.state), task.mod_revision)


def _end_failed_attempt(
    ctx: Context,
    tables: TaskTables,
    task: Task,
    retryable: bool,
    retry_after_ms: int | None,
) -> None:
    queue = tables.queues.edit(task.queue)
    end_attempt(ctx, task)
    if not retryable:
        finish(ctx, tables, queue, task, DEAD)
    elif task.attempt >= attempts_allowed(ctx.level, task):
        give_up(ctx, tables, queue, task)
    else:
        retry(ctx, tables, queue, task, retry_after_ms)


def attempts_allowed(level: int, task: Task) -> int:
    """Return how many attempts there may be, as far as is known. From level 1 on, those that end
    with a lost lease come on top, since they have a bound of their own. From level 3 on, the same
    holds for those that met an overload."""
    most = task.options.max_attempts
    return most + task.lost_leases + task.overloads if level >= 1 else most


def lost_leases_allowed(task: Task) -> int:
    """With how many lost leases a task is dead, from level 1 on."""
    options = task.options
    return options.max_lost_leases or max(DEFAULT_MAX_LOST_LEASES, options.max_attempts)


def lose_held(ctx: Context, tables: TaskTables, serial: int, end: SessionEnd) -> None:
    """The session of the holder has ended."""
    lose_lease(ctx, tables, serial, cause_of(end))


def lose_lease(
    ctx: Context, tables: TaskTables, serial: int, cause: Cause, value_ms: int = 0
) -> None:
    """The holder is gone: back to the queue, or dead if it has taken too many with it.

    At level 0 a lost lease counts as an attempt, and the task is back at once."""
    task = tables.tasks.edit(serial)
    queue = tables.queues.edit(task.queue)
    token = task.token
    if task.lease is not None:
        task.lease.result = Result.LOST
    task.lost_leases += 1
    note_cause(ctx, task, cause, value_ms)
    queue.lost_leases_total += 1
    if ctx.level < 1:
        is_dead, delay_ms = task.attempt >= task.options.max_attempts, 0
    else:
        is_dead = task.lost_leases >= lost_leases_allowed(task)
        delay_ms = return_delay_ms(serial, task.lost_leases)
    if is_dead:
        give_up(ctx, tables, queue, task)
    else:
        try_again(ctx, tables, queue, task, delay_ms)
    ctx.emit(EventKind.TASK_LEASE_LOST, task.task_id, token)


def return_delay_ms(serial: int, lost_leases: int) -> int:
    """Return after what time a task comes back whose worker was lost.

    It lies in a window that doubles with each loss, so that the tasks of one dead worker neither
    come back at the same moment nor meet again."""
    window_ms = min(_RETURN_WINDOW_MS << min(lost_leases - 1, 16), _MAX_RETURN_WINDOW_MS)
    return crc32(f"{serial}:{lost_leases}".encode()) % window_ms


def time_out_attempt(
    ctx: Context, tables: TaskTables, serial: int, cause: Cause, value_ms: int
) -> None:
    """The holder took too long: a failed attempt, retried after the backoff."""
    task = tables.tasks.edit(serial)
    token = task.token
    if task.lease is not None:
        task.lease.result = Result.LOST
    note_cause(ctx, task, cause, value_ms)
    _end_failed_attempt(ctx, tables, task, retryable=True, retry_after_ms=None)
    ctx.emit(EventKind.TASK_LEASE_LOST, task.task_id, token)


def time_out_waiting(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Something has ended a ready task that nobody took in time: dead."""
    if 0 < task.dies_at_ms <= ctx.now_ms:
        time_out_task(ctx, tables, task.serial)
        return
    task = tables.tasks.edit(task.serial)
    note_cause(ctx, task, Cause.NOT_STARTED, task.options.schedule_to_start_timeout_ms)
    finish(ctx, tables, tables.queues.edit(task.queue), task, DEAD)


def time_out_task(ctx: Context, tables: TaskTables, serial: int) -> None:
    """The total time-out is over: dead, whatever it was doing."""
    task = tables.tasks.edit(serial)
    held_with = task.token if task.lease is not None else 0
    note_cause(ctx, task, Cause.TOTAL_TIMEOUT, task.options.total_timeout_ms)
    finish(ctx, tables, tables.queues.edit(task.queue), task, DEAD)
    if held_with:
        ctx.emit(EventKind.TASK_LEASE_LOST, task.task_id, held_with)
