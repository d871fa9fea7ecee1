"""What the workflow commands share: lookups that refuse, settling, access rules and costs.

Access rules name a workflow by the name of its definition."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.access import SOME_NAME, Span, only
from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.state import State
from coord.core.workflows.errors import definition_not_found, node_not_found, workflow_not_found
from coord.core.workflows.evaluation.engine import follow, node_due, workflow_due
from coord.core.workflows.lifecycle.transitions import due_of
from coord.core.workflows.state.records import NODE_TIMER, WORKFLOW_TIMER, Stored, Workflow
from coord.core.workflows.state.tables import (
    FlowTables,
    find_definition,
    find_workflow,
    flow_tables,
)

SERVICE: Final = "coord.v1.Workflows"
# Costs in microseconds: see `coord.core.domains`.
NODE_US: Final = 12
STEP_US: Final = 35
USUAL_STEPS: Final = 4
JOBS_LOOKED_AT: Final = 50_000  # stored jobs, to tell whether a workflow is idle


class NodeChanged(NamedTuple):
    """`state`: a `NodeState`."""

    state: int
    revision: int


def definition_here(ctx: Context, tables: FlowTables, name: str) -> Stored | Rejected:
    """Return a definition in the namespace of the request."""
    return find_definition(tables, ctx.namespace, name) or definition_not_found(name)


def workflow_here(ctx: Context, tables: FlowTables, name: str) -> Workflow | Rejected:
    """Return a workflow in the namespace of the request, for reading only."""
    return find_workflow(tables, ctx.namespace, name) or workflow_not_found(name)


def place_here(tables: FlowTables, workflow: Workflow, node: str) -> int | Rejected:
    """Return the place of a node."""
    place = tables.graph(workflow).places.get(node)
    return node_not_found(workflow, node) if place is None else place


def settle_workflow(ctx: Context, tables: FlowTables, command: Any) -> None:
    """Bring up to date the workflow that a command names in its `id`."""
    while (found := find_workflow(tables, ctx.namespace, command.id)) is not None:
        if not 0 < due_of(found) <= ctx.now_ms:
            return
        ctx.timers.disarm(WORKFLOW_TIMER, found.serial)
        workflow_due(ctx, tables, found.serial)
        follow(ctx, tables)


def settle_node(ctx: Context, tables: FlowTables, command: Any) -> None:
    """Bring up to date the workflow and the node that a command names."""
    settle_workflow(ctx, tables, command)
    found = find_workflow(tables, ctx.namespace, command.id)
    place = None if found is None else tables.graph(found).places.get(command.node)
    if found is None or place is None:
        return
    node = tables.nodes.get((found.serial, place))
    if node is not None and 0 < node.due_ms <= ctx.now_ms:
        ctx.timers.disarm(NODE_TIMER, (found.serial, place))
        node_due(ctx, tables, (found.serial, place))


def span_of_definition(state: State, namespace: str, name: str) -> Span:
    """Return the name of a definition that is given by its name or its digest."""
    stored = find_definition(flow_tables(state), namespace, name)
    return SOME_NAME if stored is None else only(stored.definition.name)


def span_of_workflow(state: State, namespace: str, workflow_id: str) -> Span:
    """Return the name of the definition of a workflow."""
    tables = flow_tables(state)
    workflow = find_workflow(tables, namespace, workflow_id)
    return SOME_NAME if workflow is None else only(tables.stored(workflow).definition.name)


def named_workflow(state: State, namespace: str, command: Any) -> Iterable[Span]:
    return (span_of_workflow(state, namespace, command.id),)


def id_subject(command: Any) -> str:
    workflow_id: str = command.id
    return workflow_id


def node_subject(command: Any) -> str:
    return f"{command.id}/{command.node}"
