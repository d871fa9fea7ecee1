"""The accepting side of connections with TLS.

Each connection begins as plain TCP, and TLS takes over its socket. So the present certificates hold
for every new connection, the number of unfinished handshakes is bounded, and a handshake that fails
is reported with its reason."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable
from typing import Final, cast

from coord.replication.peers.tls import PeerCertificates, certificate_of, why_tls_failed

MAX_HANDSHAKES: Final = 64  # at the same time; a newer one ends the oldest


class TlsAcceptor:
    """The accepting side of connections with TLS: a factory of protocols for a server.

    `made()` returns the protocol that gets a connection once it is secured. `failed(remote, why)`
    is told of each handshake that fails."""

    def __init__(
        self,
        certificates: PeerCertificates,
        timeout_s: float,
        made: Callable[[], asyncio.Protocol],
        failed: Callable[[str, str], None],
    ) -> None:
        self._certificates = certificates
        self._timeout_s = timeout_s
        self._made = made
        self._failed = failed
        self._handshakes: dict[asyncio.Task[None], socket.socket] = {}  # oldest first
        self._waiting: set[socket.socket] = set()  # their handshakes have not begun
        self._stopped = False

    def __call__(self) -> asyncio.Protocol:
        return _Accepted(self._begin)

    def stop(self) -> None:
        """End all handshakes."""
        self._stopped = True
        for handshake in list(self._handshakes):
            self._give_up(handshake)

    def _begin(self, accepted: socket.socket, remote: str) -> None:
        if self._stopped:
            accepted.close()
            return
        if len(self._handshakes) >= MAX_HANDSHAKES:
            self._give_up(next(iter(self._handshakes)))
        self._waiting.add(accepted)
        task = asyncio.get_running_loop().create_task(self._secure(accepted, remote))
        self._handshakes[task] = accepted
        task.add_done_callback(lambda done: self._end(done, accepted))

    def _give_up(self, handshake: asyncio.Task[None]) -> None:
        del self._handshakes[handshake]
        handshake.cancel()

    def _end(self, handshake: asyncio.Task[None], accepted: socket.socket) -> None:
        self._handshakes.pop(handshake, None)
        if accepted in self._waiting:  # it was given up before it began
            self._waiting.remove(accepted)
            accepted.close()

    async def _secure(self, accepted: socket.socket, remote: str) -> None:
        self._waiting.remove(accepted)
        early = _Early()
        try:
            secured, _ = await asyncio.get_running_loop().connect_accepted_socket(
                lambda: early,
                accepted,
                ssl=self._certificates.accepting,
                ssl_handshake_timeout=self._timeout_s,
                ssl_shutdown_timeout=self._timeout_s,
            )
        except OSError as error:
            self._failed(remote, why_tls_failed(error))
            return
        if certificate_of(secured) is None:
            secured.abort()
            self._failed(remote, "the peer closed the connection during the handshake")
            return
        early.hand_over(secured, self._made())


class _Accepted(asyncio.Protocol):
    """A connection that has just been accepted. Its socket goes on without the transport of the
    server: uvloop reads from that one as soon as `connection_made` returns, and what it reads would
    be missing in the handshake."""

    def __init__(self, begin: Callable[[socket.socket, str], None]) -> None:
        self._begin = begin

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        accepted = cast("asyncio.Transport", transport)
        remote = str(accepted.get_extra_info("peername"))
        try:
            number = os.dup(accepted.get_extra_info("socket").fileno())
        except OSError:  # there are no more file descriptors
            return
        finally:
            accepted.abort()
        own = socket.socket(fileno=number)
        own.setblocking(False)
        self._begin(own, remote)


class _Early(asyncio.Protocol):
    """A keeper of what arrives between the end of the handshake and the moment in which the task
    that waited for it goes on."""

    def __init__(self) -> None:
        self._data: list[bytes] = []
        self._lost: list[Exception | None] = []

    def data_received(self, data: bytes) -> None:
        self._data.append(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self._lost.append(exc)

    def hand_over(self, transport: asyncio.Transport, protocol: asyncio.Protocol) -> None:
        """Let `protocol` have the connection from now on."""
        transport.set_protocol(protocol)
        protocol.connection_made(transport)
        for data in self._data:
            protocol.data_received(data)
        for error in self._lost:
            protocol.connection_lost(error)
