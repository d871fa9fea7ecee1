"""Ordered concurrency keys: the tasks of a key take turns in submission order.

A task keeps its turn until it finishes: through back-off, waits and lost leases. The others can be
ready, but their lane in the backlog is closed (`Needs.waits_turn`). With ORDERED_BLOCKING, a dead
task stays in the line until it is retried, cancelled or purged.

A task that an ancestor with the same key has called would wait for that ancestor forever. So it
joins a separate line, which belongs to the ancestor (`Needs.line_owner`)."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import KEY_BEFORE_CACHE_LEVEL
from coord.core.base.lines import Line
from coord.core.base.request import EventKind
from coord.core.scheduling.needs import ORDERED, Needs, Strategy
from coord.core.tasks.attempts.reservations import gates_for
from coord.core.tasks.queues.ranks import change_needs
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.records import Task
from coord.core.tasks.states import DEAD, READY
from coord.core.tasks.tables import TaskTables

MAX_CALLERS: Final = 64  # that are searched for the same key
_BLOCKING: Final = int(Strategy.ORDERED_BLOCKING)


def is_ordered(task: Task) -> bool:
    """Return whether a task has an ordered concurrency key."""
    return task.needs is not None and task.needs.concurrency_strategy in ORDERED


def blocks_key(task: Task) -> bool:
    """Return whether a task is dead and still in the line of its key."""
    needs = task.needs
    return task.state is DEAD and needs is not None and needs.concurrency_strategy == _BLOCKING


def is_in_line(task: Task) -> bool:
    """Return whether a task has a turn or waits for one."""
    is_out = task.finished or _is_out_of_line(task)
    return is_ordered(task) and (not is_out or blocks_key(task))


def _is_out_of_line(task: Task) -> bool:
    """An orphan at rest stays in its line only if a dead task would."""
    needs = task.needs
    return task.is_at_rest and needs is not None and needs.concurrency_strategy != _BLOCKING


def line_name(needs: Needs) -> tuple[str, int]:
    """Return the name of the line of a task within its queue."""
    return (needs.concurrency_key, needs.line_owner)


def line_of_task(queue: Queue, needs: Needs) -> Line:
    """Return the line of a task, for reading."""
    return queue.keyed.lines.get(line_name(needs))


def join_line(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """Add a new or retried task, which is in no index of its queue. A retried one goes ahead of all
    newer tasks that have not started."""
    assert task.needs is not None
    if task.serial in line_of_task(queue, task.needs) or _is_out_of_line(task):
        return
    needs = task.needs._replace(line_owner=_caller_with_key(tables, task, task.needs))
    lines, name, line = queue.keyed.lines, line_name(needs), line_of_task(queue, needs)
    waits = not line.has_room(needs.concurrency_limit)
    if waits and (newest := line.newest_holder()) > task.serial and not tables.tasks[newest].token:
        lines.remove(name, newest)
        lines.add(name, newest, waits=True)
        _set_waiting(tables, queue, newest, waits=True)
    task.needs = tables.share_needs(needs._replace(waits_turn=waits))
    lines.add(name, task.serial, waits=waits)
    if waits:
        _admit(ctx, tables, queue, name, task)


def leave_line(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """Remove a task from its line, and pass its turn on."""
    assert task.needs is not None
    name = line_name(task.needs)
    queue.keyed.lines.remove(name, task.serial)
    _admit(ctx, tables, queue, name, None)


def _admit(
    ctx: Context, tables: TaskTables, queue: Queue, name: tuple[str, int], joining: Task | None
) -> None:
    def limit_of(serial: int) -> int:
        needs = tables.tasks[serial].needs
        assert needs is not None
        return needs.concurrency_limit

    for serial in queue.keyed.lines.admit(name, limit_of):
        if ctx.level >= KEY_BEFORE_CACHE_LEVEL and tables.tasks[serial].cache_key:
            tables.cache.turn_came(tables.tasks[serial])
        if joining is not None and joining.needs is not None and serial == joining.serial:
            joining.needs = tables.share_needs(joining.needs._replace(waits_turn=False))
        elif _set_waiting(tables, queue, serial, waits=False) and not queue.paused:
            ctx.announce(EventKind.TASK_READY, queue.name)


def _set_waiting(tables: TaskTables, queue: Queue, serial: int, *, waits: bool) -> bool:
    """Close or open the lane of a task. Return whether the task is ready."""
    task = tables.tasks.edit(serial)
    assert task.needs is not None
    needs = tables.share_needs(task.needs._replace(waits_turn=waits))
    if task.state is READY:
        change_needs(queue, task, needs, gates_for(tables.scheduling, task))
    else:
        task.needs = needs
    return task.state is READY


def caller_of(tables: TaskTables, task: Task) -> Task | None:
    """Return the task that has called this one, or has called the workflow around it."""
    serial = task.serial if task.flow is None else tables.flows.outermost(task)
    link = tables.family.links.get(serial)
    return tables.tasks.get(link.parent) if link is not None and link.called else None


def _caller_with_key(tables: TaskTables, task: Task, needs: Needs) -> int:
    """Return the serial of the nearest caller that is in a line of the same key; 0 without one."""
    above = task
    for _ in range(MAX_CALLERS):
        found = caller_of(tables, above)
        if found is None:
            break
        above = found
        has_key = above.needs is not None and above.needs.concurrency_key == needs.concurrency_key
        if has_key and above.queue == task.queue and is_in_line(above):
            return above.serial
    return 0
