"""The end of a task, and its purge.

Other domains are notified in a fixed order: the cache, the run history, mailboxes, the line of its
key, its workflow, its schedule, its family with the other copy of a hedge, boards and locks. `task`
and `queue` come from `edit`."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.invariants import InvariantViolation, invariant
from coord.core.base.levels import (
    HEDGE_WINNER_LEVEL,
    IDLE_QUEUES_LEVEL,
    ORPHANS_LEVEL,
    QUOTAS_LEVEL,
)
from coord.core.base.request import EventKind
from coord.core.scheduling.needs import Strategy
from coord.core.scheduling.versions import version_in
from coord.core.tasks.accounting import is_compact, leave_journal, resize, take_off, task_size
from coord.core.tasks.attempts import stopping
from coord.core.tasks.causes import Cause, note_cause
from coord.core.tasks.covering import note_end
from coord.core.tasks.family import TASK_SIGNAL, JobKind
from coord.core.tasks.lifecycle.hedges import other_copy
from coord.core.tasks.queues.exclusion import forget_release, release_key
from coord.core.tasks.queues.quota import drop_surplus
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.turns import blocks_key, is_in_line, leave_line
from coord.core.tasks.records import (
    TASK_TIMER,
    Task,
    task_id_of,
)
from coord.core.tasks.retention import (
    extend_key,
    keep_completed,
    keep_for_flow,
    keep_for_parent,
    key_outlasts,
)
from coord.core.tasks.states import (
    CANCELLED,
    CLAIMED,
    COMPLETED,
    DEAD,
    TaskState,
)
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import arm, enter, leave

_TASK_FINISHED: Final = EventKind.TASK_FINISHED


def end(ctx: Context, tables: TaskTables, queue: Queue, task: Task, state: TaskState) -> None:
    """To COMPLETED, DEAD or CANCELLED, from any unfinished state."""
    leave(ctx, tables, queue, task)
    enter_finished(ctx, tables, queue, task, state)


def cancel(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """To CANCELLED, from any unfinished state. A holder is notified that its lease has ended."""
    held_with = task.token if task.state is CLAIMED else 0
    stopping.begin(ctx, tables, task)
    end(ctx, tables, queue, task, CANCELLED)
    if held_with:
        ctx.emit(EventKind.TASK_LEASE_LOST, task.task_id, held_with)


def enter_finished(
    ctx: Context, tables: TaskTables, queue: Queue, task: Task, state: TaskState
) -> None:
    """Into a final state. The task is in no index: it is new, or `leave` was called."""
    if task.needs is not None and not task.finished:
        tables.scheduling.versions.count(task.queue[0], version_in(task.needs), tasks=-1)
        release_key(ctx, tables, queue, task, may_continue=state is not COMPLETED)
    was_in_line = task.needs is not None and is_in_line(task)
    tables.releases.count(task, -1)
    task.state, task.is_behind, task.is_at_rest = state, False, False
    tables.releases.count(task, 1)
    task.wait = None
    task.mod_revision = ctx.next_revision()
    task.since_ms = ctx.now_ms
    task.finished_wall_ms = ctx.wall_ms
    _count_end(ctx, queue, task)
    if task.cache_key:
        tables.cache.task_ended(task)
    if tables.recorder is not None:
        tables.recorder.task_finished(task)
    tables.mail.hooks.ended(ctx, task)
    if was_in_line and task.needs is not None and not blocks_key(task):
        leave_line(ctx, tables, queue, task)
        tables.mail.left_line(task.queue[0], task.needs.concurrency_key)
    enter(ctx, tables, queue, task)
    if task.flow is not None:
        keep_for_flow(ctx, tables, queue, task)
        tables.flows.ended(ctx, task)
    elif task.kept and state is COMPLETED:
        keep_for_parent(ctx, tables, queue, task)
        drop_surplus(ctx, tables, queue)
    elif is_compact(tables, task):
        keep_completed(ctx, tables, queue, task)
        drop_surplus(ctx, tables, queue)
    else:
        resize(tables, queue, task, task_size(task, compact=False))
        arm(ctx, task)
        tables.finished[task.serial] = None
    if task.serial in tables.schedules.awaited:
        tables.schedules.run_ended(task.serial)
    if tables.family.links.size:
        tables.cache.review(ctx, task)
        _tell_family(ctx, tables, task)
    note_end(ctx, tables, task, exits=state is not DEAD)
    if tables.boards.watching:
        tables.boards.task_ended(task.serial)
    tables.locks.blocks.task_ended(task.serial)
    ctx.emit(_TASK_FINISHED, task_id_of(task.serial))
    while ctx.level < QUOTAS_LEVEL and len(tables.finished) > ctx.limits.max_finished_tasks:
        forget(ctx, tables, next(iter(tables.finished)))


def _count_end(ctx: Context, queue: Queue, task: Task) -> None:
    if ctx.level >= IDLE_QUEUES_LEVEL:  # `note_use`, without a call
        queue.used_ms, queue.used_revision = ctx.now_ms, ctx.revision
    state = task.state
    if state is COMPLETED:
        queue.completed_total += 1
    elif state is DEAD:
        queue.dead_total += 1
    elif state is CANCELLED:
        queue.cancelled_total += 1
    else:
        raise InvariantViolation("a task ends in a final state", (task.serial, state))


def _tell_family(ctx: Context, tables: TaskTables, task: Task) -> None:
    """A task has ended. The children of a dead one are not cancelled, because it can be retried."""
    family = tables.family
    family.child_ended(task.serial, TASK_SIGNAL + task.task_id)
    if task.state is COMPLETED:
        family.visit_children(JobKind.RELEASE, task.serial)
        win_hedge(ctx, tables, task)
    elif task.state is CANCELLED:
        family.visit_children(JobKind.CANCEL, task.serial)
    elif ctx.level >= ORPHANS_LEVEL:
        family.visit_children(JobKind.PAUSE_AWAITED, task.serial)


def forget(ctx: Context, tables: TaskTables, serial: int) -> None:
    """Purge a finished task that is not in a retention line. This takes no revision, because no
    client can wait for it."""
    task = tables.tasks.remove(serial)
    invariant(task.finished, "forgotten task is finished", task)
    tables.releases.count(task, -1)
    queue = tables.queues.edit(task.queue)
    leave(ctx, tables, queue, task)
    if blocks_key(task):
        leave_line(ctx, tables, queue, task)
    take_off(ctx, tables, queue, task)
    leave_journal(tables, task)
    if task.idempotency_key:
        queue.known_keys.pop(task.idempotency_key)
    if task.kept and task.state is COMPLETED:
        queue.kept_by_parents -= 1
    elif task.flow is None:
        del tables.finished[serial]
    elif task.state is COMPLETED:
        queue.kept_by_flows -= 1
    if task.flow is not None:
        tables.flows.forgotten(ctx, task)
    note_end(ctx, tables, task, exits=True)
    tables.family.remove(ctx, serial, task.token)
    tables.extensions.remove(serial)
    if tables.spared.size and serial in tables.spared:
        tables.spared.remove(serial)
    if tables.released_keys.size:
        forget_release(tables, task)
    if serial in tables.blobs.owners:
        tables.blobs.left_owners.add(serial)
    tables.prefixes.task_purged(serial)
    tables.locks.blocks.task_ended(serial)
    if task.state is not COMPLETED:
        tables.family.visit_children(JobKind.RELEASE, serial)
        tables.mail.hooks.purged(serial)
    ctx.timers.disarm(TASK_TIMER, serial)


def forget_but_key(ctx: Context, tables: TaskTables, task: Task) -> bool:
    """Purge a task as `forget` does, but extend its key if that is to outlast it. Return whether
    the key stays."""
    stays = key_outlasts(ctx, tables, task)
    forget(ctx, tables, task.serial)
    if stays:
        extend_key(ctx, tables, task)
    return stays


def cancel_dead(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """DEAD to CANCELLED, for a task that belongs to no workflow."""
    leave(ctx, tables, queue, task)
    del tables.finished[task.serial]
    tables.extensions.retried(task.serial, ctx.now_ms)
    task.extended = False
    enter_finished(ctx, tables, queue, task, CANCELLED)


def may_abandon(tables: TaskTables, task: Task) -> bool:
    """Return whether a task is dead with cleanups that a cancellation would trigger, or orphans
    that it would end. A running workflow decides for itself whether its node is retried."""
    controls, serial = tables.family.controls, task.serial
    if task.state is not DEAD or not (
        controls.has_cleanups(serial) or controls.has_orphans(serial)
    ):
        return False
    return task.flow is None or not tables.flows.is_running(task.flow.workflow)


def abandon(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """Cancel a task that `may_abandon` or `blocks_key`. That of a workflow stays dead."""
    if task.flow is None:
        cancel_dead(ctx, tables, queue, task)
        return
    if may_abandon(tables, task):
        exit_dead(ctx, tables, task)
    if blocks_key(task):
        unblock_key(ctx, tables, queue, task)


def exit_dead(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Trigger the cleanups of a task that stays dead, and cancel its called children."""
    note_end(ctx, tables, task, exits=True)
    tables.family.visit_children(JobKind.CANCEL, task.serial)
    ctx.next_revision()


