"""Which tasks and workflows are *spared*: an earlier release has begun them, so the refusals that
came with SPARING_LEVEL do not apply to them.

Every run that was created below that level is spared, which its serial shows. A later one is spared
if a worker of an earlier release begins it, or if it is the child, node or fork of a spared run.
The mark stays through retries and restarts, until the purge."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.base.levels import SPARING_LEVEL
from coord.core.tasks.records import Task
from coord.core.tasks.tables import TaskTables


def is_spared(ctx: Context, tables: TaskTables, serial: int) -> bool:
    """Return whether the task or workflow with this serial is spared."""
    if ctx.level < SPARING_LEVEL or serial <= ctx.spared_through or serial in tables.spared:
        return True
    task = tables.tasks.get(serial)
    return task is not None and task.flow is not None and is_spared(ctx, tables, task.flow.workflow)


def spare(ctx: Context, tables: TaskTables, serial: int) -> None:
    """Mark a task or workflow."""
    if not is_spared(ctx, tables, serial):
        tables.spared.insert(serial, True)


def spare_like(ctx: Context, tables: TaskTables, serial: int, source: int) -> None:
    """Mark a new child or fork if the run that it comes from is spared."""
    if is_spared(ctx, tables, source):
        spare(ctx, tables, serial)


def spare_if_new(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Mark a task that a worker of an earlier release is about to claim, unless another worker has
    begun it. The mark decides how outcomes are read, so it must not change in mid-run."""
    if not (task.token and (task.journal_size or task.wait is not None)):
        spare(ctx, tables, task.serial)
