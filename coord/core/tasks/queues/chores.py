"""Work on queues that is spread over several log entries: redrives, changes of order, and changes
of limits with keys. Its progress is replicated: see `coord.core.domain.Chore`."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.scheduling.limits import keys
from coord.core.scheduling.limits.limits import Rekeying
from coord.core.scheduling.policies import Order, in_force, speeds_of
from coord.core.tasks.attempts.hard_budgets import awaits_in_vain
from coord.core.tasks.attempts.reservations import gates_for, held_limits, key_for
from coord.core.tasks.lifecycle.descendants import is_left_to_caller
from coord.core.tasks.lifecycle.readmitting import check_readmission, readmit
from coord.core.tasks.queues import ranks
from coord.core.tasks.queues.records import Queue, Reorder
from coord.core.tasks.records import Task
from coord.core.tasks.states import CLAIMED, READY
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import release_from_budgets

_REORDER_ROWS_PER_STEP: Final = 16  # skipping this many unaffected tasks counts as one step
_REKEY_ROWS_PER_STEP: Final = 64


def has_chores(tables: TaskTables) -> bool:
    """Return whether a redrive, a change of order, or a change of a limit with keys is in
    progress."""
    redrives, reorders, rekeyings = tables.redrives, tables.reorders, tables.scheduling.rekeyings
    return redrives.size > 0 or reorders.size > 0 or rekeyings.size > 0


def go_on(ctx: Context, tables: TaskTables, max_tasks: int) -> int:
    """Do the next part, redrives first, and return the number of steps."""
    done = _go_on_with_redrives(ctx, tables, max_tasks)
    done += _go_on_with_reorders(ctx, tables, max_tasks - done)
    return done + _go_on_with_rekeyings(ctx, tables, max_tasks - done)


# ---- Redrives
# A redrive selects its tasks when it is requested, so no reader sees a partial selection.


def _go_on_with_redrives(ctx: Context, tables: TaskTables, max_tasks: int) -> int:
    """Examine up to `max_tasks` tasks of all redrives, and return their number."""
    done = 0
    for name in list(islice(tables.redrives, max_tasks)):
        done += go_on_redriving(ctx, tables, name, max_tasks - done)
    return done


def may_revive(ctx: Context, tables: TaskTables, serial: int) -> bool:
    """Return whether a dead task can return to its queue, and count the work of the check."""
    task = tables.tasks[serial]
    tables.mail.hooks.count_check(ctx, task)
    return check_readmission(tables, task, ctx.level) is None


def go_on_redriving(ctx: Context, tables: TaskTables, name: Name, max_tasks: int) -> int:
    """Revive the next tasks of a redrive, and remove the redrive when it is done. Return the number
    of tasks examined."""
    rest, known = tables.redrives.edit(name), tables.queues.get(name)
    if max_tasks <= 0:
        return 0
    if known is None:
        tables.redrives.remove(name)
        return 1
    queue = tables.queues.edit(name)
    span = queue.dead.between(rest.next_serial, rest.last_serial, (True, True))
    serials = list(islice(span, max_tasks))
    for serial in serials:
        if ctx.scans_left <= 0:
            rest.next_serial = serial
            return max_tasks
        died = tables.tasks[serial].mod_revision
        if died > rest.died_by or is_left_to_caller(tables, serial, died, rest.died_by):
            continue
        if may_revive(ctx, tables, serial):
            readmit(ctx, tables, tables.tasks.edit(serial))
    if len(serials) < max_tasks or serials[-1] == rest.last_serial:
        tables.redrives.remove(name)
    else:
        rest.next_serial = serials[-1] + 1
    return max(1, len(serials))


# ---- Changes of order
# The first part is done immediately. Tasks with serials from `first` to `last` still have their old
# ranks, and all others have new ones. Every ready task stays in the backlog, under exactly one rank
# for each view, so none is lost or assigned twice.
#
# Old and new ranks have different forms, and the tasks of one form come first. The span shrinks
# from the side where that does least harm. If old ranks come first, the newest tasks move first,
# and the queue continues in its old order. Otherwise the oldest move first, and are next by the
# new order.


def set_order(ctx: Context, tables: TaskTables, queue: Queue, order: Order) -> None:
    """Change the order of a queue. A change that is in progress finishes first."""
    before, queue.order = in_force(queue.order), order
    if queue.reorder is None and before != in_force(order):
        _begin_reorder(ctx, tables, queue, before)
        _go_on_reordering(ctx, tables, queue.name, ctx.limits.max_redriven_at_once // 2)


def _go_on_with_reorders(ctx: Context, tables: TaskTables, max_steps: int) -> int:
    """Do up to `max_steps` steps for all queues, and return their number. A step gives a task one
    rank."""
    done = 0
    for name in list(islice(tables.reorders, max_steps)):
        done += _go_on_reordering(ctx, tables, name, max_steps - done)
    return done


def _go_on_reordering(ctx: Context, tables: TaskTables, name: Name, max_steps: int) -> int:
    """Move the next tasks of a queue, and return the number of steps."""
    if max_steps <= 0:
        return 0
    queue, rest = tables.queues[name], tables.reorders.edit(name)
    steps_each = max(len(speeds_of(rest.before)), len(speeds_of(rest.after)))
    max_tasks, max_rows = max(1, max_steps // steps_each), max_steps * _REORDER_ROWS_PER_STEP
    backwards = ranks.form_of(rest.before) < ranks.form_of(rest.after)
    looked, moved, serial = 0, 0, 0
    span = tables.tasks.keys_between(
        rest.first, rest.last, inclusive=(True, True), reverse=backwards
    )
    for serial in islice(span, max_rows):
        looked += 1
        task = tables.tasks[serial]
        if task.state is READY and task.queue == name:
            gates = gates_for(tables.scheduling, task)
            ranks.move(queue, task, rest.before, rest.after, gates)
            moved += 1
            if moved == max_tasks:
                break
    if moved < max_tasks and looked < max_rows:
        _end_reorder(ctx, tables, queue, rest)
    elif backwards:
        rest.last = serial - 1
    else:
        rest.first = serial + 1
    return min(max_steps, max(1, moved * steps_each, looked // _REORDER_ROWS_PER_STEP))


def forget_reorder(tables: TaskTables, name: Name) -> None:
    """Remove the pending change of order of a deleted queue."""
    if name in tables.reorders:
        tables.reorders.remove(name)


def _begin_reorder(ctx: Context, tables: TaskTables, queue: Queue, before: Order) -> None:
    rest = Reorder(queue.name, before, in_force(queue.order), 1, ctx.revision)
    tables.reorders.insert(queue.name, rest)
    queue.reorder = rest
    ranks.prepare(queue)


def _end_reorder(ctx: Context, tables: TaskTables, queue: Queue, rest: Reorder) -> None:
    """The order may have been changed again meanwhile."""
    tables.reorders.remove(queue.name)
    queue.reorder = None
    if in_force(queue.order) != rest.after:
        _begin_reorder(ctx, tables, queue, rest.after)
    else:
        ranks.prepare(queue)


# ---- Changes of limits with keys
# A task's key of a limit depends on its labels, and on the label that the limit uses. If that
# changes, all ready and running tasks get new keys, oldest first, and the limit admits nothing
# until they have. Then the keys of the old label are removed. Any other change, such as a new rate,
# reaches the keys in the same way while the limit stays open. Using a key also updates it.
# The same pass releases the tasks that wait for a budget that has become soft.


def _go_on_with_rekeyings(ctx: Context, tables: TaskTables, max_steps: int) -> int:
    """Do up to `max_steps` steps for all limits, and return their number. A step gives a task its
    keys, or removes a key."""
    done = 0
    for limit in list(islice(tables.scheduling.rekeyings, max_steps)):
        while done < max_steps and limit in tables.scheduling.rekeyings:
            rest = tables.scheduling.rekeyings.edit(limit)
            if rest.first <= rest.last:
                done += _rekey_tasks(ctx, tables, rest, max_steps - done)
            else:
                done += keys.go_on_with_keys(ctx, tables.scheduling, rest, max_steps - done)
    return done


def _rekey_tasks(ctx: Context, tables: TaskTables, rest: Rekeying, max_steps: int) -> int:
    """Give the next tasks their keys, and return the number of steps."""
    moved, looked, max_rows = 0, 0, max_steps * _REKEY_ROWS_PER_STEP
    span = tables.tasks.keys_between(rest.first, rest.last, inclusive=(True, True))
    for serial in islice(span, max_rows):
        looked += 1
        moved += _rekey(ctx, tables, rest, tables.tasks[serial])
        rest.first = serial + 1
        if moved == max_steps:
            break
    if moved < max_steps and looked < max_rows:
        rest.first = rest.last + 1
    return min(max_steps, max(1, moved + looked // _REKEY_ROWS_PER_STEP))


def _rekey(ctx: Context, tables: TaskTables, rest: Rekeying, task: Task) -> bool:
    """Give a task its keys of a limit, and return whether it uses that limit."""
    if task.queue[0] != rest.limit[0]:
        return False
    if task.lease is None and not task.finished and awaits_in_vain(tables, task, rest.limit[1]):
        release_from_budgets(ctx, tables, tables.tasks.edit(task.serial))
        return True
    if task.state is READY:
        return _rekey_ready(ctx, tables, rest, task)
    return task.state is CLAIMED and _rekey_running(ctx, tables, rest, task)


def _rekey_ready(ctx: Context, tables: TaskTables, rest: Rekeying, task: Task) -> bool:
    demands = None if task.needs is None else task.needs.demands
    if demands is None or rest.limit[1] not in dict(demands.limits):
        return False
    scheduling = tables.scheduling
    before = gates_for(scheduling, task)
    rest.first = task.serial + 1
    after = gates_for(scheduling, task)
    if before != after:
        ranks.rekey(tables.queues[task.queue], task, before, after)
    for gate in after:
        if gate.key.name[0] == rest.limit:
            keys.refresh(ctx, scheduling, gate.key.name)
    return True


def _rekey_running(ctx: Context, tables: TaskTables, rest: Rekeying, task: Task) -> bool:
    scheduling = tables.scheduling
    costs = [cost for limit, cost in held_limits(task) if limit == rest.limit]
    before = key_for(scheduling, rest.limit, task)
    rest.first = task.serial + 1
    after = key_for(scheduling, rest.limit, task)
    if costs and before != after:
        keys.move_use(ctx, scheduling, before, after, sum(costs))
    elif costs and after is not None:
        keys.refresh(ctx, scheduling, after)
    return len(costs) > 0
