"""The process of `coord web`."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
from collections.abc import Callable, Sequence
from contextlib import redirect_stderr, suppress
from dataclasses import replace
from typing import Final

import structlog

from coord.client.transport.errors import CoordError, UnavailableError
from coord.client.transport.roots import Speaks, greet, roots_of
from coord.common.processes.file_limit import allow_many_files
from coord.localcluster.web import CONTROL_VARIABLE
from coord.node.connections import max_client_connections
from coord.node.runtime.logs import Format, nonblocking_stderr, set_up_logs
from coord.security.tokens import fingerprint_in
from coord.web.context import Web
from coord.web.server import serving
from coord.web.settings import WebSettings
from coord.web.tls import ClusterTrust, ServerCertificate

_REFRESH_S: Final = 2.0
_GREETING_S: Final = 1.0


async def find_roots(trust: ClusterTrust, endpoints: Sequence[str], token: str) -> None:
    """Learn the cluster's CA certificates through a token, if only that was given. Raises
    CoordError, and ValueError if the cluster uses TLS and there is no way to trust it."""
    if trust().roots:
        return
    if fingerprint := fingerprint_in(token):
        for address in endpoints[:-1]:
            with suppress(CoordError):
                trust.learn(await roots_of(address, fingerprint))
                return
        trust.learn(await roots_of(endpoints[-1], fingerprint))
        return
    greetings = await asyncio.gather(*(greet(address, _GREETING_S) for address in endpoints))
    if any(greeting.speaks is Speaks.TLS for greeting in greetings):
        raise ValueError(
            "the cluster is secured: pass its CA certificate with --ca FILE, or a credentials "
            "file with --credentials FILE"
        )


async def serve(
    settings: WebSettings,
    listener: socket.socket,
    trust: ClusterTrust,
    certificate: ServerCertificate | None,
    log_format: Format,
    on_ready: Callable[[], None],
) -> None:
    """Serve until SIGTERM or SIGINT."""
    set_up_logs("info", log_format)
    allow_many_files()
    settings = replace(
        settings,
        max_connections=min(settings.max_connections, max_client_connections()),
        kill_node=_dev_killer(),
    )
    stop, loop = asyncio.Event(), asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, stop.set)
    tls = certificate.context if certificate else None
    with redirect_stderr(nonblocking_stderr()):  # warnings bypass the loggers
        async with serving(settings, listener, tls) as web:
            on_ready()
            checking = asyncio.ensure_future(_check_provider(web))
            while not stop.is_set():
                with suppress(TimeoutError):
                    async with asyncio.timeout(_REFRESH_S):
                        await stop.wait()
                trust.refresh()
                if certificate is not None:
                    certificate.refresh()
            checking.cancel()


async def _check_provider(web: Web) -> None:
    """Report a wrong issuer before the first login does. It may also be an outage, which must not
    take the HTTP API and the other logins down."""
    try:
        if web.provider is not None:
            await web.provider.check()
    except CoordError as error:
        structlog.get_logger("coord.web").warning("oidc.provider_unusable", why=error.message)


def _dev_killer() -> Callable[[str], None] | None:
    """Return the function that asks `coord dev` to kill a node, if it has started this process."""
    number = os.environ.get(CONTROL_VARIABLE, "")
    if not number.isdecimal():
        return None
    os.set_blocking(int(number), False)

    def kill_node(node_id: str) -> None:
        try:
            os.write(int(number), node_id[:64].encode("unicode_escape") + b"\n")
        except OSError:
            raise UnavailableError("coord dev does not respond", "UNREACHABLE") from None

    return kill_node
