"""The contents of the step that a page has selected."""

from __future__ import annotations

import asyncio
import json
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from coord.client import Client, FailedPreconditionError, InvalidArgumentError, JournalEntry, Task
from coord.client.diagnosis.failures import REFUSALS, has_failed
from coord.client.runs.entries import note_of
from coord.client.runs.fork_points import can_fork
from coord.client.runs.input_reading import read_inputs
from coord.client.runs.inputs import StepInputs
from coord.client.runs.tries import failed_try
from coord.client.tasks.recovery.retrying import check_workflow
from coord.client.tasks.recovery.rewinding import can_retry_from
from coord.web.dashboard.reading import optional
from coord.web.dashboard.recorded import if_available
from coord.web.dashboard.story.content import Content, arguments_content, outcome_content
from coord.web.dashboard.story.conversation import as_text, parsed
from coord.web.dashboard.story.files import Changes
from coord.web.dashboard.story.records import TaskRecord, read_entry
from coord.web.dashboard.story.spending import facts_of
from coord.web.dashboard.story.steps import Step, verdict_of
from coord.web.dashboard.visit import Visit

_NOT_RECORDED: Final = "Not recorded. Agent(record_inputs=True) records the arguments of steps."
_RESTORED: Final = "The worker wrote the stored files to its disk, and ran setup if there is one."
_SHOWN_CALLS: Final = 10
_TITLES: Final = {"model": "Reply", "approval": "Request", "message": "Message", "signal": "Value"}


@dataclass(slots=True)
class Chosen:
    """A step in full. A section has a title, a value or why there is none, and a download."""

    task: TaskRecord
    step: Step
    sections: list[tuple[str, Content | str, str]] = field(default_factory=list)
    calls: list[list[str]] = field(default_factory=list)  # facts about each model call
    changes: list[Changes] = field(default_factory=list)
    notice: tuple[str, str] | None = None  # a text and its tone
    review_url: str = ""
    retry_url: str = ""  # of the preview for a retry from this step
    can_fork: bool = False


async def read_chosen(visit: Visit, task: TaskRecord, step: Step) -> Chosen | None:
    """Return the contents of a step, or None if its task has just completed or restarted."""
    entry = await optional(read_entry(visit.client, task, step.entry.number))
    if entry is None or entry.stored_key != step.entry.stored_key:
        return None
    if step.kind == "restore":
        return Chosen(task, step, [("Outcome", _RESTORED, "")])
    chosen = Chosen(task, step, calls=[facts_of(call) for call in step.calls[:_SHOWN_CALLS]])
    if len(step.calls) > _SHOWN_CALLS:
        chosen.calls.append([f"and {len(step.calls) - _SHOWN_CALLS:,} more"])
    download = partial(visit.url, "task/step", id=task.id, turn=task.turn, step=entry.number)
    is_model = step.kind == "model"
    if entry.input_bytes:
        given = await if_available(read_input(visit.client, task, entry.number))
        shown: Content | str = given if isinstance(given, str) else "The input could not be read."
        if isinstance(given, bytes):
            shown = arguments_content(given, is_prompt=is_model)
        chosen.sections.append(("Prompt" if is_model else "Input", shown, download(part="input")))
    elif is_model:
        chosen.sections.append(("Prompt", _NOT_RECORDED, ""))
    title, outcome = _outcome_of(step, entry)
    chosen.sections.append((title, outcome, download() if entry.outcome else ""))
    if task.live and not task.turn:
        chosen.can_fork = bool(await optional(can_fork(visit.client, task.id, entry.number)))
        if await optional(_can_retry(visit.client, task.live, entry)):
            chosen.retry_url = visit.url("retry", id=task.id, entry=entry.number)
    if step.kind == "approval":
        await _add_decision(visit, chosen)
    return chosen


def _outcome_of(step: Step, entry: JournalEntry) -> tuple[str, Content]:
    title = _TITLES.get(step.kind, "Outcome")
    if "failed" in (note_of(entry), step.note):
        title = "Error"
    outcome = outcome_content(entry.outcome or entry.detail.encode(), is_reply=title == "Reply")
    if failed := failed_try(entry):
        title, outcome = "Error", Content(failed.error.encode())
    elif note_of(entry) == "failed":
        with suppress(ValueError, LookupError, TypeError, AttributeError, RecursionError):
            outcome = Content(_error_text(json.loads(entry.outcome)).encode(errors="replace"))
    return title, outcome


def _error_text(record: Any) -> str:
    """Return a recorded exception with its members and causes. The download has all its fields."""
    lines = [f"{record['types'][0].rpartition(':')[2]}: {record['message']}"]
    lines += map(_error_text, record.get("members", ()))
    if "cause" in record:
        lines.append(f"Caused by: {_error_text(record['cause'])}")
    return "\n".join(lines)


async def _can_retry(client: Client, task: Task, entry: JournalEntry) -> bool:
    if not (has_failed(task) and can_retry_from(entry)):
        return False
    try:
        await check_workflow(client.workflows, task, None)
        await client.tasks.preview_retry(task.task_id, entry.number)
    except FailedPreconditionError, InvalidArgumentError:
        return False
    return REFUSALS.isdisjoint((await client.tasks.explain(task.task_id)).reasons)


async def read_input(client: Client, task: TaskRecord, number: int) -> bytes | str:
    """Return the arguments of a step as JSON, or why they are missing."""
    inputs = (
        StepInputs(task.first_entries or ()) if task.turn else await read_inputs(client, task.id)
    )

    def decode() -> bytes | str:
        if (found := inputs.of(number)) is None:
            return _NOT_RECORDED
        if found.problem:
            return f"The input is not available: {found.problem}."
        return as_text(found.value).encode(errors="backslashreplace")

    return await asyncio.to_thread(decode)


async def _add_decision(visit: Visit, chosen: Chosen) -> None:
    task, step = chosen.task, chosen.step
    answer = await optional(read_entry(visit.client, task, step.answer)) if step.answer else None
    if answer and isinstance(fields := parsed(answer.outcome), dict):
        text = verdict_of(answer.outcome) + (f": {why}" if (why := fields.get("reason")) else "")
        chosen.notice = text[0].upper() + text[1:], "ok" if fields.get("approved") else "bad"
    elif step.needs_approval:
        request_id = step.entry.signal.split(":")[1]
        chosen.review_url = visit.url("review", task=task.id, request=request_id)
