"""Workflows, their nodes, results, histories and definitions, in the form that the API returns."""

from __future__ import annotations

from heapq import nsmallest
from itertools import islice
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.paging import page_limit
from coord.core.base.refusal import Rejected
from coord.core.base.traces import trace_id_of
from coord.core.base.values import Value, size_of
from coord.core.state import State
from coord.core.tasks.records import Task, is_cleanup_unit
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.data.results import Result, result_count, results_of, workflow_result
from coord.core.workflows.definitions.graph import GONE, NO_NODE
from coord.core.workflows.definitions.model import Approval, Edge, Node, Wait
from coord.core.workflows.errors import definition_not_found, workflow_not_found
from coord.core.workflows.lifecycle.keys import blocks_key, is_queued
from coord.core.workflows.operations.common import place_here
from coord.core.workflows.queries.reasons import (
    no_result_reason,
    node_reason,
    reason_text,
    whole_reason,
)
from coord.core.workflows.state.history import events_behind
from coord.core.workflows.state.records import (
    TERMINAL,
    EventKind,
    Facts,
    FlowNode,
    HandlerRun,
    NodeState,
    Stored,
    Workflow,
    WorkflowState,
)
from coord.core.workflows.state.tables import (
    find_definition,
    find_workflow,
    flow_tables,
    version_of,
)

_SHOWN_TASKS: Final = 100


class NodeInfo(NamedTuple):
    """A node as coord.v1.WorkflowNode shows it."""

    name: str
    state: NodeState
    task_ids: tuple[str, ...] = ()
    attempts: int = 0
    facts: Facts = ()
    error: str = ""
    total: int = 0
    done: int = 0
    failed: int = 0
    live: int = 0
    workflow_id: str = ""
    iteration: int = 0


class WorkflowInfo(NamedTuple):
    """A workflow as coord.v1.WorkflowInfo shows it, without its nodes. `has_results`: it has a list
    of results, and no single one."""

    id: str
    name: str
    digest: str
    state: WorkflowState
    result: Value
    error: str
    started_unix_ms: int
    ended_unix_ms: int
    deadline_unix_ms: int
    parent_id: str
    started_by: str
    attributes: Facts
    create_revision: int
    mod_revision: int
    node_count: int
    nodes_ended: int
    output: str
    has_results: bool
    handlers: tuple[NodeInfo, ...] = ()
    concurrency_key: str = ""
    fairness_key: str = ""
    queued: bool = False
    blocks_key: bool = False
    version: str = ""
    no_result: str = ""
    forked_from: str = ""
    forked_at: str = ""
    resumes: int = 0
    trace_id: str = ""


class DefinitionInfo(NamedTuple):
    """A definition as coord.v1.DefinitionInfo shows it. `source`: its canonical bytes."""

    name: str
    version: int
    digest: str
    running: int
    create_revision: int
    source: bytes


class EventInfo(NamedTuple):
    """An event of the history as coord.v1.WorkflowEvent shows it."""

    number: int
    revision: int
    unix_ms: int
    kind: str
    node: str
    actor: str
    token: int
    detail: str


def get_workflow(
    state: State, workflow_id: str, namespace: str = DEFAULT_NAMESPACE, *, bare: bool = False
) -> WorkflowInfo | Rejected:
    """Return one workflow, or WORKFLOW_NOT_FOUND; with `bare`, without its result."""
    workflow = find_workflow(flow_tables(state), namespace, workflow_id)
    if workflow is None:
        return workflow_not_found(workflow_id)
    return workflow_info(state, workflow, bare=bare)


def workflow_info(state: State, workflow: Workflow, *, bare: bool = False) -> WorkflowInfo:
    """Return a workflow as it is shown; with `bare`, without its result."""
    tables = flow_tables(state)
    stored, graph = tables.stored(workflow), tables.graph(workflow)
    has_result = workflow.state in TERMINAL and not bare
    result = workflow_result(tables, workflow) if has_result else b""
    parent = tables.workflows.get(workflow.parent[0])
    deadline_ms = workflow.deadline_ms and state.wall_ms + workflow.deadline_ms - state.now_ms
    return WorkflowInfo(
        workflow.name[1],
        stored.definition.name,
        workflow.digest,
        workflow.state,
        result or b"",
        whole_reason(state, tables, workflow, workflow.why),
        workflow.started_wall_ms,
        workflow.ended_wall_ms,
        deadline_ms,
        "" if parent is None else parent.name[1],
        workflow.started_by,
        workflow.attributes,
        workflow.serial,
        workflow.mod_revision,
        graph.count,
        workflow.ended,
        "" if graph.output < 0 else graph.nodes[graph.output].name,
        result is None,
        handlers=tuple([_handler_info(state, workflow, run) for run in workflow.handlers]),
        concurrency_key="" if workflow.turn is None else workflow.turn.key,
        fairness_key=workflow.fairness_key,
        queued=is_queued(workflow),
        blocks_key=blocks_key(workflow),
        version=version_of(tables, workflow),
        no_result=no_result_reason(state, tables, workflow) if has_result else "",
        forked_from=workflow.forked_from,
        forked_at=workflow.forked_at,
        resumes=workflow.resumes,
        trace_id=trace_id_of(workflow.trace),
    )


