"""Approvals: what waits for a person, and the form with which they decide."""

from __future__ import annotations

import asyncio
import json
from typing import Final, NamedTuple

from coord.client import (
    NodeState,
    NotFoundError,
    PendingDecision,
    UnimplementedError,
    Workflow,
    WorkflowNode,
)
from coord.web.dashboard.answer_form import answer_of, fields_of, is_untouched
from coord.web.dashboard.reading import optional
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import BadInput, Done, Visit

section = Section()

_LISTED: Final = 100
_MAX_NODES: Final = 10_000  # of one workflow that wait for a person
_SHOWN_NODES: Final = 5
_SHOWN_RESULTS: Final = 3  # of a map
_MAX_PROSE_BYTES: Final = 200_000


class Evidence(NamedTuple):
    """The first results of a node that an approval follows: each as bytes, or as text if it is a
    JSON string."""

    node: WorkflowNode
    results: list[bytes | str]


@section.page("approvals", title="Approvals", refresh_ms=5_000)
async def approvals(visit: Visit) -> dict[str, object]:
    name, everyone = visit.text("name"), visit.text("show") == "all"
    listing = visit.client.workflows.approvals
    try:
        found = await listing(name, limit=_LISTED + 1, decidable=not everyone)
    except UnimplementedError:  # during an upgrade
        found, everyone = await listing(name, limit=_LISTED + 1), True
    return {
        "pending": found[:_LISTED],
        "more": len(found) > _LISTED,
        "name": name,
        "everyone": everyone,
    }


# Not live: what the user decides on must not change while they read it.
@section.page("approval", title="Approval", nav="approvals", refresh_ms=0)
async def approval(visit: Visit) -> dict[str, object]:
    pending = await _pending(visit)
    workflow = await visit.client.workflows.get(pending.workflow_id, omit_large=True)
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
    }


@section.action("approval/decide")
async def decide(visit: Visit) -> Done:
    decision = visit.required("decision")
    if decision not in ("approve", "reject"):
        raise BadInput("The decision must be approve or reject.")
    pending, approve = await _pending(visit), decision == "approve"
    fields = fields_of(pending.answer_schema)
    has_answer = approve or not is_untouched(fields, visit.text)
    state = await visit.client.workflows.decide(
        pending.workflow_id,
        pending.node,
        approve=approve,
        answer=answer_of(fields, visit.text) if has_answer else b"",
        by=visit.text("by").strip(),
    )
    message = f"{'Approved' if approve else 'Rejected'} {pending.node} of {pending.workflow_id}."
    if state is NodeState.OPEN:
        message += " It needs more approvals."
    return Done(message, goto=visit.url("approvals"))


@section.action("approval/retry")
async def retry(visit: Visit) -> Done:
    node = visit.required("node")
    await visit.client.workflows.retry(visit.required("workflow"), node)
    return Done(f"Retrying {node}.", goto=visit.url("approvals"))


@section.action("approval/skip")
async def skip(visit: Visit) -> Done:
    node = visit.required("node")
    await visit.client.workflows.skip(visit.required("workflow"), node)
    return Done(f"Skipped {node}.", goto=visit.url("approvals"))


async def _pending(visit: Visit) -> PendingDecision:
    workflow_id, node = visit.required("workflow"), visit.required("node")
    for one in await visit.client.workflows.approvals(workflow_id=workflow_id, limit=_MAX_NODES):
        if one.node == node:
            return one
    raise NotFoundError(
        f"Node {node} of workflow {workflow_id} is not waiting for a decision. It may have been "
        "decided or cancelled, or it may have timed out.",
        "NOT_FOUND",
    )


async def _evidence(visit: Visit, workflow: Workflow, node: WorkflowNode) -> Evidence:
    async def read() -> list[bytes | str]:
        results = visit.client.workflows.each_result(
            workflow.workflow_id, node.name, limit=_SHOWN_RESULTS, omit_large=True
        )
        return [_readable(one) async for one in results if one]

    return Evidence(node, (await optional(read()) or []) if node.state is NodeState.DONE else [])


def _readable(result: bytes) -> bytes | str:
    if result.startswith(b'"') and len(result) <= _MAX_PROSE_BYTES:
        try:
            return str(json.loads(result))
        except ValueError:
            pass
    return result
