"""A changed order of a queue, applied to the ready tasks that it has.

The first part is done at once, the rest by the following entries. Where it stands is replicated:
the tasks whose serials are from `first` to `last` still have their old ranks, all others have new
ones. Every ready task stands in the backlog all the time, under exactly one rank for each view, so
none is lost or handed out twice.

Old and new ranks are in different forms, and the tasks of one form come first. The span shrinks
from the side on which that does least harm. If old ranks come first, the newest tasks are ranked
anew first, and the queue goes on in its old order; else the oldest, and they are next by the new
order."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.scheduling.policies import Order, in_force, speeds_of
from coord.core.tasks.keys import gates_for
from coord.core.tasks.ranks import form_of, move, prepare
from coord.core.tasks.records import Queue, Reorder
from coord.core.tasks.states import READY
from coord.core.tasks.tables import TaskTables

_ROWS_FOR_A_STEP: Final = 16  # of other tasks, that are looked at


def set_order(ctx: Context, tables: TaskTables, queue: Queue, order: Order) -> None:
    """Give a queue another order. If it is being sorted anew, that comes to its end first."""
    before, queue.order = in_force(queue.order), order
    if queue.reorder is None and before != in_force(order):
        _begin(ctx, tables, queue, before)
        go_on_reordering(ctx, tables, queue.name, ctx.limits.max_redriven_at_once // 2)


def go_on_with_reorders(ctx: Context, tables: TaskTables, max_steps: int) -> int:
    """Do so many steps for all queues at most; return how many. A step gives a task one rank."""
    done = 0
    for name in list(islice(tables.reorders, max_steps)):
        done += go_on_reordering(ctx, tables, name, max_steps - done)
    return done


def go_on_reordering(ctx: Context, tables: TaskTables, name: Name, max_steps: int) -> int:
    """Move the next tasks of a queue; return how many steps that were."""
    if max_steps <= 0:
        return 0
    queue, rest = tables.queues[name], tables.reorders.edit(name)
    steps_each = max(len(speeds_of(rest.before)), len(speeds_of(rest.after)))
    max_tasks, max_rows = max(1, max_steps // steps_each), max_steps * _ROWS_FOR_A_STEP
    backwards = form_of(rest.before) < form_of(rest.after)
    looked, moved, serial = 0, 0, 0
    span = tables.tasks.keys_between(
        rest.first, rest.last, inclusive=(True, True), reverse=backwards
    )
    for serial in islice(span, max_rows):
        looked += 1
        task = tables.tasks[serial]
        if task.state is READY and task.queue == name:
            gates = gates_for(tables.scheduling, task)
            move(queue, task, rest.before, rest.after, gates)
            moved += 1
            if moved == max_tasks:
                break
    if moved < max_tasks and looked < max_rows:
        _end(ctx, tables, queue, rest)
    elif backwards:
        rest.last = serial - 1
    else:
        rest.first = serial + 1
    return min(max_steps, max(1, moved * steps_each, looked // _ROWS_FOR_A_STEP))


def forget_reorder(tables: TaskTables, name: Name) -> None:
    """The queue goes, and nothing is left of it."""
    if name in tables.reorders:
        tables.reorders.remove(name)


def _begin(ctx: Context, tables: TaskTables, queue: Queue, before: Order) -> None:
    rest = Reorder(queue.name, before, in_force(queue.order), 1, ctx.revision)
    tables.reorders.insert(queue.name, rest)
    queue.reorder = rest
    prepare(queue)


def _end(ctx: Context, tables: TaskTables, queue: Queue, rest: Reorder) -> None:
    """The order may have been changed again meanwhile."""
    tables.reorders.remove(queue.name)
    queue.reorder = None
    if in_force(queue.order) != rest.after:
        _begin(ctx, tables, queue, rest.after)
    else:
        prepare(queue)
