"""Live waits: waits during which the worker keeps the lease and the handler, to save a replay.

The task stays CLAIMED, and `Lease.wait` has the wait with which it would have been suspended. If
the worker is lost, or stops keeping the handler, the task is suspended with that wait, so no
attempt is used up. The holder's next journal entry, usually the end of the wait, ends the live
wait. The attempt's timeouts then start again, as they do when a suspended task is claimed.

The event TASK_WOKEN is only a hint for the worker, which ends the wait with the usual requests.
The outcome of a sleep is durable once its deadline is, and that of a signal's wait once the signal
is: a replay would end either in the same way. So the handler may continue at that point, and the
end of the wait shares a write with its next entry."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.request import EventKind
from coord.core.scheduling.needs import ORDERED, Needs
from coord.core.scheduling.tenants import FairnessCharge
from coord.core.tasks.attempts.retrying import lost_leases_allowed
from coord.core.tasks.attempts.suspension import is_halted
from coord.core.tasks.holding import stopped_by
from coord.core.tasks.mail import mailbox_in
from coord.core.tasks.queues.exclusion import is_holder
from coord.core.tasks.records import Lease, Task, Wait
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import arm

_LONGEST_MS: Final = 60_000  # after that, the attempt's timeouts run although it still waits


def must_suspend(tables: TaskTables, task: Task, lease: Lease, wait: Wait) -> bool:
    """Return whether a suspension would free something, or keep the task from continuing here."""
    queue, worker = tables.queues[task.queue], tables.scheduling.workers.get(lease.session_id)
    if queue.paused or queue.deleting or (worker is not None and worker.draining):
        return True
    if is_halted(tables, task) or stopped_by(tables, task.serial):
        return True
    if task.pin is not None and (task.pin.target or task.pin.is_new):  # its next claim may move it
        return True
    if lease.uses or queue.fairness_charge == FairnessCharge.TIME:
        return True
    if (needs := task.needs) is None:
        return False
    if needs.concurrency_key and not (wait.keeps or _keeps_turn(tables, task, needs)):
        return True
    demands = needs.demands
    return demands is not None and bool(demands.limits or demands.resources or demands.gang)


def _keeps_turn(tables: TaskTables, task: Task, needs: Needs) -> bool:
    """Only a descendant can run under an ordered or exclusive key while its holder is suspended."""
    may_share = task.serial in tables.family.children and not mailbox_in(needs.concurrency_key)
    return (needs.concurrency_strategy in ORDERED or is_holder(task)) and not may_share


def may_defer_end(task: Task, lease: Lease) -> bool:
    """Return whether a handler may continue before its live wait has ended here. Until then, its
    timeouts do not run and a lost lease is not counted, so neither may be able to end the task."""
    has_timeout = lease.attempt_ends_at_ms or lease.progress_due_at_ms
    return not has_timeout and task.lost_leases + 1 < lost_leases_allowed(task)


def begin(ctx: Context, tables: TaskTables, task: Task, lease: Lease, wait: Wait) -> None:
    """Begin a live wait, or replace one. `task` comes from `edit`."""
    if lease.wait is not None:
        tables.live_waits.remove(task, lease.session_id, lease.wait)
    lease.wait = wait
    mailboxes = tables.live_waits.add(task, lease.session_id, wait)
    tables.mail.news += mailboxes  # they may already have messages
    _start_timeouts(ctx, task, lease, ctx.now_ms + _LONGEST_MS)


def end(ctx: Context, tables: TaskTables, task: Task, lease: Lease) -> None:
    """End a live wait, because the handler continues."""
    assert lease.wait is not None
    tables.live_waits.remove(task, lease.session_id, lease.wait)
    lease.wait = None
    _start_timeouts(ctx, task, lease, ctx.now_ms)


def signalled(ctx: Context, task: Task, lease: Lease, name: str) -> None:
    """Notify the worker of a signal that would resume the task. The signal counts however late a
    worker reads it, so the wait loses its key, and a suspension with it ends immediately."""
    wait = lease.wait
    assert wait is not None
    if (not wait.key or name in wait.names) and not 0 < wait.ends_at_ms <= ctx.now_ms:
        lease.wait = wait._replace(key="", ends_at_ms=ctx.now_ms + 1)
        ctx.emit(EventKind.TASK_WOKEN, task.task_id)


def _start_timeouts(ctx: Context, task: Task, lease: Lease, from_ms: int) -> None:
    if lease.attempt_ends_at_ms:
        lease.attempt_ends_at_ms = from_ms + task.options.attempt_timeout_ms
    if lease.progress_due_at_ms:
        lease.progress_due_at_ms = from_ms + task.options.progress_timeout_ms
    arm(ctx, task)
