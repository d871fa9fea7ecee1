"""Queues: their depth and rates, why their tasks wait, and their settings."""

from __future__ import annotations

import asyncio
import json
from typing import Any

from coord.client import OrderPolicy, RetentionPolicy, TaskType
from coord.client.tasks.task_types import options_shown
from coord.web.dashboard import explain, subjects
from coord.web.dashboard.guard import unchanged
from coord.web.dashboard.reading import optional, paged, readable
from coord.web.dashboard.section import Section
from coord.web.dashboard.settings_form import duration_in, duration_text
from coord.web.dashboard.visit import Visit

section = Section()


@section.page("queues", title="Queues", refresh_ms=5_000)
async def queues(visit: Visit) -> dict[str, object]:
    client = visit.client
    found, denied = await readable(visit, client.queues.list(), client.queues.get)
    shown, context = paged(visit, "queues", found, lambda one: one.queue)
    stats = await asyncio.gather(*(optional(client.queues.stats(one.queue)) for one in shown))
    return context | {
        "denied": denied,
        "rows": [row for row in zip(shown, stats, strict=True) if row[1]],
    }


@section.page("queue", title="Queue", nav="queues", refresh_ms=5_000)
async def queue(visit: Visit) -> dict[str, object]:
    name, client = visit.required("name"), visit.client
    info, stats = await asyncio.gather(client.queues.get(name), client.queues.stats(name))
    return {
        "title": name,
        "queue": info,
        "stats": stats,
        "chain": await explain.queue_chain(visit, name) if info.ready else [],
        "ageing": duration_text(info.ageing_ms),
        "seen": subjects.queue(info).seen,
    }


@section.page("task-types", title="Task types", nav="queues")
async def task_types(visit: Visit) -> dict[str, object]:
    read, search = visit.client.queues.task_types, visit.text("search")
    found = await optional(read())
    denied = found is None
    if denied and search:
        found = await optional(read(search))
    shown, context = paged(visit, "task-types", found or [], lambda one: f"{one.queue}/{one.name}")
    rows = [(one, options_shown(one), _schemas(one)) for one in shown]
    return context | {"denied": denied, "rows": rows}


def _schemas(one: TaskType) -> dict[str, bytes]:
    schemas = {"Payload schema": one.payload_schema, "Result schema": one.result_schema}
    return {label: json.dumps(schema).encode() for label, schema in schemas.items() if schema}


@section.action("queue/pause")
async def pause(visit: Visit) -> str:
    name = visit.required("queue")
    await visit.client.queues.pause(name)
    return f"Paused queue {name}."


@section.action("queue/clear-cache")
async def clear_cache(visit: Visit) -> str:
    name = visit.required("queue")
    await visit.client.queues.clear_cache(name)
    return f"Cleared the cache of queue {name}."


@section.action("queue/change")
async def change(visit: Visit) -> str:
    name = visit.required("queue")
    wanted: dict[str, Any] = {
        "quota_tasks": visit.number("quota_tasks", 0),
        "quota_bytes": visit.number("quota_bytes", 0),
        "policy": RetentionPolicy(visit.number("policy") or 0),
        "retries_per_minute": visit.number("retries_per_minute", 0),
        "order": OrderPolicy(visit.number("order") or 0),
        "ageing_ms": duration_in(visit, "ageing", "Ageing"),
    }
    info = await visit.client.queues.get(name)
    changes = {key: value for key, value in wanted.items() if value != getattr(info, key)}
    with unchanged(visit, subjects.queue(info)):
        if not changes:
            return "Nothing was changed."
        await visit.client.queues.configure(name, **changes)
    return f"Changed queue {name}."
