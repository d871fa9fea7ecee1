"""An *orphan* is an unfinished task or workflow that is paused because a caller is dead.

These are the children that the dead task has awaited, and the descendants that a cancellation of
those children would reach. An orphan's running steps finish. Then it is *at rest*: like a dead run,
it has no lock or concurrency key, and no lock or cleanup waits for it. Its timeouts keep counting.

This module has what transitions need. `coord.core.children.orphans` pauses, resumes and cancels."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.tasks.holding import is_new_gang
from coord.core.tasks.queues.exclusion import release_key
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.turns import is_in_line, leave_line
from coord.core.tasks.records import Task, is_cleanup_unit
from coord.core.tasks.tables import TaskTables


def owner_of(tables: TaskTables, task: Task) -> int:
    """Return the task or workflow with which a task pauses, or 0. Cleanups, compensations and the
    handlers of workflows have none."""
    if task.flow is not None:
        return 0 if is_cleanup_unit(task.flow.unit) else task.flow.workflow
    link = tables.family.links.get(task.serial)
    return link.parent if link is not None and link.called else 0


def inherit(tables: TaskTables, serial: int, owner: int) -> None:
    """Make a new task or workflow an orphan if its owner is one."""
    controls = tables.family.controls
    if run := controls.orphans.rows.get(owner):
        controls.add_orphan(serial, run, workflow=0 if owner in tables.tasks else owner)


def must_rest(tables: TaskTables, task: Task) -> bool:
    """Return whether a task is an orphan that no worker may claim."""
    return task.serial in tables.family.controls.orphans.rows and not is_new_gang(task)


def come_to_rest(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """Release the key and the locks of an orphan. It has no lease, and is not in `queue.keyed`."""
    tables.family.controls.make_due(task.serial)
    if task.is_at_rest:
        return
    was_in_line = is_in_line(task)
    task.is_at_rest, task.holds_key = True, False
    task.wait = task.wait and task.wait._replace(keeps=False)
    if was_in_line and not is_in_line(task):
        leave_line(ctx, tables, queue, task)
    release_key(ctx, tables, queue, task)
    tables.locks.blocks.task_ended(task.serial)
