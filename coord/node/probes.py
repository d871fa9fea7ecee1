"""A node's HTTP port: `/healthz`, `/readyz` and `/metrics`.

Kubernetes' gRPC probes cannot use TLS, so they cannot reach the health service of a secured node.
This port needs no credentials, and changes nothing."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import Final

import structlog

from coord.common.ratelimit import LogLimiter
from coord.replication.peers.handshake import split_address
from coord.replication.peers.transport import stop_listening
from coord.replication.port import PORT_ALARM, DiskFault, ReplicaStatus, Role

MAX_CONNECTIONS: Final = 64
_MAX_REQUEST_BYTES: Final = 8_192
_REQUEST_TIMEOUT_S: Final = 5.0
_RESPONSE_TIMEOUT_S: Final = 30.0
_MAX_AGE_MS: Final = 5_000
_TEXT: Final = "text/plain"
_METRICS: Final = "text/plain; version=0.0.4; charset=utf-8"

_Response = tuple[HTTPStatus, str, bytes]  # with the content type


def why_not_ready(status: ReplicaStatus, age_ms: int | None, election_timeout_ms: int) -> str:
    """Return why a running node is not ready, or "" if it is. A rolling restart stops the next node
    as soon as this one is ready, so a ready node must vote, be up to date, and be able to hold an
    election with the others."""
    for fault in DiskFault:
        if fault in status.alarms and fault is not DiskFault.SLOW:
            return f"disk {fault.name.lower()}"
    # A follower stays ready: its address may lead through a load balancer that waits for that.
    if PORT_ALARM in status.alarms and status.role is Role.LEADER:
        return "client port unreachable"
    if status.leader_id is None:
        return "no leader"
    if status.role is Role.LEARNER:
        return "not a voter yet"
    if age_ms is None or age_ms > max(_MAX_AGE_MS, 2 * election_timeout_ms):
        return "catching up"
    if status.awaited:
        return "waiting for " + " and ".join(_missing_link(status, one) for one in status.awaited)
    return ""


def _missing_link(status: ReplicaStatus, peer_id: str) -> str:
    if peer_id in status.connected:
        return f"a connection from {peer_id}"
    if peer_id in status.one_way:
        return f"a connection to {peer_id}"
    return f"connections to and from {peer_id}"


class ProbeServer:
    """Answers one request per connection. `problem()` returns why the node is not ready, or "".
    `scrape` returns the metrics, and is None while the node starts or stops."""

    def __init__(self, problem: Callable[[], str]) -> None:
        self.scrape: Callable[[], Awaitable[bytes]] | None = None
        self._limiter = LogLimiter(time.monotonic)
        self._problem = problem
        self._server: asyncio.Server | None = None
        self._open: dict[asyncio.Task[None], asyncio.StreamWriter] = {}  # the oldest first

    async def start(self, address: str) -> None:
        """Listen. Raises OSError."""
        host, port = split_address(address)
        try:
            self._server = await asyncio.start_server(
                self._accept, host, port, limit=_MAX_REQUEST_BYTES
            )
        except OSError as error:
            number = error.errno or 0  # negative if the host name is unknown
            why = os.strerror(number).lower() if number > 0 else str(error)
            raise OSError(f"cannot listen for HTTP on {address}: {why}") from error

    async def stop(self) -> None:
        """Close the port and all connections. Idempotent."""
        server, self._server = self._server, None
        if server is not None:
            await stop_listening(server)
            for task, writer in self._open.items():
                _drop(task, writer)
            await asyncio.gather(*self._open, return_exceptions=True)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._server is None:
            writer.transport.abort()
            return
        # Idle connections must not lock out a probe, which would get the node restarted.
        waiting = [one for one in self._open.items() if not one[1].is_closing()]
        if len(waiting) >= MAX_CONNECTIONS:
            _drop(*waiting[0])
        task = asyncio.create_task(self._serve(reader, writer))
        self._open[task] = writer
        task.add_done_callback(self._open.pop)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with asyncio.timeout(_REQUEST_TIMEOUT_S):
                request = await reader.readuntil(b"\r\n\r\n")
            method, _, rest = request.partition(b" ")
            path = rest.partition(b" ")[0].partition(b"?")[0]
            async with asyncio.timeout(_RESPONSE_TIMEOUT_S):
                status, kind, body = await self._answer(method, path)
                head = (
                    f"HTTP/1.1 {status.value} {status.phrase}\r\nContent-Type: {kind}\r\n"
                    f"Content-Length: {len(body)}\r\nAllow: GET, HEAD\r\nConnection: close\r\n\r\n"
                )
                if not writer.is_closing():
                    # A client that does not read must time out, which frees its response.
                    writer.transport.set_write_buffer_limits(0)
                    writer.write(head.encode() + (b"" if method == b"HEAD" else body))
                    await writer.drain()
            writer.close()
        except OSError, EOFError, asyncio.LimitOverrunError:
            writer.transport.abort()

    async def _answer(self, method: bytes, path: bytes) -> _Response:
        if path not in (b"/healthz", b"/readyz", b"/metrics"):
            return _text(HTTPStatus.NOT_FOUND, "use /healthz, /readyz or /metrics")
        if method not in (b"GET", b"HEAD"):
            return _text(HTTPStatus.METHOD_NOT_ALLOWED, "use GET")
        if path == b"/metrics":
            return await self._metrics()
        if path == b"/readyz" and (problem := self._problem()):
            return _text(HTTPStatus.SERVICE_UNAVAILABLE, problem)
        return _text(HTTPStatus.OK, "ok")

    async def _metrics(self) -> _Response:
        if self.scrape is None:
            return _text(HTTPStatus.SERVICE_UNAVAILABLE, self._problem())
        try:
            return HTTPStatus.OK, _METRICS, await self.scrape()
        except Exception:
            self._limiter.log(structlog.get_logger("coord.node").exception, "metrics.failed")
            return _text(HTTPStatus.INTERNAL_SERVER_ERROR, "cannot collect metrics; see the log")


def _text(status: HTTPStatus, text: str) -> _Response:
    return status, _TEXT, f"{text}\n".encode()


def _drop(task: asyncio.Task[None], writer: asyncio.StreamWriter) -> None:
    writer.transport.abort()
    task.cancel()