def unblock_key(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """Cancel a dead task that blocks its ordered key. A task of a workflow stays dead, because its
    node has already recorded that, and only stops blocking."""
    assert task.needs is not None
    if task.flow is None:
        cancel_dead(ctx, tables, queue, task)
        return
    leave_line(ctx, tables, queue, task)
    task.needs = tables.share_needs(task.needs._replace(concurrency_strategy=int(Strategy.ORDERED)))
    task.mod_revision = ctx.next_revision()


def win_hedge(ctx: Context, tables: TaskTables, task: Task) -> None:
    """If a task is one of two copies, cancel the other, including one that is yet to start."""
    link = tables.family.links.get(task.serial)
    if link is None or not link.hedged or link.winner or ctx.level < HEDGE_WINNER_LEVEL:
        return
    tables.family.links.edit(task.serial).winner = task.serial
    other = other_copy(tables, task)
    if other is not None and other.state is not COMPLETED:
        lose_hedge(ctx, tables, other, task.serial)


def lose_hedge(ctx: Context, tables: TaskTables, task: Task, winner: int) -> None:
    """Cancel an unfinished task. Its link prevents a retry, even after the winner is purged."""
    if task.serial in tables.family.links:
        tables.family.links.edit(task.serial).winner = winner
    if not task.finished:
        task = tables.tasks.edit(task.serial)
        note_cause(ctx, task, Cause.HEDGE_LOST, winner)
        cancel(ctx, tables, tables.queues.edit(task.queue), task)
