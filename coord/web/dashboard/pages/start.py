"""The form that starts a run of a declared task type."""

from __future__ import annotations

import asyncio
import json
import secrets

from coord.client import NotFoundError, TaskType
from coord.client.tasks.task_types import options_shown
from coord.web.dashboard.answer_form import Field, answer_of, fields_of
from coord.web.dashboard.guard import Subject, require_seen
from coord.web.dashboard.reading import optional
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import BadInput, Done, Visit

section = Section()


@section.page("start", title="Start a run", nav="runs", refresh_ms=0)
async def start_page(visit: Visit) -> dict[str, object]:
    declared = await _declared(visit)
    agents = await optional(visit.client.mailboxes.agents()) or []
    own = (one.name for one in agents if (one.queue, one.type) == (declared.queue, declared.name))
    return {
        "title": f"Start {declared.name}",
        "declared": declared,
        "options": options_shown(declared),
        "schema": _schema(declared),
        "fields": _fields(declared),
        "mailbox": next(own, ""),
        "seen": _subject(declared).seen,
        "once": secrets.token_hex(16),
    }


@section.action("task/start")
async def start(visit: Visit) -> Done:
    visit.required("once")
    declared = await _declared(visit)
    require_seen(visit, _subject(declared))  # the controls are known by their position
    made = await visit.client.tasks.submit(
        declared.queue,
        await _payload(visit, declared),
        type=declared.name,
        idempotency_key=f"dashboard-{visit.idempotency_key}",
    )
    said = "This form has already started" if made.existed else "Started"
    return Done(f"{said} task {made.task_id}.", visit.url("task", id=made.task_id))


async def _declared(visit: Visit) -> TaskType:
    queue, name = visit.required("queue"), visit.required("type")
    versions = [one for one in await visit.client.queues.task_types(queue) if one.name == name]
    if not versions:
        raise NotFoundError(
            f"no worker has declared task type {name} in queue {queue}. Start one that has it",
            "NOT_FOUND",
        )
    return max(versions, key=lambda one: (one.current, one.workers))


def _schema(declared: TaskType) -> str:
    return "" if declared.payload_schema is None else json.dumps(declared.payload_schema)


def _subject(declared: TaskType) -> Subject:
    return Subject(f"The list of arguments of {declared.name}", details=_schema(declared))


def _fields(declared: TaskType) -> list[Field]:
    if declared.payload_schema is None:
        return [Field("payload", None, "Input", "text", "The task gets exactly this text.")]
    if declared.payload_schema.get("properties") == {}:
        return []
    return fields_of(_schema(declared), whole="Input")


async def _payload(visit: Visit, declared: TaskType) -> bytes:
    if declared.payload_schema is None:
        return visit.text("payload").replace("\r\n", "\n").encode()  # forms submit CRLF
    if not (fields := _fields(declared)):
        return b"{}"
    payload = answer_of(fields, visit.text)
    if problems := await asyncio.to_thread(_problems, _schema(declared).encode(), payload):
        raise BadInput(f"The input is invalid: {'; '.join(problems)}")
    return payload


def _problems(schema: bytes, payload: bytes) -> list[str]:
    from coord.workflow.sandbox import SandboxError
    from coord.workflow.values import value_problems  # slow to import

    try:
        return [
            one.removeprefix("$.").removeprefix("$: ") for one in value_problems(schema, payload)
        ]
    except SandboxError:
        return []  # the worker validates it too
