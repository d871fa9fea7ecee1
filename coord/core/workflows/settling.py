"""What is overdue of the workflow that a request names, while an entry has more to end than it may:
see `coord.core.expiry`."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.tasks.attempts.leases import settle_task
from coord.core.tasks.records import serial_of
from coord.core.workflows.commands import (
    ControlNode,
    ControlWorkflow,
    Decide,
    ForkWorkflow,
    RedriveWorkflow,
    SignalWorkflow,
    StartWorkflow,
    UpgradeWorkflow,
)
from coord.core.workflows.evaluation import follow
from coord.core.workflows.handlers import workflow_due
from coord.core.workflows.kinds import NODE_TIMER, WORKFLOW_TIMER
from coord.core.workflows.lookup import find_workflow
from coord.core.workflows.operating import node_due
from coord.core.workflows.tables import FlowTables
from coord.core.workflows.transitions import due_of

_OfWorkflow = StartWorkflow | SignalWorkflow | ControlWorkflow | UpgradeWorkflow


def settle_workflow(
    ctx: Context,
    tables: FlowTables,
    command: _OfWorkflow | Decide | ControlNode | RedriveWorkflow | ForkWorkflow,
    session_id: int,
) -> None:
    """Bring up to date the workflow that a request names, and the parent of a new one."""
    if isinstance(command, StartWorkflow) and command.parent is not None:
        settle_task(ctx, tables.tasks, serial_of(command.parent.task_id))
    while (found := find_workflow(tables, ctx.namespace, command.id)) is not None:
        if not 0 < due_of(found) <= ctx.now_ms:
            return
        ctx.timers.disarm(WORKFLOW_TIMER, found.serial)
        workflow_due(ctx, tables, found.serial)
        follow(ctx, tables)


def settle_node(
    ctx: Context, tables: FlowTables, command: Decide | ControlNode, session_id: int
) -> None:
    """Bring up to date the workflow and the node that a request names."""
    settle_workflow(ctx, tables, command, session_id)
    found = find_workflow(tables, ctx.namespace, command.id)
    place = None if found is None else tables.graph(found).places.get(command.node)
    if found is None or place is None:
        return
    node = tables.nodes.get((found.serial, place))
    if node is not None and 0 < node.due_ms <= ctx.now_ms:
        ctx.timers.disarm(NODE_TIMER, (found.serial, place))
        node_due(ctx, tables, (found.serial, place))
