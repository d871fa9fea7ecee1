"""Settings of a queue, and its end."""

from __future__ import annotations

from itertools import islice

from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.base.request import Done
from coord.core.scheduling.admission import charge_by, set_weights
from coord.core.scheduling.policies import Order, Placement
from coord.core.scheduling.state import forget_turns
from coord.core.tasks.causes import Cause, note_cause
from coord.core.tasks.commands import DeleteQueue, QueueDeleted, SetQueue
from coord.core.tasks.namespaces import enter_namespace, leave_namespace
from coord.core.tasks.quota import check_new_queues, kept_tasks
from coord.core.tasks.records import Queue, RetentionPolicy, serial_of_rank
from coord.core.tasks.refusals import being_deleted, queue_not_empty, queue_not_found
from coord.core.tasks.reordering import forget_reorder, set_order
from coord.core.tasks.retention import arm_line, drop_first_stone, forget_first
from coord.core.tasks.retrying import forget_retries, set_retries_per_minute
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import cancel, forget


def set_queue(ctx: Context, tables: TaskTables, command: SetQueue) -> Rejected | Done:
    """Sets what is given and leaves the rest. Makes the queue, so that one can have its quotas
    before its first task."""
    name = ctx.name(command.queue)
    known = tables.queues.get(name)
    if known is None:
        refused = check_new_queues(ctx, tables, 1)
        if refused is not None:
            return refused
        known = Queue(name)
        tables.queues.insert(name, known)
        enter_namespace(tables, known)
    elif known.deleting:
        return being_deleted(known)
    queue = tables.queues.edit(name)
    if command.quota_tasks is not None:
        queue.quota_tasks = command.quota_tasks
    if command.quota_bytes is not None:
        queue.quota_bytes = command.quota_bytes
    if command.policy:
        queue.policy = RetentionPolicy(command.policy)
    if command.weights is not None:
        set_weights(tables.scheduling, queue.name, queue.ready, command.weights)
    if command.retries_per_minute is not None:
        set_retries_per_minute(ctx, tables, queue.name, command.retries_per_minute)
    if command.fairness_charge:
        queue.fairness_charge = command.fairness_charge
        charge_by(queue.ready, command.fairness_charge)
    if command.placement or command.placement_seed is not None:
        _set_placement(ctx, tables, queue, command)
    set_order(ctx, tables, queue, _wanted_order(queue.order, command))
    return Done(ctx.next_revision())


def _wanted_order(order: Order, command: SetQueue) -> Order:
    ageing_ms = order.ageing_ms if command.ageing_ms is None else command.ageing_ms
    speeds = tuple(sorted(set(command.speeds))) or order.speeds
    return Order(command.order or order.policy, ageing_ms, speeds)


def _set_placement(ctx: Context, tables: TaskTables, queue: Queue, command: SetQueue) -> None:
    """Change how the queue chooses between workers that wait. With another policy, all of them
    start level."""
    policy, seed = queue.placement
    if command.placement and command.placement != policy:
        policy = command.placement
        forget_turns(tables.scheduling, queue.name)
    if command.placement_seed is not None:
        seed = command.placement_seed
    queue.placement = Placement(policy, seed)


def delete_queue(ctx: Context, tables: TaskTables, command: DeleteQueue) -> Rejected | QueueDeleted:
    """Takes up to `limit` tasks, or what is left of them, out of a queue, and the queue itself once
    there are no more. From the first call on it takes and hands out nothing."""
    name = ctx.name(command.queue)
    queue = tables.queues.get(name)
    if queue is None:
        return queue_not_found(command.queue)
    if queue.unfinished and not command.force:
        return queue_not_empty(queue, queue.unfinished)
    queue = tables.queues.edit(name)
    queue.deleting = True
    ctx.next_revision()
    deleted = _cancel_some(ctx, tables, queue, command.limit)
    deleted += _forget_ended(ctx, tables, queue, command.limit - deleted)
    deleted += _forget_completed(ctx, tables, queue, command.limit - deleted)
    remaining = kept_tasks(queue) + queue.stones
    if queue.ready.tenants is not None:
        remaining += queue.ready.tenants.clear(command.limit - deleted)
    if not remaining:
        forget_reorder(tables, name)
        leave_namespace(tables, tables.queues.remove(name))
        forget_retries(tables, name)
        forget_turns(tables.scheduling, name)
    return QueueDeleted(deleted, remaining, ctx.revision)


def _cancel_some(ctx: Context, tables: TaskTables, queue: Queue, at_most: int) -> int:
    """Ends unfinished tasks and forgets them, those that run last."""
    ready = queue.ready
    # Builds of the levels below know no lanes.
    ranks = ready.some_ranks(at_most) if ctx.level >= 3 else ready.first_ranks(at_most)
    serials = [serial_of_rank(rank) for rank in ranks]
    serials += islice(queue.scheduled, at_most - len(serials))
    serials += islice(queue.suspended, at_most - len(serials))
    if len(serials) < at_most and queue.claimed:
        serials += sorted(queue.claimed)[: at_most - len(serials)]
    for serial in serials:
        task = tables.tasks.edit(serial)
        note_cause(ctx, task, Cause.QUEUE_DELETED)
        cancel(ctx, tables, queue, task)
        forget(ctx, tables, serial)
    return len(serials)


def _forget_ended(ctx: Context, tables: TaskTables, queue: Queue, at_most: int) -> int:
    """The dead, the cancelled, and what completed at level 0."""
    serials = list(islice(queue.dead, at_most))
    serials += islice(queue.cancelled, at_most - len(serials))
    retained = sum(len(line.rows) for line in queue.retained.values())
    if len(serials) < at_most and len(queue.completed) > retained + _kept_for_others(queue):
        old = filter(tables.finished.__contains__, queue.completed)
        serials += islice(old, at_most - len(serials))
    for serial in serials:
        forget(ctx, tables, serial)
    return len(serials)


def _forget_completed(ctx: Context, tables: TaskTables, queue: Queue, at_most: int) -> int:
    done = 0
    for retention_ms in sorted(queue.retained):  # a restored node has them in another order
        line = queue.retained[retention_ms]
        while line.rows and done < at_most:
            forget_first(tables, queue, line, leave_stone=False, early=False)
            done += 1
        while line.stones and done < at_most:
            drop_first_stone(tables, queue, line)
            done += 1
        arm_line(ctx, tables, queue, retention_ms)
    if done < at_most and len(queue.completed) == _kept_for_others(queue):
        done += _forget_kept(ctx, tables, queue, at_most - done)
    return done


def _kept_for_others(queue: Queue) -> int:
    return queue.kept_by_flows + queue.kept_by_parents


def _forget_kept(ctx: Context, tables: TaskTables, queue: Queue, at_most: int) -> int:
    """Forget completed tasks that are kept for workflows or parents: these lose their results."""
    serials = list(islice(queue.completed, at_most))
    for serial in serials:
        forget(ctx, tables, serial)
    return len(serials)
