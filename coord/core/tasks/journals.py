"""What tasks know of their journals (`coord.core.journal`): the bytes that these take, which are on
the account of the queue, and which of them are left behind by tasks that were forgotten."""

from __future__ import annotations

from coord.core.tasks.account import resize
from coord.core.tasks.records import Task
from coord.core.tasks.retention import is_compact
from coord.core.tasks.tables import TaskTables


def grow_journal(tables: TaskTables, task: Task, grown: int) -> None:
    """The journal of a task takes so many more bytes."""
    task.journal_size += grown
    grow_task(tables, task, grown)


def grow_task(tables: TaskTables, task: Task, grown: int) -> None:
    """A task in any state takes so many more bytes."""
    queue = tables.queues[task.queue]
    resize(tables, queue, task, task.size + grown)
    if task.finished and task.flow is None and not task.kept and is_compact(tables, task):
        queue.completed_size += grown
