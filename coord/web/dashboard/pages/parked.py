"""Parked tasks, and the review in which an operator resolves them."""

from __future__ import annotations

import re
from contextlib import aclosing
from typing import Final

from starlette.responses import RedirectResponse, Response

from coord.client import InvalidArgumentError, NotFoundError, Task
from coord.client.diagnosis.latest import check_latest, may_take_fix, move_parked
from coord.client.diagnosis.releases import is_pinned
from coord.client.tasks.paid_steps import find_paid_steps, paid_text, paid_total
from coord.client.tasks.parked import (
    alike,
    blocked_by,
    can_help,
    consequences,
    for_each,
    is_resolvable,
    objection,
    parked_tasks,
    reason_text,
)
from coord.common.causes import NOT_CAUSED_BY_CODE
from coord.web.dashboard import formats, subjects
from coord.web.dashboard.guard import StalePageError
from coord.web.dashboard.reading import optional
from coord.web.dashboard.rendering import HEADERS
from coord.web.dashboard.run_filter import PERIODS, RunFilter, form_filter, refused
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import BadInput, Done, Visit

section = Section()

LISTED: Final = 100
REVIEWED: Final = 1_000
_TASK_ID: Final = re.compile(r"t[0-9]{1,20}")
_REVIEWED_TASK: Final = re.compile(r"(t[0-9]{1,20}):([0-9]{1,9})")


@section.page("parked", title="Parked tasks", nav="runs", refresh_ms=0)
async def parked(visit: Visit) -> dict[str, object]:
    where, tasks = form_filter(visit, visit.now_ms), list[Task]()
    try:
        if not where.problem:
            tasks = await _find(visit, where, LISTED + 1)
    except (InvalidArgumentError, NotFoundError) as error:
        where = refused(where, error)
    rows = [(one, blocked_by(one), reason_text(one), is_resolvable(one)) for one in tasks]
    return {
        "rows": rows[:LISTED],
        "more": len(rows) > LISTED,
        "seen": " ".join(f"{one.task_id}:{subjects.task(one).seen}" for one in tasks[:LISTED]),
        "where": where,
        "invalid": where.problem,
        "periods": PERIODS,
        "movable": [one.task_id for one in tasks[:LISTED] if may_take_fix(one)],
    }


@section.action("parked/latest")
async def retry_latest(visit: Visit) -> str:
    task_ids = [*dict.fromkeys(_TASK_ID.findall(visit.text("listed")))]
    if not 0 < len(task_ids) <= LISTED:
        raise BadInput("List the parked tasks first.")
    seen = visit.text("seen").split()
    for task_id in task_ids:  # those that are no longer parked are skipped
        one = await optional(visit.client.tasks.get(task_id, omit_payload=True, omit_large=True))
        if one and one.parked and f"{task_id}:{subjects.task(one).seen}" not in seen:
            raise StalePageError(f"Task {task_id}")
    moves = await check_latest(visit.client, None, task_ids)
    moved = await move_parked(visit.client, task_ids)
    return f"Moved {moved:,} of {formats.counted(len(task_ids), 'task')}. {moves}".rstrip()


@section.page("resolve", title="Resolve", nav="runs", refresh_ms=0)
async def review(visit: Visit) -> dict[str, object] | Response:
    if task_id := visit.text("id"):
        task_ids = [task_id]
    elif (where := form_filter(visit, visit.now_ms)).problem:  # that page shows it in the form
        return RedirectResponse(visit.url("parked", **where.fields), 303, HEADERS)
    else:
        found = await _find(visit, where, REVIEWED + 1, resolvable=True)
        task_ids = [one.task_id for one in found]
    changes, excluded = await for_each(task_ids[:REVIEWED], visit.client.tasks.preview_resolve)
    groups, paid = alike(changes), await find_paid_steps(visit.client, changes)
    first = None
    if changes:
        first = await optional(visit.client.tasks.get(changes[0].task_id, omit_large=True))
    return {
        "groups": [
            (group, consequences(group[0], rerun=False), consequences(group[0], rerun=True))
            for group in groups
        ],
        "paid": [paid_text(group, paid) for group in groups],
        "paid_total": paid_total(groups, paid),
        "decisions": [
            how
            for how in ("keep", "rerun")
            if any(can_help(one, rerun=how == "rerun", is_named=not changes[1:]) for one in changes)
        ],
        "rollback_helps": not (first and is_pinned(first))
        and all(one.cause not in NOT_CAUSED_BY_CODE for one in changes),
        "amount": formats.counted(len(changes), "task"),
        "reviewed": " ".join(f"{one.task_id}:{one.note}" for one in changes),
        "excluded": [str(error) for error in excluded.values()],
        "more": len(task_ids) > REVIEWED,
    }


@section.action("task/resolve")
async def resolve(visit: Visit) -> Done:
    how, tasks = visit.required("how"), visit.client.tasks
    notes = dict(_REVIEWED_TASK.findall(visit.text("reviewed")))
    if how not in {"keep", "rerun"} or not 0 < len(notes) <= REVIEWED:
        raise BadInput("Review the tasks first, then choose to keep or rerun.")

    async def send(task_id: str) -> None:
        # The cluster refuses the decision unless the reviewed note is still the latest.
        change = (await tasks.preview_resolve(task_id))._replace(note=int(notes[task_id]))
        if error := objection(change, rerun=how == "rerun", is_named=len(notes) == 1):
            raise error
        await tasks.resolve(change, keep=how == "keep", rerun=how == "rerun")

    resolved, errors = await for_each(list(notes), send)
    message = f"Resolved {formats.counted(len(resolved), 'task')}."
    if errors:
        first = next(iter(errors.values()))
        if not resolved:
            raise first
        message += f" {len(errors):,} failed; for example, {first}."
    one_task = visit.url("task", id=next(iter(notes)))
    return Done(message, one_task if len(notes) == 1 else visit.url("parked"))


async def _find(
    visit: Visit, where: RunFilter, limit: int, *, resolvable: bool = False
) -> list[Task]:
    if where.kind != "tasks":
        raise BadInput("Only tasks can be parked.")
    found: list[Task] = []
    async with aclosing(parked_tasks(visit.client, where.of_tasks, tried=resolvable)) as tasks:
        async for task in tasks:
            if not resolvable or is_resolvable(task) or not task.parked:  # a worker is trying it
                found.append(task)
            if len(found) == limit:
                break
    return found
