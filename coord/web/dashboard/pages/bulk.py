"""Bulk actions on the runs that match a filter: first a count, then the action in steps."""

from __future__ import annotations

from contextlib import aclosing
from typing import Final

from starlette.responses import RedirectResponse, Response

from coord.client import BulkAction, BulkPlan, BulkProgress, TaskFilter, WorkflowFilter
from coord.client.diagnosis.latest import check_latest, retry_latest_batches
from coord.client.diagnosis.locks import bulk_retry_notice
from coord.web.dashboard import formats
from coord.web.dashboard.reading import optional
from coord.web.dashboard.rendering import HEADERS
from coord.web.dashboard.run_filter import RunFilter, form_filter, run_filter
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import BadInput, Done, Visit

section = Section()

STEP_RUNS: Final = 5_000
"""A request ends after it has changed this many runs, and the browser sends the next one."""

_PAST: Final = {"retry": "Retried", "cancel": "Cancelled", "prioritize": "Changed"}


@section.page("bulk", nav="runs", refresh_ms=0)
async def count(visit: Visit) -> dict[str, object] | Response:
    action, where = _action(visit), form_filter(visit, visit.now_ms)
    if where.problem:  # that page shows it in the form
        return RedirectResponse(visit.url("runs", kind=where.kind, **where.fields), 303, HEADERS)
    if action is BulkAction.PRIORITIZE and _priority(visit) is None:
        return {"title": "Prioritize tasks", "where": where, "plan": None}
    plan = await visit.client.bulk.count(action, _conditions(where), priority=_priority(visit))
    retries_tasks = action is BulkAction.RETRY and where.kind == "tasks" and plan.count > 0
    offers_latest = retries_tasks and bool(await optional(visit.client.deployments.releases()))
    return {
        "warning": retries_tasks
        and await bulk_retry_notice(visit.client, where.of_tasks, latest=offers_latest),
        "offers_latest": offers_latest,
        "title": f"{action.capitalize()} {where.kind}",
        "where": where,
        "plan": plan,
        "amount": formats.counted(plan.count, where.kind.removesuffix("s")),
        "fields": _fields(where, plan, visit.now_ms),
    }


@section.action("bulk/priority")
async def choose_priority(visit: Visit) -> Done:
    """The count depends on the new priority, so the operator enters that first."""
    visit.required("priority")
    fields = run_filter(visit, visit.now_ms).fields
    url = visit.url("bulk", action="prioritize", kind="tasks", priority=_priority(visit), **fields)
    return Done("Review the matching tasks.", url)


@section.action("bulk/run")
async def run(visit: Visit) -> Done:
    counted_at_ms, revision, total = (
        _required(visit, name) for name in ("counted_at", "revision", "count")
    )
    where, earlier = run_filter(visit, counted_at_ms), visit.number("changed") or 0
    plan = BulkPlan(_action(visit), _conditions(where), revision, total, priority=_priority(visit))
    progress = BulkProgress(total)
    if not (latest := visit.number("latest")):
        batches = visit.client.bulk.run_batches(plan, reason=visit.text("reason"))
    elif plan.action is BulkAction.RETRY and where.kind == "tasks":
        if not earlier:
            await check_latest(visit.client, plan)
        batches = retry_latest_batches(visit.client, plan)
    else:
        raise BadInput("Only a retry of tasks can use the latest release.")
    async with aclosing(batches) as steps:
        async for progress in steps:
            if progress.changed >= STEP_RUNS:
                break
    changed, noun = earlier + progress.changed, where.kind.removesuffix("s")
    message = f"{_PAST[plan.action]} {changed:,} of {formats.counted(max(total, changed), noun)}."
    if not progress.finished:
        fields = {**_fields(where, plan, counted_at_ms), "changed": changed, "latest": latest}
        return Done(message, again=visit.action_url("bulk/run", fields), progress=(changed, total))
    if progress.failures:
        first = progress.failures[0]
        message += f" {progress.failed:,} failed, such as {first.id}: {first.message}."
    if (skipped := total - changed - progress.failed) > 0:
        message += f" {skipped:,} had changed."
    return Done(message, visit.url("runs", kind=where.kind, **where.fields))


def _action(visit: Visit) -> BulkAction:
    if visit.text("action") not in _PAST:
        raise BadInput("The action must be “retry”, “cancel” or “prioritize”.")
    return BulkAction(visit.text("action"))


def _priority(visit: Visit) -> int | None:
    return visit.number("priority", low=-(2**31), high=2**31 - 1)


def _required(visit: Visit, name: str) -> int:
    if not (value := visit.number(name)):
        raise BadInput("Count the matching runs first.")
    return value


def _conditions(where: RunFilter) -> TaskFilter | WorkflowFilter:
    return where.of_tasks if where.kind == "tasks" else where.of_workflows


def _fields(where: RunFilter, plan: BulkPlan, counted_at_ms: int) -> dict[str, object]:
    """Return all that any replica needs to act on exactly what was counted."""
    return {
        "action": plan.action,
        "kind": where.kind,
        **where.fields,
        "counted_at": counted_at_ms,
        "revision": plan.revision,
        "count": plan.count,
        "priority": plan.priority,
    }
