"""Approvals: what waits for a person, and the form with which they decide."""

from __future__ import annotations

import asyncio
import json
from typing import Final, NamedTuple

from starlette.responses import Response

from coord.client import (
    NodeState,
    NotFoundError,
    PendingDecision,
    PermissionDeniedError,
    Workflow,
    WorkflowNode,
)
from coord.web.dashboard import subjects
from coord.web.dashboard.answer_form import answer_of, fields_of, is_complete, is_untouched
from coord.web.dashboard.guard import Subject, require_seen, unchanged
from coord.web.dashboard.reading import optional
from coord.web.dashboard.rendering import download
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import BadInput, Done, Visit

section = Section()

_LISTED: Final = 100
_MAX_NODES: Final = 10_000  # of one workflow that wait for a person
_SHOWN_NODES: Final = 5
_SHOWN_RESULTS: Final = 3  # of a map
_MAX_PROSE_BYTES: Final = 200_000


class Evidence(NamedTuple):
    """The first results of a node that an approval follows, by position: each as bytes, or as text
    if it is a JSON string."""

    node: WorkflowNode
    results: dict[int, bytes | str]


@section.page("approvals", title="Approvals", refresh_ms=5_000)
async def approvals(visit: Visit) -> dict[str, object]:
    name, everyone = visit.text("name"), visit.text("show") == "all"
    hides_workflows = False
    of_tasks = await optional(
        visit.client.tasks.approvals(type=name, limit=_LISTED + 1, decidable=not everyone)
    )
    try:
        found = await visit.client.workflows.approvals(
            name, limit=_LISTED + 1, decidable=not everyone
        )
    except PermissionDeniedError:
        if of_tasks is None:
            raise
        found, hides_workflows = [], everyone
    of_tasks = of_tasks or []
    return {
        "pending": found[:_LISTED],
        "of_tasks": of_tasks[:_LISTED],
        "hides_workflows": hides_workflows,
        "more": max(len(found), len(of_tasks)) > _LISTED,
        "name": name,
        "everyone": everyone,
    }


# Not live: what the user decides on must not change while they read it.
@section.page("approval", title="Approval", nav="approvals", refresh_ms=0)
async def approval(visit: Visit) -> dict[str, object]:
    pending, workflow = await _pending(visit)
    after = {edge.node for edge in workflow.node(pending.node).after}
    upstream = [one for one in workflow.nodes if one.name in after]
    shown = [_evidence(visit, workflow, one) for one in upstream[:_SHOWN_NODES]]
    return {
        "title": f"{pending.workflow_id}: {pending.node}",
        "pending": pending,
        "workflow": workflow,
        "evidence": await asyncio.gather(*shown),
        "more_nodes": len(upstream) - len(shown),
        "fields": fields_of(pending.answer_schema),
        "seen": _subject(pending, workflow).seen,
    }


@section.page("approval/result")
async def result(visit: Visit) -> Response:
    """Download one result of a node, since the page may show only its beginning."""
    results = visit.client.workflows.each_result(
        visit.required("workflow"),
        visit.required("node"),
        first=visit.number("position", high=2**31) or 0,
        limit=1,
    )
    if not (found := [one async for one in results if one is not None]):
        raise NotFoundError("The node has no such result.", "NOT_FOUND")
    return download("result", found[0])


@section.action("approval/decide")
async def decide(visit: Visit) -> Done:
    decision = visit.required("decision")
    if decision not in ("approve", "reject"):
        raise BadInput("The decision must be approve or reject.")
    pending, workflow = await _pending(visit)
    require_seen(visit, _subject(pending, workflow))  # the cluster checks the request's ID
    approve = decision == "approve"
    fields = fields_of(pending.answer_schema)
    is_begun = not is_untouched(fields, visit.text)
    has_answer = approve or (is_begun and is_complete(fields, visit.text))
    state = await visit.client.workflows.decide(
        pending.workflow_id,
        pending.node,
        approve=approve,
        answer=answer_of(fields, visit.text) if has_answer else b"",
        request_id=pending.request_id,
        by=visit.text("by").strip(),
    )
    message = f"{'Approved' if approve else 'Rejected'} {pending.node} of {pending.workflow_id}."
    if state is NodeState.OPEN:
        message += " It needs more approvals."
    elif is_begun and not has_answer:
        message += " The answer was incomplete, so it was not recorded."
    return Done(message, goto=visit.url("approvals"))


@section.action("approval/retry")
async def retry(visit: Visit) -> Done:
    pending, workflow = await _pending(visit)
    with unchanged(visit, _subject(pending, workflow)):
        await visit.client.workflows.retry(pending.workflow_id, pending.node)
    return Done(f"Retrying {pending.node}.", goto=visit.url("approvals"))


@section.action("approval/skip")
async def skip(visit: Visit) -> Done:
    pending, workflow = await _pending(visit)
    with unchanged(visit, _subject(pending, workflow)):
        await visit.client.workflows.skip(pending.workflow_id, pending.node)
    return Done(f"Skipped {pending.node}.", goto=visit.url("approvals"))


def _subject(pending: PendingDecision, workflow: Workflow) -> Subject:
    subject = subjects.node(workflow, subjects.node_named(workflow, pending.node))
    return subject._replace(details=(subject.details, pending.request_id, pending.question))


async def _pending(visit: Visit) -> tuple[PendingDecision, Workflow]:
    workflow_id, node = visit.required("workflow"), visit.required("node")
    request_id = visit.number("request")
    # In this order, a change between the two reads leads to a refusal.
    workflow = await visit.client.workflows.get(workflow_id, omit_large=True)
    for one in await visit.client.workflows.approvals(workflow_id=workflow_id, limit=_MAX_NODES):
        if one.node == node and request_id in (None, one.request_id):
            return one, workflow
    raise NotFoundError(
        f"Node {node} of workflow {workflow_id} is not waiting for a decision on this request. It "
        "may have been decided or cancelled, or it may have timed out.",
        "NOT_FOUND",
    )


async def _evidence(visit: Visit, workflow: Workflow, node: WorkflowNode) -> Evidence:
    async def read() -> dict[int, bytes | str]:
        results = visit.client.workflows.each_result(
            workflow.workflow_id, node.name, limit=_SHOWN_RESULTS, omit_large=True
        )
        found = [one async for one in results]
        return {at: _readable(one) for at, one in enumerate(found) if one}

    return Evidence(node, (await optional(read()) or {}) if node.state is NodeState.DONE else {})


def _readable(result: bytes) -> bytes | str:
    if result.startswith(b'"') and len(result) <= _MAX_PROSE_BYTES:
        try:
            return str(json.loads(result))
        except ValueError:
            pass
    return result
