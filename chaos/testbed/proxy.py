"""TCP links with faults, between nodes and between clients and nodes.

Theory of operation. A `Door` listens on a loopback port and forwards to one target. Each connection
through it runs over a pair of directed `Link`s, forth and back, which are named after their two
ends. The state of a link decides what happens to the bytes in its direction. They may pass, be
delayed, pass at a limited rate, or be held back. The last case is a black hole: nothing arrives,
nobody is notified, and TCP keeps the bytes for later. A refused link closes its connections and
accepts no new ones. A half-open connection is reset at the caller's end only, and what the target
sends is discarded. Bytes of one connection never overtake each other.

Bytes are held back and not dropped, because a TCP connection over a cut network looks the same to
its ends: after the heal, retransmission delivers the bytes that were under way.

This needs no privileges. Everything belongs to one event loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import socket
from collections import deque
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Any

HOST = "127.0.0.1"
CONNECT_TIMEOUT_S = 2.0
CHUNK_BYTES = 64 * 1024
RETRANSMISSION_MS = 200.0  # the minimum time before Linux retransmits
HALF_OPEN = "half-open connections (--network proxy)"  # a capability of networks
MAX_HELD_BYTES = 4 * 1024 * 1024  # in one direction of one connection; at this size, reading stops


class Mode(StrEnum):
    PASS = "pass"
    DROP = "drop"  # a black hole: connections stay open, but nothing arrives
    REFUSE = "refuse"  # connections are reset, including new ones


@dataclass(frozen=True, slots=True)
class Condition:
    """The delay, loss and bandwidth of a link.

    `bandwidth` is in bytes per second per connection; 0 means unlimited. `loss_permille` is the
    proportion of chunks delayed by a retransmission, which is how packet loss appears on a TCP
    connection.
    """

    mode: Mode = Mode.PASS
    delay_ms: float = 0.0
    jitter_ms: float = 0.0
    bandwidth: int = 0
    loss_permille: int = 0


CLEAR = Condition()
CUT = Condition(mode=Mode.DROP)


@dataclass(eq=False)
class Link:
    """A directed link between two endpoints. Use `Links` to change its condition."""

    source: str
    target: str
    condition: Condition = CLEAR
    passed_bytes: int = 0
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    streams: set[_Stream] = field(default_factory=set)

    def set(self, condition: Condition) -> None:
        self.condition = condition
        waiting, self.changed = self.changed, asyncio.Event()
        waiting.set()
        if condition.mode is Mode.REFUSE:
            self.reset()

    def reset(self) -> None:
        """Reset every connection on this link, like a TCP RST."""
        for stream in tuple(self.streams):
            stream.abort()

    def half_open(self) -> None:
        """Reset every connection on this link for its caller, but keep the other end open."""
        for stream in tuple(self.streams):
            stream.abort(_HalfOpenError)


class _HalfOpenError(ConnectionResetError):
    """A reset that the target must not notice."""


class Links:
    """The directed links, keyed by the names of their ends. Each is created on first use."""

    def __init__(self, seed: int = 0, make: Callable[[str, str], Link] = Link) -> None:
        self.rng = random.Random(seed)
        self._make = make
        self._links: dict[tuple[str, str], Link] = {}

    def between(self, source: str, target: str) -> Link:
        link = self._links.get((source, target))
        if link is None:
            link = self._links[source, target] = self._make(source, target)
        return link

    def all(self) -> list[Link]:
        return list(self._links.values())

    def clear(self) -> None:
        """Heal every link."""
        for link in self._links.values():
            if link.condition != CLEAR:
                link.set(CLEAR)

    def update(self, source: str, target: str, **changes: object) -> None:
        link = self.between(source, target)
        link.set(replace(link.condition, **changes))  # type: ignore[arg-type]


Namer = Callable[[int, int], str]


class Door:
    """A proxy port that forwards to `target_port` on `target`. `name_source` identifies the caller
    from its source and destination ports."""

    def __init__(self, links: Links, target: str, target_port: int, name_source: Namer) -> None:
        self.port = 0
        self._links, self.target, self._target_port = links, target, target_port
        self._name_source = name_source
        self._server: asyncio.Server | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._closed = False
        self._reservation: socket.socket | None = None  # holds the port while it is blocked

    async def open(self, port: int = 0) -> int:
        """Listen on a port, or on any free one if it is 0. Return the port."""
        self._server = await asyncio.start_server(self._accept, HOST, port, backlog=256)
        self.port = listening = int(self._server.sockets[0].getsockname()[1])
        return listening

    async def block(self) -> None:
        """Reset all connections and refuse new ones, like a firewall that rejects packets.

        Unlike a cut link, this makes the TCP handshake itself fail."""
        await self.close()
        self._reservation = socket.socket()
        self._reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._reservation.bind((HOST, self.port))

    async def unblock(self) -> None:
        """Listen again, also after a `block` that was cancelled halfway."""
        if self._closed:
            await self.close()
            self._closed = False
            await self.open(self.port)

    async def close(self) -> None:
        self._closed = True
        if self._reservation is not None:
            self._reservation.close()
        if self._server is not None:
            await stop_listening(self._server)
        for task in tuple(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        if self._server is not None:
            await self._server.wait_closed()
            self._server = None

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._closed:
            writer.transport.abort()  # accepted just before `close`, which could not cancel it yet
            return
        task = asyncio.current_task()
        assert task is not None
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        try:
            await self._serve(reader, writer)
        except OSError, TimeoutError, asyncio.CancelledError:
            # connections end in many ways here, and all of them are intended
            writer.transport.abort()
        else:
            writer.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        source = self._name_source(writer.get_extra_info("peername")[1], self.port)
        forth = self._links.between(source, self.target)
        back = self._links.between(self.target, source)
        await _until_may_open(forth, back)
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            there, onward = await asyncio.open_connection(HOST, self._target_port)
        rng = self._links.rng
        streams = (_Stream(forth, reader, onward, rng), _Stream(back, there, writer, rng))
        try:
            try:
                await _first_end(*(stream.run() for stream in streams))
            except _HalfOpenError:
                writer.transport.abort()
                while await there.read(CHUNK_BYTES):  # until the target gives up
                    pass
        except BaseException:
            onward.transport.abort()
            raise
        onward.close()  # sends the data that is written but not yet taken


async def stop_listening(server: asyncio.Server) -> None:
    """Close a server without leaking a connection that it has just accepted.

    asyncio creates the transport one turn after it accepts a socket, and never closes the socket if
    the server was closed in between. So stop accepting first, and close one turn later.
    """
    try:
        for listening in server.sockets:
            asyncio.get_running_loop().remove_reader(listening.fileno())
        await asyncio.sleep(0)
    finally:
        server.close()


async def _until_may_open(forth: Link, back: Link) -> None:
    """Wait until both directions are open, because a handshake needs both.

    The proxy has already accepted the connection, so the dialling side sees it as open but gets no
    answer. Its own handshake has to time out.
    """
    while True:
        conditions = (forth.condition.mode, back.condition.mode)
        if Mode.REFUSE in conditions:
            raise ConnectionResetError
        if Mode.DROP not in conditions:
            return
        waiting = forth if forth.condition.mode is Mode.DROP else back
        await waiting.changed.wait()


class _Stream:
    """One direction of one connection. It reads chunks, holds each one as long as the link's
    condition says, and writes them in order."""

    def __init__(
        self,
        link: Link,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        rng: random.Random,
    ) -> None:
        self._link, self._reader, self._writer, self._rng = link, reader, writer, rng
        self._held: deque[tuple[float, bytes]] = deque()
        self._held_bytes = 0
        self._arrived, self._room = asyncio.Event(), asyncio.Event()
        self._reset = asyncio.Event()
        self._error = ConnectionResetError

    def abort(self, error: type[ConnectionResetError] = ConnectionResetError) -> None:
        self._error = error
        self._reset.set()

    async def run(self) -> None:
        self._link.streams.add(self)
        try:
            await _first_end(self._read(), self._write(), self._until_reset())
        finally:
            self._link.streams.discard(self)

    async def _until_reset(self) -> None:
        await self._reset.wait()
        raise self._error

    async def _read(self) -> None:
        clock = asyncio.get_running_loop().time
        while data := await self._reader.read(CHUNK_BYTES):
            self._held.append((clock() + self._delay_ms() / 1_000, data))
            self._held_bytes += len(data)
            self._arrived.set()
            while self._held_bytes > MAX_HELD_BYTES:
                self._room.clear()
                await self._room.wait()
        self._held.append((0.0, b""))
        self._arrived.set()
        await asyncio.Event().wait()  # the writing half ends the stream, after the held data

    def _delay_ms(self) -> float:
        condition, rng = self._link.condition, self._rng
        delay_ms = condition.delay_ms + rng.uniform(0, condition.jitter_ms)
        while condition.loss_permille and rng.randrange(1_000) < condition.loss_permille:
            delay_ms += RETRANSMISSION_MS
        return delay_ms

    async def _write(self) -> None:
        clock = asyncio.get_running_loop().time
        while True:
            while not self._held:
                self._arrived.clear()
                await self._arrived.wait()
            due, data = self._held.popleft()
            if due > clock():
                await asyncio.sleep(due - clock())
            while self._link.condition.mode is Mode.DROP:
                await self._link.changed.wait()
            if not data:
                return
            if self._link.condition.bandwidth:
                await self._squeeze(len(data) / self._link.condition.bandwidth)
            if self._writer.is_closing():
                raise ConnectionResetError
            self._writer.write(data)
            await self._writer.drain()
            self._link.passed_bytes += len(data)
            self._held_bytes -= len(data)
            self._room.set()

    async def _squeeze(self, seconds: float) -> None:
        """Wait for this time, or until the link's condition changes."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._link.changed.wait()


async def _first_end(*parts: Coroutine[Any, Any, None]) -> None:
    """Run all parts until one ends, then cancel the others."""
    tasks = [asyncio.ensure_future(part) for part in parts]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            task.result()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
