"""Streaming responses, and server-sent events in particular.

A stream takes the next item from its source only after the previous one was sent, so a slow reader
costs no memory here. It ends when its reader disconnects, or when the process stops."""

from __future__ import annotations

import asyncio
import re
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import aclosing, asynccontextmanager
from typing import Any, Final, Generic, NamedTuple, TypeVar

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from coord.client.transport.errors import CoordError, UnavailableError
from coord.web.errors import busy, error_json

KEEP_ALIVE_S: Final = 15.0
_MIN_RESERVE: Final = 4
_LINE_BREAK: Final = re.compile(r"\r\n|\r|\n")

Item = TypeVar("Item")


class Event(NamedTuple):
    """A server-sent event. A reader that reconnects sends the last `id` as Last-Event-ID."""

    data: str
    name: str = ""
    id: str = ""


class Reader(NamedTuple):
    """The credentials with which a stream is opened."""

    token: str = ""
    namespace: str = ""


_ANONYMOUS: Final = Reader()


class Streams:
    """The open streams of a process: up to `limit`, for up to `max_readers` different readers.

    Beyond either bound there is a reserve, for users who hold fewer streams than it has left. Only
    then is `user_of` asked for the reader's user, so an ordinary stream costs no extra call."""

    def __init__(
        self, limit: int, max_readers: int, user_of: Callable[[str, str], Awaitable[str]]
    ) -> None:
        self._limit = limit
        self._max_readers = max_readers
        self._user_of = user_of
        self._open: set[asyncio.Future[None]] = set()
        self._by_reader: Counter[Reader] = Counter()  # outside the reserve
        self._reserved: Counter[str] = Counter()  # by user
        self._is_closed = False

    def __len__(self) -> int:
        return len(self._open)

    @asynccontextmanager
    async def place(self, reader: Reader) -> AsyncIterator[asyncio.Future[None]]:
        """Count a stream while the block runs. The future is set when it has to end."""
        user = await self._admit(reader)
        if self._is_closed:
            raise shutting_down()
        counts: Counter[Any] = self._reserved if user else self._by_reader
        stop: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._open.add(stop)
        counts[owner := user or reader] += 1
        try:
            yield stop
        finally:
            self._open.discard(stop)
            counts[owner] -= 1
            if not counts[owner]:
                del counts[owner]

    async def _admit(self, reader: Reader) -> str:
        """Return the user whose share of the reserve a new stream takes, or "" if it needs none."""
        readers = self._by_reader
        if readers.total() >= self._limit:
            problem = f"this process already serves its maximum of {self._limit} streams"
        elif reader not in readers and len(readers) >= self._max_readers:
            problem = "too many different credentials are in use"
        else:
            return ""
        user = await self._user_of(*reader) if reader.token else ""
        free = max(self._limit // 4, _MIN_RESERVE) - self._reserved.total()
        if not user or readers[reader] + self._reserved[user] >= min(free, self._limit):
            raise busy(problem)
        return user

    def close(self) -> None:
        """End all streams, and refuse new ones."""
        self._is_closed = True
        for stop in self._open:
            if not stop.done():
                stop.set_result(None)


class Stream(Response, Generic[Item]):
    """A response made of the items of `source`. The headers are sent at its first yield, and it may
    yield None for that purpose. An earlier CoordError becomes an HTTP error."""

    keep_alive = b""
    """What is sent when there is nothing else, so that proxies keep the connection open."""

    def __init__(
        self, streams: Streams, source: AsyncGenerator[Item | None], reader: Reader = _ANONYMOUS
    ) -> None:
        self._reader = reader
        self._streams = streams
        self._source = source
        self._is_started = False
        self._sending = asyncio.Lock()
        self.status_code = 200
        self.background = None
        self.init_headers({"Cache-Control": "no-store", "X-Accel-Buffering": "no"})

    def encode(self, item: Item) -> bytes:
        """Return the bytes for an item."""
        raise NotImplementedError

    def encode_error(self, error: CoordError) -> bytes:
        """Return the last bytes of a stream that has failed."""
        raise NotImplementedError

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async with self._streams.place(self._reader) as stop:
            jobs = (self._pump(send), self._keep_alive(send), disconnected(receive))
            pump, *others = map(asyncio.ensure_future, jobs)
            try:
                await asyncio.wait((pump, *others, stop), return_when=asyncio.FIRST_COMPLETED)
            finally:
                for task in (pump, *others):
                    task.cancel()
                await asyncio.gather(pump, *others, return_exceptions=True)
            if not pump.cancelled():
                pump.result()
            elif stop.done() and not self._is_started:
                raise shutting_down()
            await self._send(send, b"", more=False)

    async def _pump(self, send: Send) -> None:
        try:
            async with aclosing(self._source):
                async for item in self._source:
                    await self._send(send, b"" if item is None else self.encode(item))
        except CoordError as error:
            if not self._is_started:
                raise
            await self._send(send, self.encode_error(error))

    async def _keep_alive(self, send: Send) -> None:
        while True:
            await asyncio.sleep(KEEP_ALIVE_S)
            await self._send(send, self.keep_alive)

    async def _send(self, send: Send, body: bytes, *, more: bool = True) -> None:
        async with self._sending:
            if not self._is_started:
                self._is_started = True
                await send(
                    {"type": "http.response.start", "status": 200, "headers": self.raw_headers}
                )
            if body or not more:
                await send({"type": "http.response.body", "body": body, "more_body": more})


class EventStream(Stream[Event]):
    """Server-sent events. A CoordError after the first one becomes an event named `error`."""

    media_type = "text/event-stream"
    keep_alive = b": keep-alive\n\n"

    def encode(self, item: Event) -> bytes:
        fields = [("event", item.name), ("id", item.id)]
        lines = [f"{name}: {_LINE_BREAK.sub(' ', value)}" for name, value in fields if value]
        lines += [f"data: {line}" for line in _LINE_BREAK.split(item.data)]
        return ("\n".join(lines) + "\n\n").encode(errors="replace")

    def encode_error(self, error: CoordError) -> bytes:
        return self.encode(Event(error_json(error), "error"))


async def disconnected(receive: Receive) -> None:
    """Return when the client of a request has closed its connection."""
    while (await receive())["type"] != "http.disconnect":
        pass


def shutting_down() -> CoordError:
    """Return the error for a request that comes while the process stops."""
    return UnavailableError("coord web is shutting down", "SHUTTING_DOWN", None, True)
