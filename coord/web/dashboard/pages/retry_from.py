"""The preview and the action that retry a failed task from one of its steps."""

from __future__ import annotations

from coord.client.diagnosis.latest import retry_latest
from coord.client.diagnosis.locks import step_retry_notice
from coord.client.diagnosis.releases import is_pinned, task_retry_notice
from coord.client.tasks.paid_steps import paid_notice
from coord.client.tasks.parked import consequences
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import Done, Visit

section = Section()


@section.page("retry", title="Retry from a step", nav="runs", refresh_ms=0)
async def review(visit: Visit) -> dict[str, object]:
    number = _entry(visit)
    change = await visit.client.tasks.preview_retry(visit.required("id"), number)
    lines = consequences(change, rerun=True)
    warning = await step_retry_notice(visit.client, change, number)
    task = await visit.client.tasks.get(change.task_id, omit_payload=True, omit_large=True)
    return {
        "is_pinned": is_pinned(task),
        "change": change,
        "entry": number,
        "lines": lines,
        "paid": await paid_notice(visit.client, change),
        "warning": warning,
    }


@section.action("task/retry-from")
async def retry_from(visit: Visit) -> Done:
    tasks, task_id, number = visit.client.tasks, visit.required("id"), _entry(visit)
    visit.required("reviewed")
    # The cluster refuses the retry unless the task is still as it was in the reviewed preview.
    change = await tasks.preview_retry(task_id, number)
    change = change._replace(note=visit.number("reviewed", 0, high=2**63) or 0)
    moved = ""
    if visit.number("latest"):
        moved = (await retry_latest(visit.client, task_id, from_entry=change)).notice
    else:
        moved = await task_retry_notice(visit.client, task_id)
        await tasks.retry(task_id, from_entry=change)
    page = "" if visit.text("stay") else visit.url("task", id=task_id)
    return Done(f"Retried task {task_id} from entry {number}. {moved}".rstrip(), page)


def _entry(visit: Visit) -> int:
    visit.required("entry")
    return visit.number("entry", low=1, high=2**31) or 0
