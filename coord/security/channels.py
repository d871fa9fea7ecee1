"""The only module that creates gRPC channels and opens the port of a server.

It alone decides how a connection is secured: not at all, or with TLS. It also decides
whether a connection uses a proxy, and how soon a host name is resolved again."""

from __future__ import annotations

import asyncio
import contextvars
import datetime as dt
import gc
import socket
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import field
from functools import partial
from typing import Any, Final, Protocol

import grpc
import grpc.aio

from coord.common.records import dataclass
from coord.embedded.sockets import endpoint_of, short_path, socket_of
from coord.security.identity import NODE_NAME
from coord.security.proxies import host_of, is_loopback, proxy_for

Options = Sequence[tuple[str, int | str]]

_NO_PROXY: Final = ("grpc.enable_http_proxy", 0)
DIRECT: Final[Options] = (_NO_PROXY, ("grpc.address_http_proxy_enabled_addresses", ""))
"""The options of a channel that never uses a proxy, as between nodes."""


def fixed_window(size: int) -> tuple[tuple[str, int], ...]:
    """Return the options for a constant flow-control window. To size the window, gRPC otherwise
    follows incoming messages with a ping, which triples the packets of a connection that is used
    only occasionally."""
    return (
        ("grpc.http2.bdp_probe", 0),
        ("grpc.http2.lookahead_bytes", size),
        ("grpc.http2.max_frame_size", size),
    )


FIXED_WINDOW: Final = fixed_window(4 * 1024 * 1024)

KEEPALIVE: Final = (
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 3_000),
    # gRPC's HTTP/2 transport waits this long for a ping's reply, by default a minute, whatever the
    # option above says.
    ("grpc.http2.ping_timeout_ms", 3_000),
    # By default, gRPC holds pings back once it has sent two without any data in between.
    ("grpc.http2.max_pings_without_data", 0),
)
"""The options with which a long-lived channel closes a silent connection within 13 s. A node
accepts a ping every 5 s, also between calls."""

# gRPC resolves a name again after a connection fails, but by default only every 30 s.
_RESOLVE_AGAIN: Final = ("grpc.dns_min_time_between_resolutions_ms", 1_000)
_MAX_WAKEUPS: Final = 1_024  # in one turn of the event loop


@dataclass(frozen=True, slots=True)
class Pem:
    """A certificate with its private key, and the certificates of the trusted authorities. All are
    PEM. A client may do without a certificate of its own."""

    roots: bytes
    certificate: bytes = b""
    key: bytes = field(default=b"", repr=False)


@dataclass(frozen=True, slots=True)
class Security:
    """How a client secures its connections. `server_name` is the DNS name that the certificate of
    the other side must have; if it is empty, that is the name in the address."""

    pem: Pem
    server_name: str = NODE_NAME


INSECURE: Final = None
"""The security of connections that have none."""


class PortCertificates(Protocol):
    """The certificates of a port. They are asked for at each handshake, so they can be replaced:
    `pem` returns another object once they have changed."""

    clients_need_certificates: bool

    @property
    def expires_at(self) -> dt.datetime:
        """When the certificate of the node expires."""
        ...

    def pem(self) -> Pem: ...


_in_process: dict[str, Callable[[], grpc.aio.Channel]] = {}


@contextmanager
def served_in_process(address: str, connect: Callable[[], grpc.aio.Channel]) -> Iterator[None]:
    """Let `connect` make the channels of this process to `address` while the block runs. No port is
    open there."""
    _in_process[address] = connect
    try:
        yield
    finally:
        del _in_process[address]


def aio_channel(
    address: str, options: Options = (), security: Security | None = INSECURE
) -> grpc.aio.Channel:
    """Return a channel to `address` (host:port or a Unix socket) for the running event loop."""
    if address in _in_process:
        return _in_process[address]()
    if (path := socket_of(address)) is not None:
        address, options = endpoint_of(short_path(path)), (*options, *DIRECT)
    if security is None:
        channel = grpc.aio.insecure_channel(address, options=_options(address, options, security))
    else:
        channel = grpc.aio.secure_channel(
            address, _client_credentials(security), options=_options(address, options, security)
        )
    _drain_wakeups()
    return channel


def _drain_wakeups() -> None:
    """Make the running event loop consume all of gRPC's pending wakeups in each turn.

    gRPC's poller thread writes one byte to a socket for each completed operation, but the loop
    reads only one byte per turn. The socket holds a few hundred. Once it is full, the whole process
    completes one operation per turn, so calls time out, and their retries lengthen the turns.

    gRPC has no public access to its poller. If a version is built differently, this does nothing.
    """
    with suppress(AttributeError, RuntimeError):
        loop = asyncio.get_running_loop()
        for thread in threading.enumerate():
            poller: Any = getattr(getattr(thread, "_target", None), "__self__", None)
            if type(poller).__name__ != "PollerCompletionQueue":
                continue
            for loops in gc.get_referents(poller):
                if isinstance(loops, dict) and loop in loops:
                    wakeups = loops[loop].read_socket
                    if wakeups.fileno() < 0:
                        continue  # gRPC shut this poller down, and its thread has yet to exit
                    reader = partial(_handle_all, wakeups, partial(poller._handle_events, loop))
                    contextvars.Context().run(loop.add_reader, wakeups, reader)


def _handle_all(wakeups: socket.socket, handle_one: Callable[[], None]) -> None:
    try:
        for _ in wakeups.recv(_MAX_WAKEUPS, socket.MSG_PEEK):
            with suppress(RuntimeError):  # the operation's own event loop has closed
                handle_one()
    except OSError:
        pass  # the loop of another thread took the rest, or gRPC has shut down


def blocking_channel(
    address: str, options: Options = (), security: Security | None = INSECURE
) -> grpc.Channel:
    """Return a channel to `address` (host:port) whose calls block."""
    if security is None:
        return grpc.insecure_channel(address, options=_options(address, options, security))
    return grpc.secure_channel(
        address, _client_credentials(security), options=_options(address, options, security)
    )


def add_port(
    server: grpc.aio.Server, address: str, certificates: PortCertificates | None = INSECURE
) -> int:
    """Let `server` listen on `address`. Return the port. Raises RuntimeError if this fails."""
    _drain_wakeups()
    if certificates is None:
        return server.add_insecure_port(address)

    used = certificates.pem()

    def at_handshake() -> grpc.ServerCertificateConfiguration | None:
        """Return the certificates if they are others than before. gRPC calls this on a thread of
        its own."""
        nonlocal used
        pem = certificates.pem()
        if pem is used:
            return None
        used = pem
        return _configuration(pem)

    return server.add_secure_port(
        address,
        grpc.dynamic_ssl_server_credentials(
            _configuration(used),
            at_handshake,  # type: ignore[arg-type]  # None means that nothing has changed
            certificates.clients_need_certificates,
        ),
    )


def _configuration(pem: Pem) -> grpc.ServerCertificateConfiguration:
    return grpc.ssl_server_certificate_configuration([(pem.key, pem.certificate)], pem.roots)


def _client_credentials(security: Security) -> grpc.ChannelCredentials:
    pem = security.pem
    return grpc.ssl_channel_credentials(pem.roots or None, pem.key or None, pem.certificate or None)


def _options(address: str, given: Options, security: Security | None) -> Options:
    options = [*given, _RESOLVE_AGAIN]
    if is_loopback(host_of(address)):
        options += DIRECT
    elif proxy_for(address) is None:
        options.append(_NO_PROXY)
    if security is not None and security.server_name:
        options.append(("grpc.ssl_target_name_override", security.server_name))
    return list(dict(options).items())
