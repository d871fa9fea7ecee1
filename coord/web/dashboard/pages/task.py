"""The page of a task, which the cluster still has or only the history remembers."""

from __future__ import annotations

import json
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

from starlette.responses import Response

from coord.client import (
    NotFoundError,
    OutputChunk,
    OutputGap,
    OutputReset,
    Task,
    TaskState,
)
from coord.client.diagnosis.failures import (
    Failure,
    diagnose_failure,
    failed_parent_notice,
    has_failed,
    is_node,
)
from coord.client.diagnosis.latest import retry_latest
from coord.client.diagnosis.locks import lost_lock_notice
from coord.client.diagnosis.notable import findings_in, is_notable
from coord.client.diagnosis.releases import is_pinned, task_retry_notice
from coord.client.mailboxes.types import MAILBOX_LABEL
from coord.client.tasks.approvals import BYTES_MARK
from coord.client.tasks.recovery.retrying import is_resumable
from coord.common.escapes import escape_text, json_text
from coord.web.dashboard import explain, subjects, timeline
from coord.web.dashboard.cookies import Cookies
from coord.web.dashboard.failures import latest_remedy, recovery
from coord.web.dashboard.guard import unchanged
from coord.web.dashboard.links import Remedy, retry_latest_remedy, sentence
from coord.web.dashboard.reading import optional
from coord.web.dashboard.rendering import HEADERS, download
from coord.web.dashboard.section import Section
from coord.web.dashboard.story.chosen import read_input
from coord.web.dashboard.story.records import TaskRecord, read_entry, read_task
from coord.web.dashboard.story.turns import read_earlier_turn
from coord.web.dashboard.story.view import task_story
from coord.web.dashboard.visit import BadInput, Done, Visit
from coord.web.events import Event, EventStream, Reader

section = Section()

_SHOWN_ATTEMPTS: Final = 50
_FINISHED_REFRESH_MS: Final = 10_000


@section.page("task", title="Task", nav="runs", refresh_ms=2_000)
async def task_page(visit: Visit) -> dict[str, object]:
    task = await _named_task(visit)
    live = task.live
    failure = await diagnose_failure(visit.client, live) if live and has_failed(live) else None
    story = await task_story(visit, task, failure)
    end_ms = task.finished_ms or max(visit.now_ms, live.since_unix_ms if live else 0)
    spans = timeline.attempt_spans(task.submitted_ms, end_ms, task.attempts)
    waited_ms = sum(span.length_ms for span in spans if span.tone == "wait")
    waits = live is not None and live.state not in {TaskState.COMPLETED, TaskState.CANCELLED}
    cleanups = [one for one in live.relatives.children if one.cleanup] if live else []
    reasons: set[str] = set()
    if live and live.finished:
        why = await optional(visit.client.tasks.explain(task.id))
        reasons = set(why.reasons if why else ())
        waits |= bool(reasons & {"STOPPING", "CLEANUP_PENDING", "CLEANUP_FAILED", "LOCK_TAKEN"})
        waits |= why is not None and is_notable(why)
    is_cleaning = task.state != "dead" and not all(one.finished for one in cleanups)
    return {
        "title": task.type or f"Task {task.id}",
        "task": task,
        "story": story,
        "mailbox": task.labels.get(MAILBOX_LABEL, ""),
        "chain": await explain.task_chain(visit, live, failure) if live and waits else [],
        "findings": _findings(task),
        "cleanups": cleanups,
        "cancel_cleans_up": task.state == "dead" and "CLEANUP_PENDING" in reasons,
        "has_orphans": "HAS_ORPHANS" in reasons,
        "end_ms": end_ms,
        "waited_ms": waited_ms if task.has_all_attempts else None,
        "attempts": task.attempts[-_SHOWN_ATTEMPTS:],
        "retry": failure and recovery(visit, failure),
        "latest": _latest_remedy(visit, live, failure),
        "signal": explain.signal_remedy("task", task.id),
        "refresh_ms": 2_000 if story.is_running or is_cleaning else _finished_refresh_ms(task),
    }


def _findings(task: TaskRecord) -> str:
    """The chain has these for a live task, and an earlier turn has passed its signals on."""
    said = "" if task.live or task.turn else findings_in(task.first_entries or ())
    return said and sentence(said)


def _latest_remedy(visit: Visit, live: Task | None, failure: Failure | None) -> Remedy | None:
    if failure is not None:
        return latest_remedy(visit, failure)
    return retry_latest_remedy(live) if live and live.parked and is_pinned(live) else None


async def _named_task(visit: Visit, *, values: bool = True, omit_large: bool = True) -> TaskRecord:
    task_id = visit.required("id").strip()
    if token := visit.number("turn", 0, high=2**63):
        return await read_earlier_turn(visit.client, task_id, token)
    return await read_task(visit.client, task_id, values=values, omit_large=omit_large)


def _finished_refresh_ms(task: TaskRecord) -> int:
    may_be_retried = task.live is not None and task.live.state is not TaskState.COMPLETED
    return _FINISHED_REFRESH_MS if may_be_retried else 0


@section.page("task/value")
async def value(visit: Visit) -> Response:
    """Download the input or the result."""
    task = await _named_task(visit, omit_large=False)
    is_input = visit.text("part") == "input"
    content = task.input if is_input else task.result
    if content is None:
        raise NotFoundError(f"the input of task {task.id} was discarded", "TASK_NOT_FOUND")
    return download(f"{task.id}-{'input' if is_input else 'result'}", content)


