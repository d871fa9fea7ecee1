"""The page of a task, which the cluster still has or only the history remembers."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from typing import Final

from starlette.responses import Response

from coord.client import (
    Child,
    JournalEntry,
    NotFoundError,
    OutputChunk,
    OutputGap,
    OutputReset,
    RunAttempt,
    RunDetails,
    Task,
    TaskState,
)
from coord.escapes import escape_text, json_text
from coord.web.dashboard import explain, timeline
from coord.web.dashboard.cookies import Cookies
from coord.web.dashboard.recorded import BRIEFLY_MS, if_available, if_recorded
from coord.web.dashboard.rendering import HEADERS, download
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import BadInput, Done, Visit
from coord.web.events import Event, EventStream, Reader

section = Section()

STEPS_PER_PAGE: Final = 100
_SHOWN_ATTEMPTS: Final = 50
_SHOWN_CHILDREN: Final = 20
_FINISHED_REFRESH_MS: Final = 10_000


@dataclass(slots=True)
class _Shown:
    """What the state and the history together know of a task. `live` is None once it is purged."""

    id: str
    type: str
    queue: str
    state: str
    labels: Mapping[str, str]
    error: str
    submitted_ms: int
    finished_ms: int
    workflow_id: str
    node: str
    parent_id: str
    live: Task | None = None
    input: bytes | None = None  # None if it was discarded
    result: bytes = b""
    attempts: Sequence[RunAttempt] = ()
    charges: Mapping[str, int] = field(default_factory=dict)
    steps: Sequence[JournalEntry] | None = None  # None if they must be read from the journal


@section.page("task", title="Task", nav="runs", refresh_ms=2_000)
async def task_page(visit: Visit) -> dict[str, object]:
    task = await _load(visit)
    live, after = task.live, visit.number("after", 0, high=2**31) or 0
    end_ms = task.finished_ms or max(visit.now_ms, live.since_unix_ms if live else 0)
    last = after + STEPS_PER_PAGE
    # The entry before the page marks the start of the first bar.
    entries = await _steps(visit, task, max(0, after - 1), STEPS_PER_PAGE + 2)
    rows = timeline.step_rows(task.submitted_ms, entries, task.attempts)
    rows = [row for row in rows if after < int(row.select) <= last]
    spans = timeline.attempt_spans(task.submitted_ms, end_ms, task.attempts)
    # Attempts that the history has missed would look like waiting.
    is_complete = task.attempts[0].number <= 1 if task.attempts else live and not live.attempt
    whole = [timeline.Row("Task", "", spans)] if is_complete else []
    number = visit.number("step", 0, high=2**31)
    step = await _steps(visit, task, number - 1, 1, with_outcomes=True) if number else []
    waits = live is not None and live.state not in {TaskState.COMPLETED, TaskState.CANCELLED}
    children, child_count = await _children(visit, task)
    return {
        "title": task.type or f"Task {task.id}",
        "task": task,
        "chain": await explain.task_chain(visit, live) if live and waits else [],
        "timeline": timeline.Timeline(task.submitted_ms, end_ms, whole + rows),
        "waited_ms": sum(s.length_ms for s in spans if s.tone == "wait") if whole else None,
        "attempts": task.attempts[-_SHOWN_ATTEMPTS:],
        "after": after,
        "next_after": last if entries and entries[-1].number > last else 0,
        "step": step[0] if step else None,
        "step_name": timeline.step_name(step[0]) if step else "",
        "children": children,
        "child_count": child_count,
        "retry": live and explain.retry_remedy(live),
        "signal": explain.signal_remedy("task", task.id),
        "refresh_ms": _refresh_ms(task),
    }


def _refresh_ms(task: _Shown) -> int:
    if task.live is None or task.live.state is TaskState.COMPLETED:
        return 0
    return _FINISHED_REFRESH_MS if task.live.finished else 2_000


async def _load(visit: Visit, *, omit_large: bool = True) -> _Shown:
    client, task_id = visit.client, visit.required("id").strip()
    try:
        live = await client.tasks.get(task_id, omit_large=omit_large)
    except NotFoundError:
        if (details := await if_recorded(client.history.get(task_id, kind="task"))) is None:
            raise
        return _from_history(details)
    task = _from_state(live)
    if live.state is TaskState.COMPLETED:  # completion has dropped the input and the journal
        reading = client.history.get(task_id, kind="task", timeout_ms=BRIEFLY_MS)
        if details := await if_available(reading):
            return replace(_from_history(details), live=live, result=live.result)
        return task
    task.attempts = (
        await if_available(client.history.attempts(task_id, timeout_ms=BRIEFLY_MS)) or ()
    )
    task.charges = sum((Counter(one.charges) for one in task.attempts), Counter[str]())
    return task


def _from_state(task: Task) -> _Shown:
    return _Shown(
        task.task_id,
        task.type,
        task.queue,
        str(task.state),
        task.labels,
        task.last_error,
        task.submitted_unix_ms,
        task.finished_unix_ms if task.finished else 0,
        task.workflow_id,
        task.node,
        task.relatives.parent_task_id,
        live=task,
        input=None if task.payload_dropped else task.input or task.payload,
        result=task.result,
    )


def _from_history(details: RunDetails) -> _Shown:
    run = details.run
    return _Shown(
        run.id,
        run.type,
        run.queue,
        run.state,
        run.labels,
        run.error,
        run.submitted_unix_ms,
        run.finished_unix_ms,
        run.workflow_id,
        run.node,
        run.parent_task_id,
        input=details.input,
        result=details.result,
        attempts=details.attempts,
        charges=details.charges,
        steps=details.steps,
    )


async def _steps(
    visit: Visit, task: _Shown, after: int, limit: int, *, with_outcomes: bool = False
) -> Sequence[JournalEntry]:
    if task.steps is not None:
        return [entry for entry in task.steps if entry.number > after][:limit]
    return await visit.client.journal.read(
        task.id, after=after, limit=limit, omit_outcomes=not with_outcomes, omit_large=True
    )


async def _children(visit: Visit, task: _Shown) -> tuple[Sequence[Child], int]:
    """Return some children and their number. The history has those that the cluster has purged."""
    if task.live and (task.live.relatives.children or not task.live.finished):
        return task.live.relatives.children, task.live.relatives.child_count
    listing = visit.client.history.list(
        parent_task_id=task.id, limit=_SHOWN_CHILDREN, timeout_ms=BRIEFLY_MS
    )
    page = await if_available(listing)
    runs = page.runs if page else ()
    children = [Child(run.id, run.kind == "workflow", run.state, finished=True) for run in runs]
    return children, 0 if page and page.next_before else len(children)


@section.page("task/value")
async def value(visit: Visit) -> Response:
    """Download the input or the result."""
    task, is_input = await _load(visit, omit_large=False), visit.text("part") == "input"
    content = task.input if is_input else task.result
    if content is None:
        raise NotFoundError(f"the input of task {task.id} was discarded", "TASK_NOT_FOUND")
    return download(f"{task.id}-{'input' if is_input else 'result'}", content)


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
    if isinstance(chunk, bytes):
        chunk = chunk.decode(errors="backslashreplace")
    if isinstance(chunk, str):
        return escape_text(chunk.replace("\r\n", "\n"))
    return f"{json_text(chunk)}\n"


@section.action("task/retry")
async def retry(visit: Visit) -> str:
    state = await visit.client.tasks.retry(task_id := visit.required("id"))
    if state is TaskState.CANCELLED:
        return f"The agent has continued without {task_id}, and gets its remaining dead letters."
    if state is TaskState.DEAD:
        return f"The agent would repeat the effects of {task_id}. See its mailbox's dead letters."
    return f"Requeued task {task_id}."


@section.action("task/cancel")
async def cancel(visit: Visit) -> str:
    state = await visit.client.tasks.cancel(task_id := visit.required("id"), visit.text("reason"))
    return f"Task {task_id} is {state}."


@section.action("task/priority")
async def set_priority(visit: Visit) -> str:
    visit.required("priority")
    priority = visit.number("priority", low=-(2**31), high=2**31 - 1) or 0
    await visit.client.tasks.set_priority(task_id := visit.required("id"), priority)
    return f"Task {task_id} has priority {priority}."


@section.action("task/signal")
async def signal(visit: Visit) -> str:
    name, data = visit.required("name"), visit.json("value") or b"null"
    task_id, key = visit.required("id"), visit.idempotency_key
    if await visit.client.tasks.signal(task_id, name, data, signal_id=key):
        return f"Sent signal {name}."
    return f"Sent signal {name}. It is buffered until the task waits for it."


@section.action("task/fork")
async def fork(visit: Visit) -> Done:
    made = await visit.client.tasks.fork(
        visit.required("id"),
        after=visit.number("steps", 0, high=2**31) or 0,
        payload=visit.text("input").replace("\r\n", "\n").encode() or None,  # forms submit CRLF
        idempotency_key=visit.idempotency_key,
    )
    return Done(f"Forked as task {made.task_id}.", visit.url("task", id=made.task_id))
