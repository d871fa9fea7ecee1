"""`coord web` within the test's own process."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

import httpx

from coord.web.app import create_app
from coord.web.server import listen, serving
from coord.web.settings import WebSettings


def settings_for(endpoints: str | Sequence[str], **settings: Any) -> WebSettings:
    return WebSettings(
        endpoints.split(",") if isinstance(endpoints, str) else endpoints, **settings
    )


@asynccontextmanager
async def web_client(
    endpoints: str | Sequence[str], **settings: Any
) -> AsyncIterator[httpx.AsyncClient]:
    """An HTTP client that calls the application directly, so it also works on virtual time. It
    returns a streamed response only when that has ended. Its attribute `app` is the application."""
    app = create_app(settings_for(endpoints, **settings))
    transport = httpx.ASGITransport(app)
    async with (
        app.router.lifespan_context(app),
        httpx.AsyncClient(transport=transport, base_url="http://localhost") as http,
    ):
        http.app = app
        yield http


@asynccontextmanager
async def served_web(
    endpoints: str | Sequence[str], *, tls: ssl.SSLContext | None = None, **settings: Any
) -> AsyncIterator[str]:
    """A server on a loopback port in this event loop. Yields its URL, without the root path."""
    listener = listen("127.0.0.1:0")
    url = f"{'https' if tls else 'http'}://127.0.0.1:{listener.getsockname()[1]}"
    async with serving(settings_for(endpoints, **settings), listener, tls):
        yield url
