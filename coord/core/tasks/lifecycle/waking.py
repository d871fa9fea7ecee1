"""The end of a suspension."""

from __future__ import annotations

from enum import Enum

from coord.core.base.context import Context
from coord.core.tasks.records import Task
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import leave, wait_or_ready


class Wakeup(Enum):
    """What wakes a task. That decides whether its wait, and so its deadline, is kept."""

    SIGNAL = 1  # it is in the journal, and counts however late a worker reads it
    MESSAGE = 2  # another receiver may take it first
    TIMER = 3  # the next holder finds the expired wait


def wake(ctx: Context, tables: TaskTables, task: Task, by: Wakeup) -> None:
    """SUSPENDED back to its queue, where it has its old place. `task` comes from `edit`."""
    queue = tables.queues.edit(task.queue)
    leave(ctx, tables, queue, task)
    task.attempt -= 1  # the next holder continues this attempt
    wait_or_ready(ctx, tables, queue, task, ctx.now_ms)
    has_deadline = task.wait is not None and task.wait.key != ""
    if by is Wakeup.SIGNAL or (by is Wakeup.MESSAGE and not has_deadline):
        task.wait = None
