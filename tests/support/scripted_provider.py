"""A model provider behind a mock transport, which answers as a script says."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from typing import Any

import httpx2
import openai

from agentnode import Agent, service
from tests.support.model_api import BASE_URL
from tests.support.model_ways import Ways
from tests.support.provider_formats import respond


@service
class Provider:
    """Treats its requests as the script says, and further ones as its last entry: "ok", "hang",
    "timeout", "refuse", "drop" (the connection), "cut" (it in the body), an HTTP status, or a
    function that changes the pieces of the answer."""

    def __init__(self, *script: Any, library: Any = httpx2, message: str = "no") -> None:
        self.requests: list[dict[str, Any]] = []
        self._script, self._library, self._message = script or ("ok",), library, message
        self.http = library.AsyncClient(transport=library.MockTransport(self._answer_later))
        self.blocking_http = library.Client(transport=library.MockTransport(self._answer_now))

    def ways(self, **options: Any) -> Ways:
        return Ways(BASE_URL, self.http, self.blocking_http, **options)

    def openai(self) -> openai.AsyncOpenAI:
        options = {"base_url": BASE_URL, "api_key": "dummy", "max_retries": 0}
        return openai.AsyncOpenAI(http_client=self.http, **options)

    def _answer_now(self, request: Any) -> Any:
        return self._answer(request, lambda pieces, _: iter(pieces))

    def _answer_later(self, request: Any) -> Any:
        async def content(pieces: list[bytes], hangs: bool) -> AsyncIterator[bytes]:
            for one in pieces[: len(pieces) // 2] if hangs else pieces:
                yield one
            if hangs:
                await asyncio.Event().wait()

        return self._answer(request, content)

    def _answer(self, request: Any, content: Callable[[list[bytes], bool], Any]) -> Any:
        action = self._script[min(len(self.requests), len(self._script) - 1)]
        self.requests.append(json.loads(request.content))
        if action in ("timeout", "refuse"):
            errors = {"timeout": self._library.ReadTimeout, "refuse": self._library.ConnectError}
            raise errors[action]("failed")
        if action == "drop":
            raise self._library.RemoteProtocolError("Server disconnected")
        if isinstance(action, int):
            details = [{"retryDelay": "600s"}] if action == 429 else []
            error = {"code": action, "message": self._message, "details": details}
            headers = {"retry-after": "600"} if action == 429 and self._message == "no" else {}
            return self._library.Response(action, headers=headers, json={"error": error})
        form, pieces = respond(request.url.path, self.requests[-1], 100, 20)
        pieces = action(pieces) if callable(action) else pieces
        headers = {"content-type": form}
        if pieces[0].startswith(b"\x1f\x8b"):
            headers["content-encoding"] = "gzip"
        body = content(self._cut(pieces) if action == "cut" else pieces, action == "hang")
        return self._library.Response(200, headers=headers, content=body)

    def _cut(self, pieces: list[bytes]) -> Any:
        yield from pieces[: len(pieces) // 4]
        raise self._library.ReadError("Connection reset")


async def start(cluster: Any, handler: Any, **options: Any) -> Any:
    """Run a handler as the only task of a new agent, and return its handle."""
    agent = Agent()
    task = agent.task(name="work", **options)(handler)
    cluster.work(agent)
    return await task.submit()
