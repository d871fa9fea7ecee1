"""Upgrading a running workflow to another definition.

Nodes that have opened or ended must be the same in both definitions. All others may change, appear
or disappear, and their edges are decided again.

Tasks and other rows refer to nodes by their places. So nodes that have opened keep their places, as
do nodes that tasks have added, and the others take the free places."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import count, filterfalse, islice
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb
from coord.core.base.bounds import validate_name
from coord.core.base.context import Caller, Context
from coord.core.base.refusal import Rejected
from coord.core.domain import CommandSpec
from coord.core.scheduling.versions import AppVersion, check_app_version
from coord.core.state import State
from coord.core.workflows import legacy
from coord.core.workflows.definitions.graph import NO_NODE, Graph
from coord.core.workflows.errors import (
    definition_renamed,
    node_not_open,
    workflow_busy,
    workflow_ended,
)
from coord.core.workflows.lifecycle.guards import (
    is_prepaid,
    nested_tasks,
    promise_tasks,
    refuse_tasks,
    tasks_of_items,
)
from coord.core.workflows.lifecycle.instances import release_definition
from coord.core.workflows.lifecycle.transitions import FAILURES, finish
from coord.core.workflows.operations.approvals import gates_of
from coord.core.workflows.operations.common import (
    JOBS_LOOKED_AT,
    SERVICE,
    definition_here,
    id_subject,
    settle_workflow,
    span_of_definition,
    span_of_workflow,
    workflow_here,
)
from coord.core.workflows.state.history import note, user_of
from coord.core.workflows.state.records import (
    GOES_ON,
    NOT_ENDED,
    EventKind,
    Job,
    JobKind,
    NodeState,
    Stored,
    Workflow,
    WorkflowState,
)
from coord.core.workflows.state.tables import (
    FlowTables,
    find_definition,
    graph_of,
    grow_graph,
    set_version,
)


@dataclass(slots=True)
class UpgradeWorkflow:
    """Continue a workflow with another definition, given by its digest or its name."""

    id: str
    definition: str
    version: AppVersion | None = None  # for what it starts from now on


class WorkflowUpgraded(NamedTuple):
    digest: str
    revision: int


def _both(state: State, namespace: str, command: UpgradeWorkflow) -> Iterable[Span]:
    definition = span_of_definition(state, namespace, command.definition)
    return (span_of_workflow(state, namespace, command.id), definition)


def _check_gates(
    state: State, caller: Caller, namespace: str, command: UpgradeWorkflow
) -> Rejected | None:
    """Refuse a definition that weakens a gate which has not approved yet."""
    gates = gates_of(state, caller, namespace, command.id)
    if gates is None or gates.workflow.state not in GOES_ON:
        return None
    stored = find_definition(gates.tables, namespace, command.definition)
    if stored is None or stored.digest == gates.workflow.digest:
        return None
    declared, places = gates.tables.stored(gates.workflow).definition.nodes, gates.graph.places
    settled = {node.name for node in declared if gates.is_approved(places[node.name])}
    return gates.refusal(gates.weakened_by(stored.digest, settled))


def _validate(command: UpgradeWorkflow, level: int) -> Rejected | None:
    return (
        validate_name("id", command.id)
        or validate_name("definition", command.definition)
        or check_app_version(command.version)
    )


def _upgrade(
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
    tables.tasks.releases.drop_workflow(workflow.serial)  # newer code has written this graph
    note(ctx, tables, workflow, EventKind.UPGRADED, actor=user_of(ctx), detail=stored.digest)
    _decide_edges_again(ctx, tables, workflow)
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
    left = list(islice(tables.left_jobs(), JOBS_LOOKED_AT))
    busy = [job.node for job in left if job.workflow == workflow.serial]
    if busy:
        return workflow_busy(workflow, tables.graph(workflow).nodes[busy[0]].name)
    return workflow_busy(workflow, "") if len(left) == JOBS_LOOKED_AT else None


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


def _decide_edges_again(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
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


UPGRADE: Final = CommandSpec(
    UpgradeWorkflow,
    _upgrade,
    access=Access(
        f"{SERVICE}/Upgrade",
        (Need(Verb.MANAGE, Thing.WORKFLOW, _both),),
        id_subject,
        rule=_check_gates,
    ),
    validate=_validate,
    settle=settle_workflow,
    legacy_digest=legacy.UPGRADE_DIGEST,
    trims=legacy.UPGRADE_TRIMS,
)

COMMANDS: Final[tuple[CommandSpec, ...]] = (UPGRADE,)
