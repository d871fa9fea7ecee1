"""The removal of workflows whose retention is over, with all that belongs to them, a part in each
entry. Nobody sees such a workflow any more."""

from __future__ import annotations

from itertools import islice
from typing import Any, Final

from coord.core.base.context import Context
from coord.core.base.table import Table
from coord.core.tasks.transitions import forget
from coord.core.workflows.compensation import release_children
from coord.core.workflows.definitions import digests_of
from coord.core.workflows.jobs import JobKind
from coord.core.workflows.records import Job, Stored, Workflow
from coord.core.workflows.sizes import (
    NODE_BYTES,
    event_size,
    items_size,
    lists_size,
    outcome_size,
    results_size,
    signal_size,
    stored_size,
    workflow_size,
)
from coord.core.workflows.tables import FlowTables

_ROWS_A_STEP: Final = 8


def begin_to_forget(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """The retention of a workflow is over. Its id is free from now on. `workflow` comes from
    `edit`. Whoever waits for it takes its outcome before it goes."""
    workflow.retention_ms = 0
    parent, place, _ = workflow.parent
    if parent:
        tables.jobs.append(Job(JobKind.CHILD_ENDED, parent, place, workflow.serial))
    tables.tasks.family.remove(workflow.serial)
    tables.by_name.pop(workflow.name)
    tables.attributes.remove(workflow, tables.stored(workflow).definition.name)
    tables.jobs.append(Job(JobKind.FORGET, workflow.serial))


def forget_workflow(ctx: Context, tables: FlowTables, workflow: Workflow) -> int:
    """Remove the next rows of a workflow, and itself in the end. Return the steps that it took."""
    left = most = ctx.steps_left * _ROWS_A_STEP
    left -= release_children(ctx, tables, workflow, left)
    while workflow.made and left > 0:
        serial = workflow.made.pop()
        if serial in tables.tasks.tasks:  # unless its queue was deleted
            forget(ctx, tables.tasks, serial)
            left -= _ROWS_A_STEP // 2
    while workflow.log and left > 0:
        tables.size -= event_size(tables.events.remove(workflow.log.pop()))
        left -= 1
    for table, size_of in _parts(tables):
        left -= _remove_rows(tables, table, size_of, workflow.serial, left)
    if left <= 0:
        tables.jobs.append(Job(JobKind.FORGET, workflow.serial))
        return most // _ROWS_A_STEP
    tables.size -= workflow_size(workflow)
    tables.workflows.remove(workflow.serial)
    release_definition(tables, workflow)
    return max(1, (most - left) // _ROWS_A_STEP)


def _parts(tables: FlowTables) -> tuple[tuple[Table[Any, Any], Any], ...]:
    """Return the tables whose rows belong to workflows, and what a row takes."""
    return (
        (tables.nodes, lambda node: NODE_BYTES + results_size(node.results)),
        (tables.items, items_size),
        (tables.lists, lists_size),
        (tables.signals, signal_size),
        (tables.added, lambda added: NODE_BYTES),
        (tables.outcomes, outcome_size),
    )


def _remove_rows(
    tables: FlowTables, table: Table[Any, Any], size_of: Any, serial: int, at_most: int
) -> int:
    """Remove rows from the last one on, so that nodes name only those that are still there."""
    if at_most <= 0:
        return 0
    keys = list(islice(table.keys_between((serial,), (serial + 1,), reverse=True), at_most))
    for key in keys:
        tables.size -= size_of(table.remove(key))
    return len(keys)


def release_definition(tables: FlowTables, workflow: Workflow) -> None:
    """A workflow does not need its definition any more."""
    stored = tables.stored(workflow)
    stored.instances -= 1
    if stored.deleted:
        drop_if_unused(tables, stored)


def drop_if_unused(tables: FlowTables, stored: Stored) -> None:
    """Remove a deleted definition, unless a workflow has it, or another definition starts it. Those
    that it starts itself may go with it."""
    left = [stored]
    while left:
        one = left.pop()
        if not one.deleted or one.instances or one.needed:
            continue
        tables.size -= stored_size(one)
        tables.definitions.remove((one.namespace, one.digest))
        left += need_children(tables, one, -1)


def need_children(tables: FlowTables, stored: Stored, count: int) -> list[Stored]:
    """Count a definition as one, or one less, that needs those that it starts. Return these."""
    digests = sorted(digests_of(stored.definition.nodes))
    found = [tables.definitions[stored.namespace, digest] for digest in digests]
    for child in found:
        child.needed += count
    return found
