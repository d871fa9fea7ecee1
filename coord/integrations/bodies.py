"""Reading the bodies of requests whose senders are not known yet, in bounded time and memory."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

from starlette.datastructures import Headers
from starlette.responses import JSONResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from coord.common.json_counts import has_more_than

_READ_S: Final = 30
_BUFFERED_BYTES: Final = 64 << 20


class RejectedError(Exception):
    """Its status and message become the response."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


@dataclass(eq=False, slots=True)
class _Partial:
    data: bytearray = field(default_factory=bytearray)
    is_dropped: bool = False


class BodyReader:
    """Reads the bodies of one endpoint. If the incomplete ones take too much memory together, the
    largest is dropped, so that stalled uploads cannot lock out ordinary requests."""

    def __init__(self, max_bytes: int) -> None:
        if max_bytes < 1:
            raise ValueError(f"max_body_bytes must be positive, not {max_bytes}")
        self._max_bytes = max_bytes
        self._free = max(_BUFFERED_BYTES, 2 * max_bytes)
        self._partials: set[_Partial] = set()

    def check_length(self, headers: Headers) -> None:
        """Raise RejectedError if a request announces too large a body."""
        length = headers.get("content-length", "")
        self._check_size(float(length) if length.isdecimal() else 0)

    async def read(self, receive: Receive) -> bytes:
        """Return a request's body. Raises RejectedError."""
        try:
            with self._partial() as body:
                async with asyncio.timeout(_READ_S):
                    while self._add(body, await receive()):
                        pass
                return bytes(body.data)
        except TimeoutError:
            raise RejectedError(408, f"the body did not arrive within {_READ_S} s") from None

    @contextmanager
    def _partial(self) -> Iterator[_Partial]:
        self._partials.add(body := _Partial())
        try:
            yield body
        finally:
            self._drop(body)

    def _add(self, body: _Partial, message: Message) -> bool:
        """Append a part of the body, and return whether more follows."""
        if message["type"] != "http.request":
            raise RejectedError(400, "the connection closed before the body ended")
        chunk = message.get("body", b"")
        self._check_size(len(body.data) + len(chunk))
        while len(chunk) > self._free and not body.is_dropped:
            self._drop(max(self._partials, key=lambda one: len(one.data)))
        if body.is_dropped:
            raise RejectedError(503, "too many large requests are in progress: send it again")
        body.data += chunk
        self._free -= len(chunk)
        return bool(message.get("more_body"))

    def _drop(self, body: _Partial) -> None:
        self._partials.discard(body)
        self._free += len(body.data)
        body.data, body.is_dropped = bytearray(), True

    def _check_size(self, size: float) -> None:
        if size > self._max_bytes:
            raise RejectedError(413, f"the body exceeds max_body_bytes ({self._max_bytes})")


class RequestLimits:
    """ASGI middleware for a JSON API. It refuses a body of more than `max_body_bytes`, or with more
    than `max_values` JSON values, before the application parses it. A body has 30 s to arrive."""

    def __init__(
        self, app: ASGIApp, *, max_body_bytes: int = 5 << 20, max_values: int = 20_000
    ) -> None:
        self._app, self._bodies, self._max_values = app, BodyReader(max_body_bytes), max_values

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        try:
            self._bodies.check_length(Headers(scope=scope))
            unread = [self._checked(await self._bodies.read(receive))]
        except RejectedError as error:
            await JSONResponse({"error": str(error)}, error.status)(scope, receive, send)
            return

        async def replay() -> Message:
            return {"type": "http.request", "body": unread.pop()} if unread else await receive()

        await self._app(scope, replay, send)

    def _checked(self, body: bytes) -> bytes:
        if b"\0" in body[:4]:  # Python's parser also takes UTF-16 and UTF-32, which hide values
            raise RejectedError(400, "the body must be JSON in UTF-8")
        if has_more_than(self._max_values, b"[{,", body):
            raise RejectedError(413, f"the body has more than {self._max_values} JSON values")
        return body
