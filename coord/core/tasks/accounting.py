"""The memory that tasks and queues take (`coord.core.base.sizes`), and its running totals.

The journal of a task (`coord.core.journal`) counts towards the task and its queue. A value
counts with its full size, also if the task holds only a reference (`coord.core.base.values`)."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.sizes import labels_size
from coord.core.base.traces import trace_size
from coord.core.base.values import size_of
from coord.core.cluster.state import level_1_since
from coord.core.scheduling.state import needs_size
from coord.core.tasks.attempts.spending import spending_size
from coord.core.tasks.queues.records import Queue, Tombstone
from coord.core.tasks.records import Task
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import COMPLETED
from coord.core.tasks.tables import TaskTables

TASK_BYTES: Final = 900
_COMPLETED_TASK_BYTES: Final = 550
_TOMBSTONE_BYTES: Final = 400
_QUEUE_BYTES: Final = 3_800
_RETRIES_BYTES: Final = 500
_NAMED_BYTES: Final = 100  # an idempotency key and its place in the index


def tables_size(tables: TaskTables) -> int:
    """Return the bytes of all tasks and queues."""
    queues = len(tables.queues) * _QUEUE_BYTES + len(tables.retries) * _RETRIES_BYTES
    return tables.tasks_size + queues


def task_size(task: Task, *, compact: bool) -> int:
    """Return the bytes of a task. For `compact`, see `is_compact`."""
    size = (_COMPLETED_TASK_BYTES if compact else TASK_BYTES) + task.journal_size
    if value := task.payload:  # most fields are empty, and a call costs more than a test
        size += len(value) if isinstance(value, bytes) else value.size
    if value := task.result:
        size += len(value) if isinstance(value, bytes) else value.size
    if task.checkpoint:
        size += size_of(task.checkpoint)
    if task.last_error:
        size += len(task.last_error)
    if task.stop_error:
        size += len(task.stop_error)
    if task.idempotency_key:
        size += _NAMED_BYTES + len(task.idempotency_key)
    if task.trace:
        size += trace_size(task.trace)
    if task.spending is not None:
        size += spending_size(task.spending)
    if task.needs is not None and not task.finished:
        size += needs_size(task.needs)
    return size + labels_size(task.labels) if task.labels else size


def spec_size(spec: TaskSpec) -> int:
    """Return the bytes of a task that is about to be submitted."""
    size = TASK_BYTES + size_of(spec.payload)
    if spec.idempotency_key:
        size += _NAMED_BYTES + len(spec.idempotency_key)
    if spec.needs is not None:
        size += needs_size(spec.needs)
    return size + labels_size(tuple(spec.labels.items())) if spec.labels else size


def tombstone_size(stone: Tombstone) -> int:
    """Return the bytes of a tombstone."""
    return _TOMBSTONE_BYTES + len(stone.idempotency_key)


def is_compact(tables: TaskTables, task: Task) -> bool:
    """Return whether a task is kept compactly (`coord.core.tasks.retention`). Those that completed
    below COMPACT_TASKS_LEVEL are not."""
    if task.state is not COMPLETED:
        return False
    since = tables.compact_after
    if since is None:
        since = tables.compact_after = level_1_since(tables.settings)
    return since is not None and task.mod_revision > since


def add_size(tables: TaskTables, queue: Queue, size: int) -> None:
    """Add the bytes of a task or tombstone to the totals. A negative size subtracts."""
    queue.size += size
    tables.tasks_size += size
    if queue.use is not None:
        queue.use.add(0, size)


def take_off(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """Subtract a purged task from the totals."""
    refs, namespace = ctx.refs, task.queue[0]
    if refs.count:
        refs.drop(namespace, task.payload)
        refs.drop(namespace, task.checkpoint)
        refs.drop(namespace, task.result)
        if task.journal_refs:
            refs.disown(namespace, task.journal_refs, task.journal_ref_bytes)
    queue.size -= task.size
    tables.tasks_size -= task.size
    if queue.use is not None:
        queue.use.add(-1, -task.size)


def leave_journal(tables: TaskTables, task: Task) -> None:
    """Record the journal of a purged task, whose entries are removed a few at a time."""
    if task.journal_size:
        tables.left_journals.add(task.serial)
        tables.left_journals_size += task.journal_size
        tables.input_sizes.disown(task.serial, task.queue)


def resize(tables: TaskTables, queue: Queue, task: Task, size: int) -> None:
    """Set the size of a task, and update the totals."""
    grown = size - task.size
    if grown:
        task.size = size
        queue.size += grown
        tables.tasks_size += grown
        if queue.use is not None:
            queue.use.add(0, grown)


def grow_journal(tables: TaskTables, task: Task, grown: int) -> None:
    """Add bytes to the journal of a task."""
    task.journal_size += grown
    grow_task(tables, task, grown)


def grow_task(tables: TaskTables, task: Task, grown: int) -> None:
    """Add bytes to a task in any state."""
    queue = tables.queues[task.queue]
    resize(tables, queue, task, task.size + grown)
    if task.state is COMPLETED and task.flow is None and not task.kept and is_compact(tables, task):
        queue.completed_size += grown
