"""What the history captures of workflows and of their tasks."""

from __future__ import annotations

import json
from typing import Final

from coord.common.pointers import TOO_LARGE_TO_SHOW
from coord.core.base.request import Labels
from coord.core.base.values import Value
from coord.core.state import State
from coord.core.tasks.records import Task
from coord.core.tasks.spec import PayloadForm, TaskSpec
from coord.core.workflows.data.inputs import input_of_task, results_handed_out
from coord.core.workflows.data.results import Result, workflow_results
from coord.core.workflows.definitions.graph import GONE
from coord.core.workflows.definitions.model import Child, digests_of, queues_of
from coord.core.workflows.queries import views
from coord.core.workflows.state.records import Workflow, is_handler
from coord.core.workflows.state.tables import FlowTables, flow_tables
from coord.node.history.records import FlowInput, WorkflowBody, fields_at
from coord.node.history.terms import term
from coord.node.history.values import blobs_of, is_list_kept

_MAX_NODES: Final = 10_000


def terms_within(tables: FlowTables, serial: int) -> list[str]:
    """Return the terms of a workflow and of those around it, by which erasures find their parts."""
    terms = []
    while (workflow := tables.workflows.get(serial)) is not None:
        namespace, workflow_id = workflow.name
        name = tables.stored(workflow).definition.name
        terms += [term(namespace, "within", workflow_id), term(namespace, "definition", name)]
        serial = workflow.parent[0]
    return terms


def labels_of(workflow: Workflow) -> Labels:
    """Return the attributes of a workflow as text."""
    return tuple(
        (name, value if isinstance(value, str) else json.dumps(value))
        for name, value in workflow.attributes
    )


def queues_used(state: State, workflow: Workflow) -> set[str]:
    """Return the queues whose tasks may have left data in the record of a workflow.

    Its nodes are examined too, because a deleted queue takes its tasks along, and a fork copies
    results without their tasks. A child may be purged already, so its definition stands for it."""
    tables = flow_tables(state)
    queues = {task.queue[1] for task in map(state.tasks.get, workflow.made) if task is not None}
    digests = set[str]()
    for place, spec in enumerate(tables.graph(workflow).nodes):
        node = None if spec is GONE else tables.nodes.get((workflow.serial, place))
        if node is None or not (node.task or node.tasks or node.workflow or node.committed):
            continue
        if isinstance(spec.does, TaskSpec):
            queues.add(spec.does.queue)
        elif isinstance(spec.does, Child):
            digests.add(spec.does.digest)
    unseen = list(digests)
    while unseen:
        if (stored := tables.definitions.get((workflow.name[0], unseen.pop()))) is not None:
            queues |= queues_of(stored.definition.nodes)
            unseen += (nested := digests_of(stored.definition.nodes) - digests)
            digests |= nested
    return queues


def input_of(state: State, task: Task) -> FlowInput | None:
    """Return what the task of a workflow worked on, or None if it has no input of its own."""
    if is_handler(task) or task.options.payload_form == PayloadForm.NONE:
        return None
    assert task.flow is not None
    tables = flow_tables(state)
    workflow = tables.workflows[task.flow.workflow]
    found, nodes = input_of_task(tables, task, state.level, _inline), tables.graph(workflow).nodes
    handed_out = results_handed_out(tables, workflow, found.before)
    before = tuple(
        (nodes[one.place].name, one.is_list, _values_in(results))
        for one, results in zip(found.before, handed_out, strict=True)
    )
    return FlowInput(
        found.payload,
        found.items,
        before,
        found.arguments,
        found.of_workflow,
        found.parts,
        found.is_value,
    )


def body_of(state: State, workflow: Workflow) -> tuple[views.WorkflowInfo, WorkflowBody]:
    """Return the summary and the body of a finished workflow."""
    tables, (namespace, workflow_id) = flow_tables(state), workflow.name
    info, results = views.workflow_info(state, workflow), None
    if info.has_results:
        results = workflow_results(tables, workflow)
        if not is_list_kept(state, results):
            results = None
    shape_fields = fields_at(views.NodeShape, state.level)
    nodes = tuple(
        (
            views.node_info(state, workflow, place),
            views.node_shape(state, workflow_id, node.name, namespace)[:shape_fields],
        )
        for place, node in enumerate(tables.graph(workflow).nodes[:_MAX_NODES])
        if node is not GONE
    )
    events = views.history(state, workflow_id, 0, state.limits.max_workflow_events, namespace)[0]
    assert isinstance(events, list)
    body = WorkflowBody(info, workflow.input, workflow.parts, results, nodes, tuple(events))
    if workflow.serial in state.task_tables.blobs.owners:
        body = body._replace(blobs=blobs_of(state, [workflow.serial], (info.result, results)))
    return info, body


def _values_in(results: tuple[Result, ...] | None) -> tuple[Value | None, ...] | None:
    return None if results is None else tuple([value for _, value in results])


def _inline(value: Value) -> bytes:
    """A `Read` for the one input that is joined in the core: a batch of a map's further lists."""
    return value if isinstance(value, bytes) else TOO_LARGE_TO_SHOW
