"""Schedules: their due times, their runs, and why they do not start."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Final

from coord.client import PermissionDeniedError, TaskSpec
from coord.client.schedules.types import OVERLAPS, SCHEDULE_LABEL
from coord.web.dashboard import subjects
from coord.web.dashboard.formats import counted
from coord.web.dashboard.guard import creating, unchanged
from coord.web.dashboard.label_syntax import labels_text
from coord.web.dashboard.reading import PAGE_ROWS, optional
from coord.web.dashboard.section import Section
from coord.web.dashboard.settings_form import duration_in
from coord.web.dashboard.visit import BadInput, Done, Visit

section = Section()

_TONES: Final = {"active": "ok", "blocked": "bad"}


@section.page("schedules", title="Schedules", refresh_ms=5_000)
async def schedules(visit: Visit) -> dict[str, object]:
    search, after, denied = visit.text("search"), visit.text("after"), False
    try:
        found = await visit.client.schedules.list(search, after=after, limit=PAGE_ROWS + 1)
    except PermissionDeniedError:
        named = await optional(visit.client.schedules.get(search)) if search else None
        found, denied = [] if named is None else [named], True
    shown = found[:PAGE_ROWS]
    more = len(found) > PAGE_ROWS
    return {
        "schedules": shown,
        "search": search,
        "denied": denied,
        "tones": _TONES,
        "overlaps": [(one, one) for one in OVERLAPS],
        "next_url": visit.url("schedules", search=search, after=shown[-1].name) if more else "",
        "first_url": visit.url("schedules", search=search) if after else "",
    }


@section.page("schedule", title="Schedule", nav="schedules", refresh_ms=5_000)
async def schedule(visit: Visit) -> dict[str, object]:
    found = await visit.client.schedules.get(visit.required("name"))
    label = labels_text({SCHEDULE_LABEL: found.name})
    if found.task is None:
        runs = visit.url("runs", kind="workflows", label=label)
    else:
        runs = visit.url("runs", queue=found.task.queue, label=label)
    return {"title": found.name, "schedule": found, "tones": _TONES, "runs_url": runs}


@section.action("schedule/create")
async def create(visit: Visit) -> Done:
    name, queue, workflow = visit.required("name"), visit.text("queue"), visit.text("workflow")
    if bool(queue) == bool(workflow):
        raise BadInput("Enter either a queue or a workflow.")
    overlap = next((one for one in OVERLAPS if one == (visit.text("overlap") or "allow")), None)
    if overlap is None:
        raise BadInput(f"The overlap policy must be one of {', '.join(OVERLAPS)}.")
    data = visit.json("input")
    definition = _stored_name(workflow) if workflow else None
    with creating(f"Schedule {name}", await optional(visit.client.schedules.get(name))):
        await visit.client.schedules.put(
            name,
            visit.text("cron"),
            tz=visit.text("tz").strip(),
            every_ms=duration_in(visit, "every", "Interval"),
            task=TaskSpec(queue, data, type=visit.text("type")) if queue else None,
            workflow=definition,
            input=data if workflow else b"",
            overlap=overlap,
        )
    return Done(f"Created schedule {name}.", goto=visit.url("schedule", name=name))


@section.action("schedule/pause")
async def pause(visit: Visit) -> str:
    name = visit.required("name")
    await visit.client.schedules.pause(name, visit.text("reason"))
    return f"Paused schedule {name}."


@section.action("schedule/resume")
async def resume(visit: Visit) -> str:
    name = visit.required("name")
    await visit.client.schedules.resume(name)
    return f"Resumed schedule {name}."


@section.action("schedule/trigger")
async def trigger(visit: Visit) -> str:
    name = visit.required("name")
    with unchanged(visit, subjects.schedule(await visit.client.schedules.get(name))):
        run_id = await visit.client.schedules.trigger(name, force=bool(visit.text("force")))
    return f"Started {run_id}."


@section.action("schedule/backfill")
async def backfill(visit: Visit) -> str:
    start, end = _time(visit.required("from")), visit.text("to").strip()
    name = visit.required("name")
    with unchanged(visit, subjects.schedule(await visit.client.schedules.get(name))):
        runs = await visit.client.schedules.backfill(name, start, _time(end) if end else None)
    return f"Backfilling {counted(runs, 'due time')}."


@section.action("schedule/cancel-backfill")
async def cancel_backfill(visit: Visit) -> str:
    await visit.client.schedules.cancel_backfill(visit.required("name"))
    return "Cancelled the backfill."


@section.action("schedule/delete")
async def delete(visit: Visit) -> Done:
    name = visit.required("name")
    with unchanged(visit, subjects.schedule(await visit.client.schedules.get(name))):
        await visit.client.schedules.delete(name)
    return Done(f"Deleted schedule {name}.", goto=visit.url("schedules"))


def _stored_name(name: str) -> str:
    """The client would read a name like "flow.yaml" as a file of this server."""
    if name.endswith((".yaml", ".yml", ".json")):
        raise BadInput("Enter the name of a stored workflow definition, not a file.")
    return name


def _time(text: str) -> datetime:
    try:
        moment = datetime.fromisoformat(text.strip())
    except ValueError:
        raise BadInput(f"“{text}” is not a time: write 2026-01-31 18:00.") from None
    moment = moment if moment.tzinfo else moment.replace(tzinfo=UTC)
    if moment.year < 1971:
        raise BadInput("The period must be after 1970.")
    return moment
