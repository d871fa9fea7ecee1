"""What the commands about workflows need. Workflows are named by their definitions.

Whoever stores a definition needs the right to submit to the queues of its tasks, to use their
limits, and to start the workflows in it. From then on, the right to start workflows of this name is
enough. An approval says who may answer it, so its handler decides
(`coord.core.workflows.approvals`)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from coord.core.base.access import SOME_NAME, Access, Need, Span, Thing, Verb, only
from coord.core.state import State
from coord.core.tasks.commands.shared import limits_in
from coord.core.tasks.records import serial_of
from coord.core.workflows.approval_gates import check_control, check_fork, check_upgrade
from coord.core.workflows.cleanup import is_handler
from coord.core.workflows.commands import (
    ControlNode,
    ControlWorkflow,
    Decide,
    DeleteDefinition,
    ForkWorkflow,
    NodeControl,
    PutDefinition,
    RedriveWorkflow,
    SignalWorkflow,
    StartWorkflow,
    UpgradeWorkflow,
)
from coord.core.workflows.commits import limits_used_by, queues_of
from coord.core.workflows.definitions import ArgumentKind, digests_of
from coord.core.workflows.graph import NO_NODE
from coord.core.workflows.lookup import find_definition, find_workflow
from coord.core.workflows.resuming import outermost_stopped
from coord.core.workflows.states import RESUME_LEVEL
from coord.core.workflows.tables import FlowTables


def span_of_definition(state: State, namespace: str, name: str) -> Span:
    """Return the name of a definition that is given by its name or its digest."""
    stored = find_definition(_tables(state), namespace, name)
    return SOME_NAME if stored is None else only(stored.definition.name)


def span_of_workflow(state: State, namespace: str, workflow_id: str) -> Span:
    """Return the name of the definition of a workflow."""
    tables = _tables(state)
    workflow = find_workflow(tables, namespace, workflow_id)
    return SOME_NAME if workflow is None else only(tables.stored(workflow).definition.name)


def works_on(
    state: State, namespace: str, task_id: str, fencing_token: int, workflow_id: str, node: str
) -> bool:
    """Return whether a task that somebody holds under this token works on the result of a node."""
    task = state.tasks.get(serial_of(task_id))
    if task is None or task.flow is None or task.lease is None or task.token != fencing_token:
        return False
    if is_handler(task):
        return False
    tables = _tables(state)
    workflow = tables.workflows[task.flow.workflow]
    graph, tail = tables.graph(workflow), tables.nodes[task.flow[:2]].tail_before
    spec = graph.nodes[task.flow.node]
    inputs = {edge.node for edge in spec.after}
    inputs |= {one.of for one in spec.input if one.kind == ArgumentKind.NODE}
    if tail != NO_NODE:  # of a loop: what its last time has added
        inputs.add(graph.nodes[tail].name)
    return workflow.name == (namespace, workflow_id) and node in inputs


def _tables(state: State) -> FlowTables:
    tables: FlowTables = state.parts["workflows"]
    return tables


def _stored(state: State, namespace: str, command: PutDefinition) -> Iterable[Span]:
    return (only(command.definition.name),)


def _started(state: State, namespace: str, command: PutDefinition) -> Iterable[Span]:
    inner = sorted(digests_of(command.definition.nodes))
    return [span_of_definition(state, namespace, digest) for digest in inner]


def _limits(state: State, namespace: str, command: PutDefinition) -> Iterable[Span]:
    handlers = command.definition.cleanup.handlers()
    of_handlers = {name for spec in handlers for name in limits_in(spec.needs)}
    return [only(name) for name in limits_used_by(command.definition.nodes) | of_handlers]


def _limits_of_items(state: State, namespace: str, command: ControlNode) -> Iterable[Span]:
    return {only(name) for item in command.items for name, _ in item.limits}


def _queues(state: State, namespace: str, command: PutDefinition) -> Iterable[Span]:
    of_handlers = {spec.queue for spec in command.definition.cleanup.handlers()}
    return [only(queue) for queue in sorted(queues_of(command.definition.nodes) | of_handlers)]


def _digest(state: State, namespace: str, command: DeleteDefinition) -> Iterable[Span]:
    return (span_of_definition(state, namespace, command.digest),)


def _definition(state: State, namespace: str, command: StartWorkflow) -> Iterable[Span]:
    return (span_of_definition(state, namespace, command.definition),)


def _workflow(state: State, namespace: str, command: Any) -> Iterable[Span]:
    return (span_of_workflow(state, namespace, command.id),)


def _both(state: State, namespace: str, command: UpgradeWorkflow) -> Iterable[Span]:
    definition = span_of_definition(state, namespace, command.definition)
    return (span_of_workflow(state, namespace, command.id), definition)


def _resumed(
    state: State, namespace: str, command: RedriveWorkflow | ControlNode
) -> Iterable[Span]:
    """Resuming a child also resumes the workflows around it that have failed with it."""
    tables, spans = _tables(state), [span_of_workflow(state, namespace, command.id)]
    found = find_workflow(tables, namespace, command.id)
    resumes = isinstance(command, RedriveWorkflow) or command.control == NodeControl.RETRY
    if found is not None and found.goal and resumes and state.level >= RESUME_LEVEL:
        spans.append(only(tables.stored(outermost_stopped(tables, found)).definition.name))
    return spans


def _name(command: PutDefinition) -> str:
    return command.definition.name


def _of_digest(command: DeleteDefinition) -> str:
    return command.digest


def _id(command: Any) -> str:
    workflow_id: str = command.id
    return workflow_id


def _node(command: Decide | ControlNode | ForkWorkflow) -> str:
    return f"{command.id}/{command.node}"


def _always(command: Decide) -> bool:
    return True


_MANAGES: Final = (Need(Verb.MANAGE, Thing.WORKFLOW, _workflow),)
_RESUMES: Final = (Need(Verb.MANAGE, Thing.WORKFLOW, _resumed),)
_PATH: Final = "coord.v1.Workflows/"

ACCESS: Final[dict[type, Access]] = {
    PutDefinition: Access(
        f"{_PATH}PutDefinition",
        (
            Need(Verb.SUBMIT, Thing.WORKFLOW, _stored),
            Need(Verb.START, Thing.WORKFLOW, _started),
            Need(Verb.SUBMIT, Thing.QUEUE, _queues),
            Need(Verb.USE, Thing.LIMIT, _limits),
        ),
        _name,
    ),
    DeleteDefinition: Access(
        f"{_PATH}DeleteDefinition", (Need(Verb.MANAGE, Thing.WORKFLOW, _digest),), _of_digest
    ),
    StartWorkflow: Access(f"{_PATH}Start", (Need(Verb.START, Thing.WORKFLOW, _definition),), _id),
    SignalWorkflow: Access(f"{_PATH}Signal", (Need(Verb.START, Thing.WORKFLOW, _workflow),), _id),
    Decide: Access(f"{_PATH}Decide", (), _node, _always),
    ControlWorkflow: Access(f"{_PATH}Control", _MANAGES, _id),
    ControlNode: Access(
        f"{_PATH}ControlNode",
        (*_RESUMES, Need(Verb.USE, Thing.LIMIT, _limits_of_items)),
        _node,
        rule=check_control,
    ),
    RedriveWorkflow: Access(f"{_PATH}Redrive", _RESUMES, _id),
    ForkWorkflow: Access(
        f"{_PATH}Fork",
        (*_MANAGES, Need(Verb.START, Thing.WORKFLOW, _workflow)),
        _node,
        rule=check_fork,
    ),
    UpgradeWorkflow: Access(
        f"{_PATH}Upgrade", (Need(Verb.MANAGE, Thing.WORKFLOW, _both),), _id, rule=check_upgrade
    ),
}
