"""The server over HTTP. It has no sessions, so any replica can answer any request."""

from __future__ import annotations

import asyncio
import hmac
from typing import Any, Final

from mcp.server.transport_security import TransportSecuritySettings
from starlette.datastructures import Headers
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from coord.integrations.bodies import RequestLimits
from coord.integrations.shutdown import disconnect_at_shutdown, on_shutdown

_GRACE_S: Final = 1.0  # for requests in progress at shutdown
_MAX_VALUES: Final = (
    500_000  # the SDK accepts 4 MiB, and real data takes more than 8 bytes for each
)
_LOCAL_HOSTS: Final = ("127.0.0.1", "localhost", "[::1]")


def http_app(server: Any, *, secret: str = "") -> ASGIApp:
    """Return an ASGI application that serves `/mcp`. With `secret`, requests must present it as
    their bearer token. Without one, only requests for localhost are served, within
    `RequestLimits`. Requests from web pages are always refused."""
    security = TransportSecuritySettings(
        allowed_hosts=[f"{host}{port}" for host in _LOCAL_HOSTS for port in ("", ":*")],
        validate_host=not secret,
    )
    app = server.streamable_http_app(
        stateless_http=True, json_response=True, transport_security=security
    )
    if not secret:
        app = RequestLimits(app, max_values=_MAX_VALUES)

    async def guarded(scope: Scope, receive: Receive, send: Send) -> None:
        if secret and scope["type"] != "lifespan" and not _presents(Headers(scope=scope), secret):
            message = "send the server's secret in the header 'Authorization: Bearer SECRET'"
            await PlainTextResponse(message, 401, {"WWW-Authenticate": "Bearer"})(
                scope, receive, send
            )
        elif scope["type"] == "http":
            await _serve_until_shutdown(app, scope, receive, send)
        else:
            await app(scope, receive, send)

    return guarded


async def _serve_until_shutdown(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Serve a request, but do not let a subscription or a long wait block the server's shutdown."""
    last: Message | None = None
    limit = asyncio.timeout(None)

    async def send_and_note(message: Message) -> None:
        nonlocal last
        await send(last := message)

    def stop() -> None:
        if limit.when() is None:
            limit.reschedule(asyncio.get_running_loop().time() + _GRACE_S)

    try:
        async with limit:
            with on_shutdown(stop), disconnect_at_shutdown(scope):
                await app(scope, receive, send_and_note)
    except TimeoutError:
        if not limit.expired():
            raise
        if last is None:
            why = "the server is shutting down; the request may have taken effect"
            await PlainTextResponse(why, 503)(scope, receive, send)
        elif last["type"] == "http.response.start" or last.get("more_body"):
            await send({"type": "http.response.body"})


def _presents(headers: Headers, secret: str) -> bool:
    scheme, _, token = headers.get("authorization", "").partition(" ")
    given = token.strip().encode("latin-1")
    return scheme.lower() == "bearer" and hmac.compare_digest(given, secret.encode())