def _handler_info(state: State, workflow: Workflow, run: HandlerRun) -> NodeInfo:
    task = state.tasks.get(run.task)
    task_ids, attempts = ((), 0) if task is None else ((task.task_id,), task.attempt)
    error = whole_reason(state, flow_tables(state), workflow, run.why)
    return NodeInfo(run.name, NodeState(run.state), task_ids, attempts, error=error)


def workflow_nodes(
    state: State,
    workflow_id: str,
    limit: int = 0,
    after_node: str = "",
    namespace: str = DEFAULT_NAMESPACE,
) -> tuple[list[NodeInfo], bool] | Rejected:
    """Return the nodes of a workflow in the order of its definition, and whether there are more."""
    tables = flow_tables(state)
    workflow = find_workflow(tables, namespace, workflow_id)
    if workflow is None:
        return workflow_not_found(workflow_id)
    first = 0
    if after_node:
        place = place_here(tables, workflow, after_node)
        if isinstance(place, Rejected):
            return place
        first = place + 1
    graph, count = tables.graph(workflow), page_limit(state.limits, limit)
    places = [place for place in range(first, len(graph.nodes)) if graph.nodes[place] is not GONE]
    return [node_info(state, workflow, place) for place in places[:count]], len(places) > count


def state_of(workflow: Workflow, node: FlowNode | None) -> NodeState:
    """Return the state of a node. What has never opened in a workflow that has ended is
    CANCELLED."""
    state = NodeState.BLOCKED if node is None else node.state
    if state is NodeState.BLOCKED and workflow.state in TERMINAL:
        return NodeState.CANCELLED
    return state


def node_info(state: State, workflow: Workflow, place: int) -> NodeInfo:
    """Return a node as it is shown."""
    tables = flow_tables(state)
    node: FlowNode | None = tables.nodes.get((workflow.serial, place))
    name = tables.graph(workflow).nodes[place].name
    if node is None:
        return NodeInfo(name, state_of(workflow, node))
    serials = [node.task] if node.tasks is None else node.tasks[-_SHOWN_TASKS:]
    tasks = [task for serial in serials if (task := state.tasks.get(serial)) is not None]
    child = tables.workflows.get(node.workflow)
    return NodeInfo(
        name,
        state_of(workflow, node),
        tuple([task.task_id for task in tasks]),
        tasks[-1].attempt if tasks else 0,
        node.facts,
        node_reason(state, tables, workflow, place),
        node.total,
        node.done,
        node.failed - node.cancelled,
        node.live,
        "" if child is None else child.name[1],
        node.iteration,
    )


class NodeShape(NamedTuple):
    """The place of a node in its graph: what it comes after, and how many of these edges must hold
    (0: all). `kind`: task, map, loop, approve, wait or workflow. `added_by`: the node whose task
    has added it; empty for those of the definition. `asks`: dead tasks that somebody has to decide
    about. `decisions`, `quorum`, `question`: who has decided about an approval, how many must
    approve, and what they are asked. `cancelled`: the items that a map has cancelled."""

    after: tuple[Edge, ...]
    join: int
    kind: str
    added_by: str
    asks: int
    decisions: tuple[tuple[str, bool], ...]
    quorum: int
    question: str
    cancelled: int = 0


def node_shape(state: State, workflow_id: str, name: str, namespace: str) -> NodeShape:
    """Return the place in its graph of a node that exists."""
    tables = flow_tables(state)
    workflow = tables.workflows[tables.by_name[namespace, workflow_id]]
    graph = tables.graph(workflow)
    place = graph.places[name]
    spec, parent = graph.nodes[place], graph.parents[place]
    node = tables.nodes.get((workflow.serial, place)) or FlowNode()
    added_by = "" if parent == NO_NODE else graph.nodes[parent].name
    quorum, question = 0, ""
    if isinstance(spec.does, Approval):
        quorum, question = spec.does.quorum or 1, spec.does.question
    asked = (node.decisions, quorum, question)
    kind = _kind_name(spec)
    return NodeShape(spec.after, spec.join, kind, added_by, node.asks, *asked, node.cancelled)


