"""Upgrades: a running workflow goes on with another definition.

Nodes that have opened, or have got their outcome, must be the same in both. All others may differ,
come or go. Their edges are decided anew.

Tasks and other rows refer to nodes by their places, so what has opened keeps its place, and so do
nodes that tasks have added. The others take what is free."""

from __future__ import annotations

from itertools import count, filterfalse, islice
from typing import Final

from coord.core.base.access import Verb
from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.workflows.commands import UpgradeWorkflow, WorkflowUpgraded
from coord.core.workflows.forgetting import release_definition
from coord.core.workflows.graph import NO_NODE, Graph
from coord.core.workflows.guarding import (
    is_prepaid,
    nested_tasks,
    promise_tasks,
    refuse_tasks,
    tasks_of_items,
)
from coord.core.workflows.history import note, user_of
from coord.core.workflows.jobs import JobKind
from coord.core.workflows.lookup import definition_here, workflow_here
from coord.core.workflows.rebuilding import grow_graph
from coord.core.workflows.records import EventKind, Job, Stored, Workflow
from coord.core.workflows.refusals import (
    definition_renamed,
    node_not_open,
    workflow_busy,
    workflow_ended,
)
from coord.core.workflows.states import GOES_ON, NOT_ENDED, NodeState, WorkflowState
from coord.core.workflows.tables import FlowTables, graph_of
from coord.core.workflows.transitions import FAILURES, finish
from coord.core.workflows.versioning import set_version

_JOBS_LOOKED_AT: Final = 50_000


def upgrade_workflow(
    ctx: Context, tables: FlowTables, command: UpgradeWorkflow
) -> Rejected | WorkflowUpgraded:
    """Give a workflow that goes on another definition of the same name."""
    found = workflow_here(ctx, tables, command.id)
    if isinstance(found, Rejected):
        return found
    stored = definition_here(ctx, tables, command.definition)
    if isinstance(stored, Rejected):
        return stored
    if found.digest == stored.digest:
        refused = _take_version(ctx, tables, found, command)
        return refused or WorkflowUpgraded(stored.digest, found.mod_revision)
    refused = _check(tables, found, stored)
    if refused is not None:
        return refused
    order = _order(tables, found, stored)
    if isinstance(order, Rejected):
        return order
    graph = graph_of(stored, order)
    tasks = tasks_of_items(tables, found, graph) - tasks_of_items(
        tables, found, tables.graph(found)
    )
    if is_prepaid(found):
        tasks += nested_tasks(tables, stored) - nested_tasks(tables, tables.stored(found))
    refused = _check_failures(tables, found, graph)
    if refused is None and tasks > 0:
        refused = refuse_tasks(tables, found, tasks, stored)
    refused = refused or _take_version(ctx, tables, found, command)
    if refused is not None:
        return refused
    promise_tasks(tables, found, tasks)
    workflow = tables.workflows.edit(found.serial)
    release_definition(tables, workflow)
    workflow.digest, workflow.order, workflow.graph = stored.digest, order, graph
    stored.instances += 1
    grow_graph(tables, workflow)
    note(ctx, tables, workflow, EventKind.UPGRADED, actor=user_of(ctx), detail=stored.digest)
    _decide_anew(ctx, tables, workflow)
    return WorkflowUpgraded(stored.digest, workflow.mod_revision)


def _take_version(
    ctx: Context, tables: FlowTables, workflow: Workflow, command: UpgradeWorkflow
) -> Rejected | None:
    """Have the nodes that open from now on run on the version that wrote the new definition."""
    if command.version is None or command.version.name == workflow.version:
        return None
    if workflow.state not in GOES_ON:
        return workflow_ended(workflow)
    version = tables.tasks.scheduling.versions.declare(ctx, command.version, Verb.SUBMIT)
    if isinstance(version, Rejected):
        return version
    set_version(tables, workflow, command.version.name)
    workflow.mod_revision = ctx.next_revision()
    return None


def _check(tables: FlowTables, workflow: Workflow, stored: Stored) -> Rejected | None:
    if workflow.state not in GOES_ON:
        return workflow_ended(workflow)
    name = tables.stored(workflow).definition.name
    if name != stored.definition.name:
        return definition_renamed(workflow, name)
    return _check_idle(tables, workflow)


def _check_idle(tables: FlowTables, workflow: Workflow) -> Rejected | None:
    """Refuse a workflow with which later entries go on, since their jobs name places in its graph.
    If more is left than can be looked at, that may be so."""
    left = list(islice(tables.left_jobs(), _JOBS_LOOKED_AT))
    busy = [job.node for job in left if job.workflow == workflow.serial]
    if busy:
        return workflow_busy(workflow, tables.graph(workflow).nodes[busy[0]].name)
    return workflow_busy(workflow, "") if len(left) == _JOBS_LOOKED_AT else None


def _order(tables: FlowTables, workflow: Workflow, stored: Stored) -> tuple[int, ...] | Rejected:
    """Return the place of each node of a new definition; () if they stand as they come. Refuses
    another form of a node that is not BLOCKED any more."""
    graph, nodes = tables.graph(workflow), stored.definition.nodes
    specs, kept = {node.name: node for node in nodes}, {}
    taken = {place for place, parent in enumerate(graph.parents) if parent != NO_NODE}
    for _, place in tables.nodes.keys_between((workflow.serial, 0), (workflow.serial + 1, 0)):
        node, spec = tables.nodes[workflow.serial, place], graph.nodes[place]
        if place in taken or node.state is NodeState.BLOCKED:
            continue
        if specs.get(spec.name) != spec:
            return node_not_open(workflow, spec.name, node.state.name, "upgrade")
        kept[spec.name] = place
    taken.update(kept.values())
    free = filterfalse(taken.__contains__, count())
    order = tuple([kept[node.name] if node.name in kept else next(free) for node in nodes])
    return () if order == tuple(range(len(nodes))) else order


def _check_failures(tables: FlowTables, workflow: Workflow, graph: Graph) -> Rejected | None:
    """Refuse a graph in which nobody handles what has failed already: that would stop the workflow,
    or be forgotten."""
    for place in graph.places.values():
        node = tables.nodes.get((workflow.serial, place))
        if node is not None and node.state in FAILURES and not graph.handles[place]:
            name = graph.nodes[place].name
            return node_not_open(workflow, name, node.state.name, "handled")
    return None


def _decide_anew(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Forget what was decided of edges, and decide them by the new graph."""
    graph, serial = tables.graph(workflow), workflow.serial
    for key in list(tables.nodes.keys_between((serial, 0), (serial + 1, 0))):
        place = key[1]
        if tables.nodes[key].state is NodeState.BLOCKED and (
            place >= len(graph.nodes) or graph.parents[place] == NO_NODE
        ):
            tables.remove_node(key)
            continue
        node = tables.nodes.edit(key)
        node.held = node.missed = 0
        node.hurt = False
        if node.state not in NOT_ENDED and graph.successors[place]:
            tables.jobs.append(Job(JobKind.RESOLVE, serial, place))
    if workflow.ended == graph.count:
        finish(ctx, tables, workflow, WorkflowState.COMPLETED)
    else:
        tables.jobs.append(Job(JobKind.START, serial))
