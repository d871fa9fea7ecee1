"""The output of a run and its children, as server-sent events that a browser can resume."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any, Final

from starlette.requests import Request
from starlette.responses import JSONResponse, Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from agentnode import Handle
from coord.client import (
    CoordError,
    InvalidArgumentError,
    NotFoundError,
    OutputChunk,
    OutputGap,
    OutputReset,
    PermissionDeniedError,
    TreeEvent,
)
from coord.client.tasks.output_position import json_fields
from coord.integrations.shutdown import ShutdownError, disconnect_at_shutdown, until_shutdown

__all__ = ["OutputResponse"]

_DONE: Final = "done"
_FIRST_EVENT_S: Final = 1.0  # an error within this time becomes the response's status
_KEEP_ALIVE_S: Final = 15.0  # proxies close idle connections
_HEADERS: Final = {"cache-control": "no-store, no-transform", "x-accel-buffering": "no"}
# EventSource gives up after an error status, so all other errors only close the stream.
_PERMANENT: Final[dict[type[CoordError], tuple[int, str]]] = {
    NotFoundError: (404, "The run does not exist, or has expired."),
    InvalidArgumentError: (400, "Last-Event-ID is not from this run, or the run is too large."),
    PermissionDeniedError: (403, "The server may not read this run."),
}

_logger = logging.getLogger("coord.integrations.sse")


class OutputResponse(Response):
    """A Starlette or FastAPI response that streams `handle.stream_tree()` as server-sent events. It
    resumes after the request's `Last-Event-ID` header, or else its `after` query parameter.

    It does not check who is asking, so authorize the request before you return it."""

    media_type = "text/event-stream"

    def __init__(self, handle: Handle[Any]) -> None:
        if not isinstance(handle, Handle):
            raise TypeError(f"OutputResponse takes a handle such as f.handle(id), not {handle!r}")
        self._handle = handle
        self.status_code, self.background = 200, None
        self.init_headers(_HEADERS)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope)
        after = request.headers.get("last-event-id") or request.query_params.get("after", "")
        async with aclosing(self._body(after)) as body:
            response = await self._response(request, after, body)
            response.raw_headers += [
                one for one in self.raw_headers if one[0] != b"content-type"
            ]  # what the application has added, too
            response.background = self.background
            with disconnect_at_shutdown(scope):
                await response(scope, receive, send)

    async def _response(self, request: Request, after: str, body: AsyncGenerator[str]) -> Response:
        if after == _DONE:  # a browser reconnects after the last event, until it gets 204
            return Response(status_code=204)
        if request.method == "HEAD":
            return Response(media_type=self.media_type)
        try:
            await anext(body)
        except CoordError as error:
            status, why = next(one for kind, one in _PERMANENT.items() if isinstance(error, kind))
            return JSONResponse({"error": why}, status)
        return StreamingResponse(body, media_type=self.media_type)

    async def _body(self, after: str) -> AsyncGenerator[str]:
        """Yield "" when the status is known to be 200, and then the body."""
        has_started = False
        try:
            source = until_shutdown(_texts(self._handle.stream_tree(after=after)))
            async with aclosing(source):
                async for text in source:
                    if not has_started:
                        has_started = True
                        yield ""
                    yield text
        except ShutdownError:
            pass
        except CoordError as error:
            _logger.warning("the stream of %s failed: %s", self._handle.task_id, error)
            if not has_started and isinstance(error, tuple(_PERMANENT)):
                raise
        if not has_started:
            yield ""


async def _texts(events: AsyncGenerator[TreeEvent]) -> AsyncGenerator[str]:
    """Yield the encoded events, and a comment whenever there has been none for a while."""
    wait_s = _FIRST_EVENT_S
    texts: asyncio.Queue[str | Exception | None] = asyncio.Queue(1)

    async def read() -> None:
        try:
            async with aclosing(events):
                async for event in events:
                    await texts.put(_encoded(event))
        except Exception as error:
            await texts.put(error)
        else:
            await texts.put(None)

    reading = asyncio.create_task(read())
    try:
        while True:
            try:
                async with asyncio.timeout(wait_s):
                    text = await texts.get()
            except TimeoutError:
                text = ":\n\n"
            if isinstance(text, Exception):
                raise text
            if text is None:
                yield f"event: done\nid: {_DONE}\ndata: {{}}\n\n"
                return
            wait_s = _KEEP_ALIVE_S
            yield text
    finally:
        reading.cancel()


def _encoded(one: TreeEvent) -> str:
    fields: dict[str, Any]
    if isinstance(event := one.event, OutputChunk):
        name, fields = "chunk", json_fields(event.value)
    elif isinstance(event, OutputReset):
        name, fields = "reset", {}
    elif isinstance(event, OutputGap):
        name, fields = "gap", {"missing": event.missing}
    else:  # without the error, which is not meant for the application's users
        name, fields = "end", {"state": event.state.name.lower()}
    task = {"task_id": one.task_id, "type": one.type, "parent_task_id": one.parent_task_id}
    data = json.dumps(task | fields, separators=(",", ":"))
    return f"event: {name}\nid: {one.position}\ndata: {data}\n\n"
