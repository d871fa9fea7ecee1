"""`coord web` within the test's own process."""

from __future__ import annotations

import json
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


async def call(http: httpx.AsyncClient, method: str, body: Any = None, **headers: str) -> Any:
    """The response of a method of coord.v1, such as "Tasks/Submit", which must succeed."""
    response = await post(http, method, body, **headers)
    assert response.status_code == 200, response.text
    return response.json()


async def refusal(
    http: httpx.AsyncClient, method: str, body: Any = None, **headers: str
) -> tuple[int, str]:
    """The status code and the reason with which a call fails."""
    response = await post(http, method, body, **headers)
    assert response.status_code != 200, response.text
    return response.status_code, response.json()["error"]["reason"]


async def post(http: httpx.AsyncClient, method: str, body: Any, **headers: str) -> httpx.Response:
    content = body if isinstance(body, bytes) else json.dumps(body or {})
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    return await http.post(f"/coord.v1.{method}", content=content, headers=named)


def events_in(text: str) -> list[tuple[str, str, Any]]:
    """The name, the ID and the data of each complete server-sent event."""
    found = []
    for block in text.split("\n\n")[:-1]:
        lines = [line.partition(": ") for line in block.split("\n")]
        if data := "\n".join(value for name, _, value in lines if name == "data"):
            fields = {name: value for name, _, value in lines}
            found.append((fields.get("event", ""), fields.get("id", ""), json.loads(data)))
    return found
