"""A task's output and a workflow's progress, as server-sent events.

An event's ID is a position in the cluster's state, so a reader can resume on any replica. The last
event has the ID "end". A browser reconnects after that too, and status 204 makes it stop."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, closing
from functools import partial
from typing import Any, Final

from starlette.requests import Request
from starlette.responses import Response

from coord.client import Client, WorkflowState
from coord.client.output_types import OutputChunk, OutputEvent, OutputGap, OutputReset
from coord.client.tasks.output_position import json_fields
from coord.client.transport.errors import NotFoundError
from coord.common import clock
from coord.pb import task_pb2
from coord.pb import workflow_pb2 as pb
from coord.web.api.calls import converted
from coord.web.api.json_writer import write_message
from coord.web.api.large_values import Downloads
from coord.web.api.methods import client_method
from coord.web.callers import client_for, reader_of
from coord.web.context import Web, web_of
from coord.web.errors import invalid
from coord.web.events import Event, EventStream

END: Final = "end"
POSITION: Final = re.compile(r"([0-9]{1,19}):([0-9]{1,19})")
_PAUSE_MS: Final = 200  # changes within it are reported together
_HISTORY_PAGE: Final = 500
_GET_TASK: Final = client_method("/coord.v1.Tasks/Get")
_WAIT: Final = client_method("/coord.v1.Workflows/Wait")
_HISTORY: Final = client_method("/coord.v1.Workflows/History")

Events = AsyncGenerator[Event | None]
Position = tuple[int, int]


async def task_output(request: Request) -> Response:
    """Stream the output of a task."""
    return _stream(request, _output)


async def workflow_progress(request: Request) -> Response:
    """Stream the events and the progress of a workflow."""
    return _stream(request, partial(_progress, web_of(request)))


def _stream(request: Request, source: Callable[[Client, str, Position], Events]) -> Response:
    last = request.headers.get("last-event-id") or request.query_params.get("after") or "0:0"
    if last == END:
        return Response(status_code=204)
    if (found := POSITION.fullmatch(last)) is None:
        raise invalid(f"{last[:100]!r} is not the ID of an event of this stream", "Last-Event-ID")
    position = (int(found[1]), int(found[2]))

    async def events() -> Events:
        async with (
            client_for(request) as client,
            aclosing(source(client, request.path_params["id"], position)) as items,
        ):
            async for item in items:
                yield item

    return EventStream(web_of(request).streams, events(), reader_of(request))


async def _output(client: Client, task_id: str, after: Position) -> Events:
    """The position is an attempt's fencing token, and the number of one of its chunks."""
    exists = task_pb2.GetTaskRequest(task_id=task_id, omit_payload=True, accept_pointers=True)
    await client._core.read(_GET_TASK, exists, None)
    yield None
    async with aclosing(client.tasks._latest.stream(task_id, after)) as events:
        async for event in events:
            yield _output_event(event)


def _output_event(event: OutputEvent) -> Event:
    if isinstance(event, OutputChunk):
        data = _json(json_fields(event.value))
        return Event(data, "chunk", f"{event.fencing_token}:{event.number}")
    if isinstance(event, OutputReset):
        return Event("{}", "reset", f"{event.fencing_token}:0")
    if isinstance(event, OutputGap):
        return Event(_json({"missing": event.missing}), "gap")
    state = task_pb2.TaskState.Name(event.state.value)
    return Event(_json({"state": state, "error": event.error}), "end", END)


async def _progress(web: Web, client: Client, workflow_id: str, after: Position) -> Events:
    """The position is the workflow's create revision, because an ID can be used again, and the
    number of one of its events."""
    (created, number), revision = after, 0
    while True:
        wait_ms = clock.poll_ms() if revision else 0
        request = pb.WaitWorkflowRequest(
            id=workflow_id, after_revision=revision, wait_ms=wait_ms, accept_pointers=True
        )
        reply = await client._core.read(_WAIT, request, None, wait_ms=wait_ms)
        workflow = reply.workflow
        if workflow.mod_revision == revision:
            continue
        if workflow.create_revision != created:
            created, number = workflow.create_revision, 0
        revision, is_finished = workflow.mod_revision, WorkflowState(workflow.state).finished
        async for event in _history(client, workflow_id, number, may_be_purged=is_finished):
            number = event.number
            yield Event(write_message(event), "history", f"{created}:{number}")
        workflow.ClearField("input")
        with closing(Downloads(client, web)) as downloads:
            await downloads.resolve(request, reply)
            text = await converted(workflow.ByteSize(), partial(write_message, workflow))
            yield Event(text, "end", END) if is_finished else Event(text, "progress")
        if is_finished:
            return
        await asyncio.sleep((_PAUSE_MS + len(workflow.nodes)) / 1_000)


async def _history(
    client: Client, workflow_id: str, after: int, *, may_be_purged: bool
) -> AsyncGenerator[pb.WorkflowEvent]:
    while True:
        request = pb.HistoryRequest(id=workflow_id, after_number=after, limit=_HISTORY_PAGE)
        try:
            page = await client._core.read(_HISTORY, request, None)
        except NotFoundError:
            if may_be_purged:
                return
            raise
        for event in page.events:
            after = event.number
            yield event
        if not (page.more and page.events):
            return


def _json(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"), allow_nan=False)
