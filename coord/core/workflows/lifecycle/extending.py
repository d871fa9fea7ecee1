"""Which workflows outlive their retention period: see `coord.core.tasks.extensions`."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import EXTENSIONS_LEVEL
from coord.core.tasks.extensions import EXTENDED_MS, Extension
from coord.core.tasks.retention import may_last
from coord.core.workflows.lifecycle.transitions import arm
from coord.core.workflows.state.records import TERMINAL, Undo, Workflow, WorkflowState
from coord.core.workflows.state.tables import FlowTables, find_workflow

DEFAULT_RETENTION_MS: Final = 86_400_000
_FAILED: Final = frozenset({WorkflowState.FAILED, WorkflowState.TIMED_OUT})


def _has_default_retention(workflow: Workflow) -> bool:
    return workflow.retention_ms == DEFAULT_RETENTION_MS and not workflow.retention_given


def extend_workflow(ctx: Context, tables: FlowTables, workflow: Workflow) -> bool:
    """Keep an expired workflow if a resume may need it. Return whether it stays."""
    if ctx.level < EXTENSIONS_LEVEL or not _has_default_retention(workflow):
        return False
    until_ms = _needed_until_ms(ctx, tables, workflow)
    if until_ms <= ctx.now_ms:
        return False
    row = workflow_extension(tables, workflow, workflow.ended_ms + workflow.retention_ms)
    row.until_ms = workflow.extended_until_ms = until_ms
    tables.tasks.extensions.add(workflow.serial, row)
    arm(ctx, workflow)
    return True


def _needed_until_ms(ctx: Context, tables: FlowTables, workflow: Workflow) -> int:
    """Resuming a workflow resumes the children that failed or were cancelled with it, which may
    have ended long before it did."""
    until_ms = 0
    one: Workflow | None = workflow
    while one is not None and one.retention_ms and one.state is not WorkflowState.COMPLETED:
        if one.state in _FAILED:
            until_ms = max(until_ms, one.ended_ms + EXTENDED_MS)
        elif one.state not in TERMINAL:
            until_ms = max(until_ms, ctx.now_ms + DEFAULT_RETENTION_MS)
        one = tables.workflows.get(one.parent[0])
    return until_ms


def workflow_extension(tables: FlowTables, workflow: Workflow, since_ms: int) -> Extension:
    """Return the row for a workflow that would have been purged at `since_ms`."""
    tasks, namespace = tables.tasks, workflow.name[0]
    size = tasks.blobs.size_owned_by(workflow.serial)
    size += tasks.boards.total_bytes(namespace, workflow.serial)
    return Extension(namespace, "", since_ms, attached_size=size, on_disk=True, scan_ms=since_ms)


def end_extension(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Protect a workflow that runs again from eviction. The caller arms it."""
    workflow.extended_until_ms = 0
    tables.tasks.extensions.retried(workflow.serial, ctx.now_ms)


def has_lasting_id(ctx: Context, tables: FlowTables, workflow: Workflow) -> bool:
    """Return whether a workflow reserves its id for as long as it is kept, because it has failed
    and may be resumed. The id of a node's child is not a user's."""
    if workflow.state not in _FAILED or workflow.parent[0]:
        return False
    return _has_default_retention(workflow) and may_last(ctx, tables.tasks, workflow.serial)


def holder_of_id(
    ctx: Context, tables: FlowTables, namespace: str, workflow_id: str
) -> Workflow | None:
    """Return the workflow that reserves an id. An extension prolongs only a lasting id. A new
    workflow may take any other, which evicts the old one."""
    workflow, extensions = find_workflow(tables, namespace, workflow_id), tables.tasks.extensions
    if workflow is None or workflow.undo_state == Undo.POSSIBLE:
        return workflow
    if has_lasting_id(ctx, tables, workflow):
        return workflow
    if workflow.kept:
        return None if extensions.root_of(workflow.serial) else workflow
    return None if workflow.serial in extensions.rows else workflow
