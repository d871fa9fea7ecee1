"""The conversion of workflows to their messages."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, TypeVar

from google.protobuf.message import Message

from coord.core.base.limits import LIMITS
from coord.core.base.values import Read
from coord.core.explain.workflow import NodeReason, stuck_reason
from coord.core.state import State
from coord.core.workflows.data.results import Result
from coord.core.workflows.queries.views import (
    DefinitionInfo,
    EventInfo,
    NodeInfo,
    NodeShape,
    WorkflowInfo,
    get_workflow,
    node_shape,
    request_id_of,
    workflow_nodes,
)
from coord.core.workflows.state.tables import flow_tables
from coord.node.codec.workflows.definitions import put_facts
from coord.node.codec.workflows.inputs import bounded, input_of_workflow
from coord.node.rpc.paging import MAX_PAGE_BYTES
from coord.node.rpc.services.context import checked
from coord.pb import workflow_pb2 as pb

M = TypeVar("M", bound=Message)

_MAX_NODES: Final = 1_000  # of one page

MAX_WORKFLOW_BYTES: Final = MAX_PAGE_BYTES + 3 * LIMITS.max_payload_bytes
"""The size of the largest response: a page and one item that is larger, a result and an input."""


def fitting(messages: Iterable[M], more: bool) -> tuple[list[M], bool]:
    """Return the messages that fit in one page, and whether there are more. There is always one."""
    found: list[M] = []
    size = 0
    for message in messages:
        size += message.ByteSize()
        if size > MAX_PAGE_BYTES and found:
            return found, True
        found.append(message)
    return found, more


def workflow_response(
    state: State, request: pb.GetWorkflowRequest, namespace: str, read: Read
) -> pb.GetWorkflowResponse:
    """Return a workflow with a page of its nodes. Raises CallError if it is not known."""
    workflow = workflow_message(checked(get_workflow(state, request.id, namespace)), read)
    if request.without_nodes:
        return pb.GetWorkflowResponse(workflow=workflow)
    limit = min(request.limit or _MAX_NODES, _MAX_NODES)
    found, more = checked(workflow_nodes(state, request.id, limit, request.after_node, namespace))
    shown = (_live_node(state, request.id, one, namespace) for one in found)
    page, more = fitting(shown, more)
    workflow.nodes.extend(page)
    return pb.GetWorkflowResponse(workflow=workflow, more_nodes=more)


def _live_node(state: State, workflow_id: str, info: NodeInfo, namespace: str) -> pb.WorkflowNode:
    message = node_message(info, node_shape(state, workflow_id, info.name, namespace))
    if message.kind == "approve" or message.asks:
        message.request_id = request_id_of(state, workflow_id, info.name, namespace)
    return message


def workflow_message(info: WorkflowInfo, read: Read) -> pb.WorkflowInfo:
    """Return a workflow as a message, without its nodes."""
    message = pb.WorkflowInfo(**_plain(info._asdict(), "attributes", "handlers", "result"))
    message.result = read(info.result)
    for one in info.handlers:
        message.handlers.add(**_plain(one._asdict(), "facts"), kind="handler")
    put_facts(info.attributes, message.attributes)
    return message


def show_input(state: State, message: pb.WorkflowInfo, read: Read) -> None:
    """Add to a message what its workflow was started with."""
    workflow = flow_tables(state).workflows[message.create_revision]
    message.input = bounded(input_of_workflow(workflow, read))


def show_stuck(state: State, message: pb.WorkflowInfo) -> None:
    """Add to a message why its workflow is stuck, if it is."""
    tables = flow_tables(state)
    workflow = tables.workflows.get(message.create_revision)
    message.stuck = "" if workflow is None else stuck_reason(state, tables, workflow)


def node_message(info: NodeInfo, shape: NodeShape) -> pb.WorkflowNode:
    """Return a node as a message."""
    message = pb.WorkflowNode(
        **_plain(info._asdict(), "facts"),
        join=shape.join,
        kind=shape.kind,
        added_by=shape.added_by,
        asks=shape.asks,
        decisions=dict(shape.decisions),
        quorum=shape.quorum,
        question=shape.question,
        cancelled=shape.cancelled,
    )
    for edge in shape.after:
        on: Any = int(edge.on)
        message.after.add(node=edge.node, on=on)
    put_facts(info.facts, message.facts)
    return message


def definition_message(info: DefinitionInfo) -> pb.DefinitionInfo:
    """Return what is known of a definition as a message."""
    return pb.DefinitionInfo(**_plain(info._asdict(), "source"))


def event_message(info: EventInfo) -> pb.WorkflowEvent:
    """Return an event of a history as a message."""
    return pb.WorkflowEvent(**info._asdict())


def result_message(result: Result, read: Read) -> pb.NodeResult:
    """Return one result of a node as a message."""
    index, value = result
    return pb.NodeResult(index=index, result=None if value is None else read(value))


def reason_message(reason: NodeReason) -> pb.NodeReason:
    """Return why a node is not done as a message."""
    fields: dict[str, Any] = reason._asdict() | {"lead": reason.lead._asdict()}
    return pb.NodeReason(**fields)


def _plain(fields: dict[str, Any], *others: str) -> dict[str, Any]:
    """Return the fields that have the same names and types in the message."""
    return {name: value for name, value in fields.items() if name not in others}
