"""The page on which a person decides a call of `ctx.approve`."""

from __future__ import annotations

import json
from typing import Final

from starlette.responses import RedirectResponse, Response

from coord.client import NotFoundError, TaskApproval
from coord.client.tasks.approvals import BYTES_MARK, stored_content
from coord.common.pointers import MAX_INLINE_BYTES
from coord.web.dashboard.reading import optional
from coord.web.dashboard.rendering import download
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import BadInput, Done, Visit

section = Section()

_MAX_PROSE_BYTES: Final = 200_000


@section.page("review", title="Approval", nav="approvals", refresh_ms=0)
async def task_approval(visit: Visit) -> dict[str, object] | Response:
    if visit.text("request") and not visit.text("task"):
        # The last release's `QueueEvent.url` links here for the request of a workflow.
        return RedirectResponse(visit.url("approvals"), 303)
    pending = await _pending(visit)
    entry = await stored_content(visit.client.journal, pending, omit_large=True)
    task = await optional(visit.client.tasks.get(pending.task_id, omit_payload=True))
    data = entry.outcome
    is_prose = data.startswith(b'"') and entry.outcome_bytes <= _MAX_PROSE_BYTES
    return {
        "title": f"{pending.task_id}: {pending.name}",
        "pending": pending,
        "labels": task.labels if task else {},
        "shown": json.loads(data) if is_prose else data.removeprefix(BYTES_MARK),
        "omitted_bytes": entry.outcome_bytes if entry.outcome_bytes > MAX_INLINE_BYTES else 0,
    }


@section.page("review/content")
async def content(visit: Visit) -> Response:
    """Download the content, since the page may show only its beginning."""
    entry = await stored_content(visit.client.journal, await _pending(visit))
    return download("content", entry.outcome.removeprefix(BYTES_MARK))


@section.action("review/decide")
async def decide(visit: Visit) -> Done:
    decision, task_id, name = map(visit.required, ("decision", "task", "name"))
    if decision not in ("approve", "reject"):
        raise BadInput("The decision must be approve or reject.")
    await visit.client.tasks.decide(
        task_id,
        name,
        approve=decision == "approve",
        request_id=_request_id(visit),
        by=visit.text("by").strip(),
        reason=visit.text("reason").replace("\r\n", "\n").strip(),
    )
    said = "Approved" if decision == "approve" else "Rejected"
    return Done(f"{said} {name} of {task_id}.", goto=visit.url("approvals"))


def _request_id(visit: Visit) -> int:
    if not (request_id := visit.number("request")):
        raise BadInput("The ID of the request is missing. Open it from the list of approvals.")
    return request_id


async def _pending(visit: Visit) -> TaskApproval:
    task_id, request_id = visit.required("task"), _request_id(visit)
    for one in await visit.client.tasks.approvals(task_id):
        if one.request_id == request_id:
            return one
    raise NotFoundError(
        f"Task {task_id} is not waiting for this decision. The request may have been decided, "
        "cancelled or replaced, or it may have timed out.",
        "NOT_FOUND",
    )
