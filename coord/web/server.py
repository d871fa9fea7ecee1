"""The HTTP server around the application."""

from __future__ import annotations

import asyncio
import ipaddress
import socket
import ssl
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any, Final

import uvicorn

from coord.web.app import create_app
from coord.web.connections import limited_by
from coord.web.context import Web
from coord.web.settings import WebSettings

_GRACE_S: Final = 3  # for requests in progress when the server stops
_KEEP_ALIVE_S: Final = 75  # longer than proxies keep an idle connection, so that they close it
_MAX_HEADER_BYTES: Final = 32 * 1024
_LOOPBACK: Final = ("127.0.0.1", "::1")


class _Server(uvicorn.Server):
    """uvicorn's server, without its signal handlers."""

    def __init__(self, config: uvicorn.Config) -> None:
        super().__init__(config)
        self.has_started = asyncio.Event()

    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        try:
            await super().startup(sockets)
        finally:
            self.has_started.set()


def is_local(address: str) -> bool:
    """Return whether only this machine could connect to HOST:PORT. Raises OSError."""
    return ipaddress.ip_address(_resolved(address)[4][0]).is_loopback


def _resolved(address: str) -> tuple[Any, ...]:
    host, _, port = address.rpartition(":")
    found = socket.getaddrinfo(host.strip("[]"), int(port), type=socket.SOCK_STREAM)
    return min(found, key=lambda one: one[0] != socket.AF_INET)


def listen(address: str) -> socket.socket:
    """Return a socket that listens at HOST:PORT. Raises OSError."""
    family, kind, protocol, _, place = _resolved(address)
    # asyncio disables Nagle's algorithm only on sockets that name TCP as their protocol.
    listener = socket.socket(family, kind, protocol)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(place)
        listener.listen()
    except OSError:
        listener.close()
        raise
    return listener


@asynccontextmanager
async def serving(
    settings: WebSettings, listener: socket.socket, tls: ssl.SSLContext | None = None
) -> AsyncIterator[Web]:
    """Serve on a listening socket while the block runs, and close it afterwards."""
    app = create_app(settings)
    config = uvicorn.Config(
        app,
        http=limited_by(settings),
        ws="none",
        lifespan="on",
        log_config=None,
        access_log=False,
        server_header=False,
        forwarded_allow_ips=[*_LOOPBACK, *settings.trusted_proxies],
        timeout_keep_alive=_KEEP_ALIVE_S,
        timeout_graceful_shutdown=_GRACE_S,
        h11_max_incomplete_event_size=_MAX_HEADER_BYTES,
    )
    config.load()
    config.ssl = tls
    server = _Server(config)
    running = asyncio.ensure_future(server.serve([listener]))
    try:
        await server.has_started.wait()
        if server.started:
            yield app.state.web
    finally:
        app.state.web.streams.close()
        server.should_exit = True
        await running
        listener.close()
