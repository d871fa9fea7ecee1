"""A local server for the agent's model requests, which keeps the real API keys in the worker.

It sends each request on through a `metered` client, in the context of the turn's step. So the
budget admits the request first, and its tokens are recorded and charged to the job."""

from __future__ import annotations

import asyncio
import contextvars
import os
import secrets
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Any

import anthropic
import httpx2
import openai
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse
from starlette.types import Receive, Scope, Send

from agentnode import PermanentError
from coord.integrations.usage import metered
from examples.coding_agents.serving import serving

BUDGET = "coding-agents/tokens"

# The agents retry by themselves. A worker needs only the key of the provider that they use.
_anthropic = metered(
    anthropic.AsyncAnthropic(api_key=os.getenv("ANTHROPIC_API_KEY", "unset"), max_retries=0), BUDGET
)
_openai = metered(
    openai.AsyncOpenAI(api_key=os.getenv("OPENAI_API_KEY", "unset"), max_retries=0), BUDGET
)
# The paths that an agent may use, with the client and its own name for the path.
ROUTES: dict[str, tuple[Any, str]] = {
    "/v1/messages": (_anthropic, "/v1/messages"),
    "/v1/messages/count_tokens": (_anthropic, "/v1/messages/count_tokens"),
    "/v1/responses": (_openai, "/responses"),
    "/v1/chat/completions": (_openai, "/chat/completions"),
}


@dataclass(frozen=True)
class Proxy:
    url: str
    key: str  # valid only at this URL, and only during this turn


@asynccontextmanager
async def model_proxy(
    tasks: asyncio.TaskGroup, report: Callable[[str], None]
) -> AsyncIterator[Proxy]:
    """Serve one turn. The requests run in `tasks`, so that a spent budget can interrupt it.
    `report` gets the error of each request, or "" if it has succeeded."""
    key, step = secrets.token_urlsafe(), contextvars.copy_context()

    async def app(scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope, receive)
        given = request.headers.get("x-api-key") or request.headers.get("authorization", "")
        if not secrets.compare_digest(given.removeprefix("Bearer ").encode(), key.encode()):
            return await _error(401, "wrong key")(scope, receive, send)
        if request.method != "POST" or scope["path"] not in ROUTES:
            return await _error(404, "the proxy does not forward this request")(
                scope, receive, send
            )
        try:
            body = await request.json()
        except ValueError, ClientDisconnect:
            return await _error(400, "the body is not JSON")(scope, receive, send)
        forwarding = tasks.create_task(_forward(request, body, send, report), context=step.copy())
        try:
            await receive()  # returns when the response is complete, or the agent has hung up
        finally:
            forwarding.cancel()

    async with serving(app) as url:
        yield Proxy(url, key)


async def _forward(
    request: Request, body: object, send: Send, report: Callable[[str], None]
) -> None:
    client, path = ROUTES[request.scope["path"]]
    features = {name: one for name, one in request.headers.items() if name == "anthropic-beta"}
    try:
        reply = await client.post(
            path, body=body, options={"headers": features}, cast_to=httpx2.Response, stream=True
        )
    except anthropic.AuthenticationError, openai.AuthenticationError:
        # Such a reply may quote the key, so the agent must not see it.
        message = f"{client.base_url} has rejected the worker's API key: set a valid one"
        raise PermanentError(message) from None
    except (anthropic.APIStatusError, openai.APIStatusError) as error:
        reply = error.response  # the agent knows what to do, such as to wait or to compact
    except anthropic.APIConnectionError, openai.APIConnectionError:
        report(message := f"cannot connect to {client.base_url}")
        await _error(502, message)(request.scope, request.receive, send)
        return
    if not path.endswith("/count_tokens"):  # agents manage without it
        report(f"{client.base_url} has answered {reply.status_code}" if reply.is_error else "")
    async with aclosing(reply):
        kept = [name for name in ("content-type", "retry-after") if name in reply.headers]
        headers = [(name.encode(), reply.headers[name].encode()) for name in kept]
        await send({"type": "http.response.start", "status": reply.status_code, "headers": headers})
        with suppress(httpx2.TransportError):  # the agent notices that the reply is incomplete
            async for chunk in reply.aiter_bytes():
                await send({"type": "http.response.body", "body": chunk, "more_body": True})
    await send({"type": "http.response.body"})


def _error(status: int, message: str) -> JSONResponse:
    return JSONResponse({"error": {"message": message}}, status)
