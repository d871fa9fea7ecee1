"""The HTTP port for health probes: `/healthz` and `/readyz`.

Kubernetes' gRPC probes cannot use TLS, so they cannot reach the health service of a secured node.
This port needs no credentials, and reveals only whether the node is ready."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from http import HTTPStatus
from typing import Final

from coord.replication.peers.transport import split_address, stop_listening
from coord.replication.port import ReplicaStatus, Role

MAX_CONNECTIONS: Final = 64
_MAX_REQUEST_BYTES: Final = 8_192
_REQUEST_TIMEOUT_S: Final = 5.0
_MAX_AGE_MS: Final = 5_000


def why_not_ready(status: ReplicaStatus, age_ms: int | None, election_timeout_ms: int) -> str:
    """Return why a running node is not ready, or "" if it is. A rolling restart stops the next node
    as soon as this one is ready, so a ready node must vote and be up to date."""
    if status.leader_id is None:
        return "no leader"
    if status.role is Role.LEARNER:
        return "not a voter yet"
    if age_ms is None or age_ms > max(_MAX_AGE_MS, 2 * election_timeout_ms):
        return "catching up"
    return ""


class ProbeServer:
    """Answers one request per connection. `problem()` returns why the node is not ready, or ""."""

    def __init__(self, problem: Callable[[], str]) -> None:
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
            for writer in self._open.values():
                writer.transport.abort()
            await asyncio.gather(*self._open)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._server is None:
            writer.transport.abort()
            return
        # Idle connections must not lock out a probe, which would get the node restarted.
        waiting = [one for one in self._open.values() if not one.is_closing()]
        if len(waiting) >= MAX_CONNECTIONS:
            waiting[0].transport.abort()
        task = asyncio.create_task(self._serve(reader, writer))
        self._open[task] = writer
        task.add_done_callback(self._open.pop)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with (
            contextlib.closing(writer),
            contextlib.suppress(OSError, EOFError, asyncio.LimitOverrunError),
        ):
            async with asyncio.timeout(_REQUEST_TIMEOUT_S):
                request = await reader.readuntil(b"\r\n\r\n")
            method, _, rest = request.partition(b" ")
            status, text = self._answer(method, rest.partition(b" ")[0].partition(b"?")[0])
            head = (
                f"HTTP/1.1 {status.value} {status.phrase}\r\nContent-Type: text/plain\r\n"
                f"Content-Length: {len(text) + 1}\r\nAllow: GET, HEAD\r\nConnection: close\r\n\r\n"
            )
            if not writer.is_closing():
                writer.write((head if method == b"HEAD" else f"{head}{text}\n").encode())

    def _answer(self, method: bytes, path: bytes) -> tuple[HTTPStatus, str]:
        if path not in (b"/healthz", b"/readyz"):
            return HTTPStatus.NOT_FOUND, "use /healthz or /readyz"
        if method not in (b"GET", b"HEAD"):
            return HTTPStatus.METHOD_NOT_ALLOWED, "use GET"
        if path == b"/readyz" and (problem := self._problem()):
            return HTTPStatus.SERVICE_UNAVAILABLE, problem
        return HTTPStatus.OK, "ok"