def request_id_of(state: State, workflow_id: str, name: str, namespace: str) -> int:
    """Return the ID of the latest question of a node that exists, or 0."""
    tables = flow_tables(state)
    workflow = tables.workflows[tables.by_name[namespace, workflow_id]]
    node = tables.nodes.get((workflow.serial, tables.graph(workflow).places[name]))
    return 0 if node is None else node.question_id


def _kind_name(node: Node) -> str:
    """Return what a node does, in one word."""
    if node.map is not None:
        return "map"
    if node.loop is not None:
        return "loop"
    if isinstance(node.does, TaskSpec):
        return "task"
    if isinstance(node.does, Approval):
        return "approve"
    return "wait" if isinstance(node.does, Wait) else "workflow"


def grace_of(state: State, task: Task) -> tuple[int, str] | None:
    """Return for how long a held task may go on, in ms, and why, if its workflow is being stopped;
    None if it may go on."""
    if task.flow is None or is_cleanup_unit(task.flow.unit):
        return None
    workflow = flow_tables(state).workflows[task.flow.workflow]
    if not workflow.revoked_ms:
        return None
    return max(0, workflow.revoked_ms - state.now_ms), reason_text(workflow.why)


def node_results(
    state: State,
    workflow_id: str,
    node: str,
    first: int = 0,
    limit: int = 0,
    namespace: str = DEFAULT_NAMESPACE,
) -> tuple[list[Result], bool] | Rejected:
    """Return results of a node from number `first` on, and whether there are more. They take no
    more than fits into one answer, but there is always one."""
    tables = flow_tables(state)
    workflow = find_workflow(tables, namespace, workflow_id)
    if workflow is None:
        return workflow_not_found(workflow_id)
    place = place_here(tables, workflow, node)
    if isinstance(place, Rejected):
        return place
    left = state.limits.max_answer_bytes
    found: list[Result] = []
    for result in results_of(tables, workflow, place, first, page_limit(state.limits, limit)):
        left -= size_of(result[1] or b"")
        if left < 0 and found:
            break
        found.append(result)
    return found, first + len(found) < result_count(tables, workflow, place)


def history(
    state: State,
    workflow_id: str,
    after_number: int = 0,
    limit: int = 0,
    namespace: str = DEFAULT_NAMESPACE,
) -> tuple[list[EventInfo], bool] | Rejected:
    """Return the events of a workflow, oldest first, and whether there are more."""
    tables = flow_tables(state)
    workflow = find_workflow(tables, namespace, workflow_id)
    if workflow is None:
        return workflow_not_found(workflow_id)
    count, names = page_limit(state.limits, limit), tables.graph(workflow).nodes
    events = events_behind(state.limits, workflow, after_number)
    found = []
    for number, revision in islice(events, count):
        event = tables.events[revision]
        node = "" if event.node < 0 else names[event.node].name
        kind = EventKind(event.kind).name
        who = (event.actor, event.token, event.detail)
        found.append(EventInfo(number, revision, event.wall_ms, kind, node, *who))
    return found, next(events, None) is not None


def get_definition(
    state: State, name: str, namespace: str = DEFAULT_NAMESPACE
) -> DefinitionInfo | Rejected:
    """Return a definition by its digest, or the newest one of a name."""
    stored = find_definition(flow_tables(state), namespace, name)
    return definition_not_found(name) if stored is None else _definition_info(stored)


def _definition_info(one: Stored) -> DefinitionInfo:
    """Return a definition as it is shown."""
    name, running = one.definition.name, one.instances
    return DefinitionInfo(name, one.version, one.digest, running, one.create_revision, one.source)


def list_definitions(
    state: State, limit: int = 0, after_name: str = "", namespace: str = DEFAULT_NAMESPACE
) -> tuple[list[DefinitionInfo], bool]:
    """Return the newest definition of each name, by name, and whether there are more."""
    tables, count = flow_tables(state), page_limit(state.limits, limit)
    behind = [name for ns, name in tables.versions if ns == namespace and name > after_name]
    names = nsmallest(count + 1, behind)
    found = [
        _definition_info(tables.definitions[namespace, tables.versions[namespace, name][-1]])
        for name in names[:count]
    ]
    return found, len(names) > count


def schema_of_input(
    state: State, workflow_id: str, definition: str, namespace: str = DEFAULT_NAMESPACE
) -> bytes:
    """Return the JSON Schema for the input of a new workflow; empty if there is none, or if the id
    is known, so that nothing begins."""
    tables = flow_tables(state)
    if workflow_id and find_workflow(tables, namespace, workflow_id) is not None:
        return b""
    stored = find_definition(tables, namespace, definition)
    return b"" if stored is None else stored.definition.input_schema
