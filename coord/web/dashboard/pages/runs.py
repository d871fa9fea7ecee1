"""Lists of tasks and workflows, in the cluster or in the history."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from coord.client import (
    HistoryGap,
    InvalidArgumentError,
    NotFoundError,
    PermissionDeniedError,
    Workflow,
)
from coord.client.tasks.awaited import Wait, wait_of
from coord.client.tasks.listing import Summary, summarize_history, summarize_tasks
from coord.client.tasks.parked import reason_text
from coord.pb.history_pb2 import ListRunsRequest
from coord.web.dashboard.run_filter import PERIODS, RunFilter, form_filter, refused
from coord.web.dashboard.section import Section
from coord.web.dashboard.summaries import brief
from coord.web.dashboard.visit import BadInput, Visit

section = Section()

PAGE_ROWS: Final = 50
_MAX_REQUESTS: Final = 20  # for one page of a filtered list; each examines about 50,000 tasks
_SEARCH_REFRESH_MS: Final = 10_000
_HISTORY_ONLY: Final = ("workflow", "parent")


class _Row(NamedTuple):
    id: str
    type: str
    state: str
    began_ms: int
    ended_ms: int
    error: str
    labels: Mapping[str, object]
    queue: str = ""
    attempt: int = 0
    progress: tuple[int, int] | None = None
    note: str = ""
    parked: bool = False
    arguments: str = ""
    key: str = ""
    wait: Wait | None = None


class _Listing(NamedTuple):
    rows: Sequence[_Row]
    next_before: int | str = ""
    gaps: Sequence[HistoryGap] = ()
    enabled: bool = True


@section.page("runs", title="Runs")
async def runs(visit: Visit) -> dict[str, object]:
    where, in_history = form_filter(visit, visit.now_ms), bool(visit.text("history"))
    of_parents = {name: visit.text(name) for name in _HISTORY_ONLY if visit.text(name)}
    if of_parents and not in_history:
        raise BadInput("Only the history can be filtered by workflow or parent.")
    source = _history if in_history else _tasks if where.kind == "tasks" else _workflows
    listing, problem = _Listing(()), ""
    try:
        if not where.problem:
            listing = await source(visit, where)
    except InvalidArgumentError as error:
        where = refused(where, error)
    except (NotFoundError, PermissionDeniedError) as error:
        problem = str(error)  # the filter stays on the page, since another one may work
    is_costly = in_history or where.fields.keys() - {"queue", "state"}
    return {
        "where": where,
        "in_history": in_history,
        "of_parents": of_parents,
        "listing": listing,
        "roots": _wants_roots(visit, where),
        "show": visit.text("show") or None,
        "problem": problem,
        "is_short": len(listing.rows) < PAGE_ROWS,
        "states": [name for name, one in where.states.items() if one.finished or not in_history],
        "periods": PERIODS,
        "invalid": where.problem,
        "refresh_ms": 0 if where.problem else _SEARCH_REFRESH_MS if is_costly else 3_000,
    }


def _wants_roots(visit: Visit, where: RunFilter) -> bool:
    """Unless the user has chosen, a filter searches all tasks, as the bulk actions do."""
    if (show := visit.text("show")) not in ("", "all", "roots"):
        raise BadInput("The page can show “roots” or “all”.")
    if where.kind != "tasks" or any(map(visit.text, _HISTORY_ONLY)):
        return False
    return show == "roots" if show else not where.fields


async def _tasks(visit: Visit, where: RunFilter) -> _Listing:
    roots, before = _wants_roots(visit, where), visit.text("before")
    found = list[Summary]()
    for _ in range(_MAX_REQUESTS if where.fields else 1):
        some, before = await summarize_tasks(
            visit.client, where.of_tasks, roots=roots, limit=PAGE_ROWS - len(found), before=before
        )
        found += some
        if not before or len(found) == PAGE_ROWS:
            break
    rows = [
        _Row(
            task.task_id,
            task.type,
            str(task.state),
            task.submitted_unix_ms,
            task.finished_unix_ms if task.finished else 0,
            reason_text(task) or task.last_error,
            task.labels,
            task.queue,
            task.attempt,
            note=_whereabouts(task.workflow_id, task.worker),
            parked=bool(task.parked),
            arguments=brief(preview),
            key=task.idempotency_key,
            wait=None if task.parked else wait_of(awaited),
        )
        for task, preview, awaited in found
    ]
    return _Listing(rows, before)


async def _workflows(visit: Visit, where: RunFilter) -> _Listing:
    found = await visit.client.workflows.list(
        where=where.of_workflows, limit=PAGE_ROWS + 1, before=visit.number("before") or 0
    )
    rows = [_workflow_row(one) for one in found[:PAGE_ROWS]]
    return _Listing(rows, found[PAGE_ROWS - 1].create_revision if len(found) > PAGE_ROWS else "")


def _whereabouts(workflow_id: str, worker: str = "") -> str:
    return " ".join(
        f"{word} {name}" for word, name in (("in", workflow_id), ("on", worker)) if name
    )


def _workflow_row(one: Workflow) -> _Row:
    return _Row(
        one.workflow_id,
        one.name,
        "queued" if one.queued else str(one.state),
        one.started_unix_ms,
        one.ended_unix_ms if one.finished else 0,
        one.error,
        one.attributes,
        progress=(one.nodes_ended, one.node_count),
        note=one.stuck,
    )


async def _history(visit: Visit, where: RunFilter) -> _Listing:
    if where.state and not where.states[where.state].finished:
        raise BadInput("The history has only finished runs.")
    request = ListRunsRequest(
        kind=where.kind.removesuffix("s"),
        queue=where.queue,
        type=where.type,
        states=[where.state] if where.state else [],
        labels=where.labels,
        error=where.error,
        since_unix_ms=where.since_unix_ms,
        workflow_id=visit.text("workflow"),
        parent_task_id=visit.text("parent"),
        limit=PAGE_ROWS,
        before_revision=visit.number("before") or 0,
        roots=_wants_roots(visit, where),
        summarize=True,
    )
    page, previews = await summarize_history(visit.client, request)
    rows = [
        _Row(
            run.id,
            run.type,
            run.state,
            run.submitted_unix_ms,
            run.finished_unix_ms,
            run.error,
            run.labels,
            run.queue,
            run.attempt,
            note=_whereabouts(run.workflow_id),
            arguments=brief(preview),
        )
        for run, preview in zip(page.runs, previews, strict=True)
    ]
    return _Listing(rows, page.next_before, page.gaps, page.enabled)