@section.page("task/step")
async def step_value(visit: Visit) -> Response:
    """Download the input or the outcome of a step."""
    task = await _named_task(visit, values=False)
    number = visit.number("step", 1, low=1, high=2**31) or 1
    if visit.text("part") == "input":
        if isinstance(given := await read_input(visit.client, task, number), str):
            raise NotFoundError(given, "NOT_FOUND")
        return download(f"{task.id}-{number}-input", given)
    if task.first_entries is None:  # the cluster also has outcomes that are too large for a page
        found = await visit.client.journal.read(task.id, after=number - 1, limit=1)
        entry = found[0] if found else None
    else:
        entry = await read_entry(visit.client, task, number)
    if entry is None:
        raise NotFoundError(f"task {task.id} has no journal entry {number}", "NOT_FOUND")
    return download(f"{task.id}-{number}-outcome", entry.outcome.removeprefix(BYTES_MARK))


@section.page("task/output")
async def output(visit: Visit) -> Response:
    """Stream the output as events for live.js."""
    position = visit.request.headers.get("last-event-id") or visit.text("after") or "0-0"
    token, _, number = position.partition("-")
    if not (token.isdecimal() and number.isdecimal() and len(position) < 40):
        raise BadInput("The position in the output is invalid.")
    events = _output(visit, visit.required("id"), (int(token), int(number)))
    reader = Reader(Cookies(visit.request).token, visit.namespace)
    response = EventStream(visit.web.streams, events, reader)
    response.headers.update(HEADERS)
    return response


async def _output(
    visit: Visit, task_id: str, after: tuple[int, int]
) -> AsyncGenerator[Event | None]:
    async with (
        visit.web.clients.use(Cookies(visit.request).token, visit.namespace) as client,
        aclosing(client.tasks.stream(task_id, after=after)) as events,
    ):
        yield None
        async for event in events:
            if isinstance(event, OutputChunk):
                after = (event.fencing_token, event.number)
                yield Event(json.dumps(_text_of(event.value)), "text", "{}-{}".format(*after))
            elif isinstance(event, OutputGap):
                if event.missing:
                    yield Event(json.dumps("[…]"), "text", "{}-{}".format(*after))
            else:
                yield Event("{}", "reset" if isinstance(event, OutputReset) else "end")


def _text_of(chunk: object) -> str:
    if isinstance(chunk, dict) and "$chat" in chunk:  # for the chat endpoint; the tree shows these
        return ""
    if isinstance(chunk, bytes):
        chunk = chunk.decode(errors="backslashreplace")
    if isinstance(chunk, str):
        return escape_text(chunk.replace("\r\n", "\n"))
    return f"{json_text(chunk)}\n"


async def _current(visit: Visit) -> Task:
    return await visit.client.tasks.get(visit.required("id"), omit_payload=True, omit_large=True)


@section.action("task/retry")
async def retry(visit: Visit) -> str:
    lost_lock = await lost_lock_notice(visit.client, task_id := visit.required("id"))
    task, target = await _current(visit), None
    if visit.number("latest") and is_node(task) and has_failed(task):
        flow = await visit.client.workflows.get(
            task.workflow_id, without_nodes=True, omit_large=True
        )
        if is_resumable(flow):  # the request then names the workflow
            task, target = await _current(visit), subjects.workflow(flow)
    with unchanged(visit, subjects.task(task), target):
        if visit.number("latest"):
            retried = await retry_latest(visit.client, task_id)
            state, moved = retried.state, retried.notice
        else:
            moved = await task_retry_notice(visit.client, task_id)
            state = await visit.client.tasks.retry(task_id)
    if state is TaskState.CANCELLED:
        return f"The agent has continued without {task_id}, and gets its remaining dead letters."
    if state is TaskState.DEAD:
        return f"The agent would repeat the effects of {task_id}. See its mailbox's dead letters."
    notices = filter(None, [moved, lost_lock, await failed_parent_notice(visit.client, task_id)])
    return " ".join([f"Requeued task {task_id}.", *notices])


@section.action("task/cancel")
async def cancel(visit: Visit) -> str:
    state = await visit.client.tasks.cancel(task_id := visit.required("id"), visit.text("reason"))
    return f"Task {task_id} is {state}."


@section.action("task/pause")
async def pause(visit: Visit) -> str:
    await visit.client.tasks.pause(task_id := visit.required("id"))
    return f"Paused task {task_id} and its descendants. Their running steps finish first."


@section.action("task/resume")
async def resume(visit: Visit) -> str:
    await visit.client.tasks.resume(task_id := visit.required("id"))
    return f"Resumed task {task_id}."


@section.action("task/priority")
async def set_priority(visit: Visit) -> str:
    visit.required("priority")
    priority = visit.number("priority", low=-(2**31), high=2**31 - 1) or 0
    with unchanged(visit, subjects.priority(await _current(visit))):
        await visit.client.tasks.set_priority(task_id := visit.required("id"), priority)
    return f"Task {task_id} has priority {priority}."


@section.action("task/signal")
async def signal(visit: Visit) -> str:
    name, data = visit.required("name"), visit.json("value") or b"null"
    task_id, key = visit.required("id"), visit.idempotency_key
    if await visit.client.tasks.signal(task_id, name, data, signal_id=key):
        return f"Sent signal {name}."
    return f"Sent signal {name}. It is buffered until the task waits for it."


@section.action("task/answer")
async def answer(visit: Visit) -> str:
    """Send a signal to the wait that the page showed, and never to a later one."""
    with unchanged(visit, subjects.task(await _current(visit))):
        return await signal(visit)


@section.action("task/fork")
async def fork(visit: Visit) -> Done:
    made = await visit.client.tasks.fork(
        visit.required("id"),
        after=visit.number("steps", 0, high=2**31) or 0,
        payload=visit.text("input").replace("\r\n", "\n").encode() or None,  # forms submit CRLF
        idempotency_key=visit.idempotency_key,
    )
    return Done(f"Forked as task {made.task_id}.", visit.url("task", id=made.task_id))
