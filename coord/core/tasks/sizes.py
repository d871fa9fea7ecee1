"""Sizes of tasks and queues in memory: see `coord.core.base.sizes`."""

from __future__ import annotations

from typing import Final

from coord.core.base.sizes import labels_size
from coord.core.scheduling.state import needs_size
from coord.core.tasks.records import Task, Tombstone
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.spending import spending_size
from coord.core.tasks.tables import TaskTables

TASK_BYTES: Final = 900
COMPLETED_TASK_BYTES: Final = 550
TOMBSTONE_BYTES: Final = 400
QUEUE_BYTES: Final = 3_800
RETRIES_BYTES: Final = 500
_NAMED_BYTES: Final = 100  # an idempotency key and its place in the index


def tables_size(tables: TaskTables) -> int:
    """Return all that tasks take. It is kept as they change (`coord.core.tasks.account`)."""
    queues = len(tables.queues) * QUEUE_BYTES + len(tables.retries) * RETRIES_BYTES
    return tables.tasks_size + queues


def task_size(task: Task, *, compact: bool) -> int:
    """A task; `compact` if it is completed and kept as such (`coord.core.tasks.retention`)."""
    size = (
        (COMPLETED_TASK_BYTES if compact else TASK_BYTES)
        + len(task.payload)
        + len(task.result)
        + len(task.checkpoint)
        + len(task.last_error)
        + task.journal_size
    )
    if task.idempotency_key:
        size += _NAMED_BYTES + len(task.idempotency_key)
    if task.spending is not None:
        size += spending_size(task.spending)
    if task.needs is not None and not task.finished:
        size += needs_size(task.needs)
    return size + labels_size(task.labels) if task.labels else size


def spec_size(spec: TaskSpec) -> int:
    """A task that is about to be submitted."""
    size = TASK_BYTES + len(spec.payload)
    if spec.idempotency_key:
        size += _NAMED_BYTES + len(spec.idempotency_key)
    if spec.needs is not None:
        size += needs_size(spec.needs)
    return size + labels_size(tuple(spec.labels.items())) if spec.labels else size


def tombstone_size(stone: Tombstone) -> int:
    """Return the size of what is left of a task."""
    return TOMBSTONE_BYTES + len(stone.idempotency_key)
