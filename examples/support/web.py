"""The web page of the support desk. The server keeps no state, because the cluster has all of it.

There is no login: it listens on this machine only, and anyone there can be any customer."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from pathlib import Path
from typing import Any

import uvicorn
from pydantic import BaseModel, Field, StrictBool, ValidationError
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.middleware.trustedhost import TrustedHostMiddleware
from starlette.requests import Request
from starlette.responses import (
    FileResponse,
    JSONResponse,
    RedirectResponse,
    Response,
    StreamingResponse,
)
from starlette.routing import Mount, Route

from agentnode import (
    Client,
    CoordError,
    FailedPreconditionError,
    NotFoundError,
    OutputChunk,
    OutputReset,
    WorkflowFailedError,
)
from examples.support import scripted_model
from examples.support.desk import RUNS, Ticket, agent, refund, support

TICKETS = "support/tickets/"
WORD_DELAY_S = 0.1  # of the scripted model, so that one can watch the answer arrive


class Question(BaseModel):
    customer: str = Field(pattern=r"^[\w.@ -]{1,64}$")
    text: str = Field(min_length=1, max_length=2_000)


class NewTicket(BaseModel):
    id: str = Field(pattern=r"^[\w-]{1,64}$")  # chosen by the page, so that it can safely resend
    ticket: Question


class Decision(BaseModel):
    approve: StrictBool
    request: int = Field(ge=1, lt=2**63)  # identifies the letter that the manager saw


async def body_of(request: Request) -> bytes:
    if request.headers.get("content-type") != "application/json":  # other sites cannot send this
        raise HTTPException(415, "Content-Type must be application/json")
    return await request.body()


async def start(request: Request) -> Response:
    new = NewTicket.model_validate_json(await body_of(request))
    client: Client = request.app.state.client
    content = new.ticket.model_dump_json().encode()
    is_new = await client.kv.compare_and_set(TICKETS + new.id, 0, content)
    if not is_new and (first := await client.kv.get(TICKETS + new.id)) and first.value != content:
        return JSONResponse({"error": f"ticket {new.id} has another message: use a new ID"}, 409)
    ticket = Ticket(id=new.id, text=new.ticket.text)
    await client.mailboxes.send(f"customer/{new.ticket.customer}", ticket, message_id=new.id)
    return JSONResponse({"id": new.id}, 201 if is_new else 200)


async def follow(request: Request) -> Response:
    client, ticket = request.app.state.client, request.path_params["id"]
    if not await client.kv.get(TICKETS + ticket):
        return JSONResponse({"error": f"ticket {ticket} does not exist"}, 404)
    return StreamingResponse(events(client, ticket), media_type="text/event-stream")


async def events(client: Client, ticket: str) -> AsyncIterator[str]:
    """Stream the answer from its beginning. `end` has the committed text, whatever was missed."""
    yield event("reset", None)
    # The run starts once the customer's earlier messages have been answered.
    while not (run := await client.kv.get(RUNS + ticket)):  # noqa: ASYNC110
        await asyncio.sleep(0.1)
    handle = support.handle(run.value.decode())
    async with aclosing(handle.stream("answer")) as output:
        async for one in output:
            if isinstance(one, OutputChunk):
                yield event("token", one.value)
            elif isinstance(one, OutputReset):
                yield event("reset", None)
    try:
        yield event("end", await handle.result())
    except WorkflowFailedError as error:
        yield event("end", f"Sorry, we could not answer: {error}")


def event(name: str, data: str | None) -> str:
    return f"event: {name}\ndata: {json.dumps(data)}\n\n"


async def approvals(request: Request) -> Response:
    """List the refunds that wait for a decision, oldest first."""
    tasks, found = request.app.state.client.tasks, []
    for pending in reversed(await tasks.approvals(type="refund")):
        offer = await tasks.approval_content(pending)
        found.append({"id": pending.task_id, "request": pending.request_id, **offer})
    return JSONResponse(found)


async def decide(request: Request) -> Response:
    decision = Decision.model_validate_json(await body_of(request))
    await refund.handle(request.path_params["id"]).decide(
        "refund", decision.approve, request_id=decision.request, by="manager"
    )
    return Response(status_code=204)


async def error_response(request: Request, error: Exception) -> Response:
    if isinstance(error, ValidationError):
        problems = [f"{'.'.join(map(str, one['loc']))}: {one['msg']}" for one in error.errors()]
        return JSONResponse({"error": "; ".join(problems)}, 400)
    statuses = {NotFoundError: 404, FailedPreconditionError: 409}
    status = next((code for kind, code in statuses.items() if isinstance(error, kind)), 503)
    return JSONResponse({"error": str(error)}, status)


@asynccontextmanager
async def lifespan(app: Starlette) -> AsyncIterator[None]:
    async with agent.connect() as app.state.client:
        yield


def create_app(dashboard_url: str) -> Starlette:
    return Starlette(
        routes=[
            Route("/", lambda _: FileResponse(Path(__file__).with_name("index.html"))),
            Route("/dashboard", lambda _: RedirectResponse(dashboard_url)),
            Route("/tickets", start, methods=["POST"]),
            Route("/tickets/{id}/events", follow),
            Route("/approvals", approvals),
            Route("/approvals/{id}", decide, methods=["POST"]),
            Mount("/v1", scripted_model.create_app(WORD_DELAY_S)),
        ],
        middleware=[Middleware(TrustedHostMiddleware, allowed_hosts=["127.0.0.1", "localhost"])],
        exception_handlers={CoordError: error_response, ValidationError: error_response},
        lifespan=lifespan,
    )


def server(app: Any) -> uvicorn.Server:
    """Return a server that does not wait long for open streams when it stops."""
    return uvicorn.Server(uvicorn.Config(app, log_level="warning", timeout_graceful_shutdown=1))
