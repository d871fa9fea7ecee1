"""The list of pending decisions, as one caller sees it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from coord.core.base.access import SOME_NAME, Span, Thing, Verb, only
from coord.core.base.context import Caller
from coord.core.base.refusal import Rejected
from coord.core.explain.workflow import Cursor, Pending, pending_step
from coord.core.state import State
from coord.core.workflows.definitions.model import Approval
from coord.core.workflows.operations.approvals import Decide, answer_schema, requesters_of
from coord.core.workflows.operations.common import span_of_workflow
from coord.core.workflows.state.tables import FlowTables, find_workflow, flow_tables
from coord.node.rpc.call import Call
from coord.node.rpc.services.context import Backend
from coord.node.rpc.services.workflows.messages import fitting
from coord.pb import workflow_pb2 as pb

_Found = tuple[Cursor, Pending, str, bytes]  # with why the caller cannot decide, and the schema


def listed_definitions(state: State, namespace: str, call: Call) -> Iterable[Span]:
    """Return the definitions that a listing reads. One without a filter omits those that the
    caller may not read."""
    request = call.parse(pb.ListApprovalsRequest)
    if request.workflow_id:
        return (span_of_workflow(state, namespace, request.workflow_id),)
    if request.name:
        return (only(request.name),)
    return (SOME_NAME,)


async def pending_page(
    backend: Backend, call: Call, request: pb.ListApprovalsRequest, limit: int
) -> pb.ListApprovalsResponse:
    """Return a page of the nodes that wait for a person."""
    namespace, caller = call.namespace, backend.rules.caller(call)
    cursor: Cursor | None = Cursor(request.next_revision, request.next_place)
    serial = 0
    if request.workflow_id:
        workflow = find_workflow(flow_tables(backend.state), namespace, request.workflow_id)
        serial = 0 if workflow is None else workflow.serial
        cursor = Cursor(serial, request.next_place) if serial else None
    found: list[_Found] = []
    while cursor is not None and len(found) < limit:
        some, cursor = pending_step(backend.state, namespace, request.name, cursor)
        tables = flow_tables(backend.state)
        for after, one in some:
            if serial in (0, after.serial) and _may(caller, Verb.READ, namespace, one):
                obstacle, schema = _terms(tables, namespace, one, caller)
                if not (obstacle and request.decidable):
                    found.append((after, one, obstacle, schema))
            if len(found) > limit:
                break
        if cursor is not None and serial not in (0, cursor.serial):
            cursor = None
        await asyncio.sleep(0)
    page, _ = fitting(map(_message, found[:limit]), False)
    if len(page) < len(found):
        cursor = found[len(page) - 1][0]
    serial, place = cursor or Cursor()
    return pb.ListApprovalsResponse(
        pending=page, next_revision=serial, next_place=place, knows_filters=True
    )


def _may(caller: Caller | None, verb: Verb, namespace: str, one: Pending) -> bool:
    return caller is None or caller.may(verb, Thing.WORKFLOW, (namespace, one.name))


def _terms(
    tables: FlowTables, namespace: str, one: Pending, caller: Caller | None
) -> tuple[str, bytes]:
    """Return why the caller cannot decide, or else the schema of the answer."""
    if one.kind != "approval":
        may = _may(caller, Verb.MANAGE, namespace, one)
        return "" if may else "it requires permission to manage the workflow", b""
    schema = answer_schema(tables, namespace, Decide(one.workflow_id, one.node, True), caller)
    if isinstance(schema, Rejected):
        roles = " or ".join(one.roles)
        needed = f"the role {roles}" if roles else "permission to submit the workflow"
        return f"it requires {needed}", b""
    if caller is not None:
        if caller.user in one.approved_by:
            return "you have already approved it", b""
        workflow = tables.workflows[tables.by_name[namespace, one.workflow_id]]
        graph = tables.graph(workflow)
        does = graph.nodes[graph.places[one.node]].does
        assert isinstance(does, Approval)
        if caller.user in requesters_of(workflow) and not does.starter_may_decide:
            return "you started this workflow", b""
    return "", schema


def _message(found: _Found) -> pb.PendingDecision:
    _, one, obstacle, schema = found
    text = schema.decode(errors="replace")
    return pb.PendingDecision(**one._asdict(), cannot_decide=obstacle, answer_schema=text)
