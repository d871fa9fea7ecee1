"""The server over HTTP. It has no sessions, so any replica can answer any request."""

from __future__ import annotations

import hmac
from typing import Any, Final

from mcp.server.transport_security import TransportSecuritySettings
from starlette.datastructures import Headers
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from coord.integrations.bodies import RequestLimits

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
        app = RequestLimits(app)

    async def guarded(scope: Scope, receive: Receive, send: Send) -> None:
        if secret and scope["type"] != "lifespan" and not _presents(Headers(scope=scope), secret):
            message = "send the server's secret in the header 'Authorization: Bearer SECRET'"
            await PlainTextResponse(message, 401, {"WWW-Authenticate": "Bearer"})(
                scope, receive, send
            )
        else:
            await app(scope, receive, send)

    return guarded


def _presents(headers: Headers, secret: str) -> bool:
    scheme, _, token = headers.get("authorization", "").partition(" ")
    given = token.strip().encode("latin-1")
    return scheme.lower() == "bearer" and hmac.compare_digest(given, secret.encode())
