"""The web page of the support desk. The server keeps no state, because the cluster has all of it.

There is no login: it listens on this machine only, and anyone there can be any customer."""

from __future__ import annotations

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

from agentnode import WorkflowHandle
from coord.client import (
    CoordError,
    FailedPreconditionError,
    NotFoundError,
    OutputChunk,
    OutputReset,
    WorkflowFailedError,
)
from examples.support import scripted_model
from examples.support.desk import Ticket, agent, support

WORD_DELAY_S = 0.1  # of the scripted model, so that one can watch the answer arrive


class NewTicket(BaseModel):
    id: str = Field(pattern=r"^[\w-]{1,64}$")  # chosen by the page, so that it can safely resend
    ticket: Ticket


class Decision(BaseModel):
    approve: StrictBool


async def body_of(request: Request) -> bytes:
    if request.headers.get("content-type") != "application/json":  # other sites cannot send this
        raise HTTPException(415, "Content-Type must be application/json")
    return await request.body()


async def start(request: Request) -> Response:
    new = NewTicket.model_validate_json(await body_of(request))
    handle = await support.start(new.ticket, id=new.id)
    return JSONResponse({"id": handle.workflow_id}, 200 if handle.existed else 201)


async def follow(request: Request) -> Response:
    handle = support.handle(request.path_params["id"])
    await handle.status()  # fails with 404 before the stream begins
    return StreamingResponse(events(handle), media_type="text/event-stream")


async def events(handle: WorkflowHandle[str]) -> AsyncIterator[str]:
    """Stream the answer from its beginning. `end` has the committed text, whatever was missed."""
    yield event("reset", None)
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
    found = []
    for pending in reversed(await request.app.state.client.workflows.approvals("support")):
        run = await support.handle(pending.workflow_id).info()
        found.append({"id": pending.workflow_id, "order": run.node("investigate").facts["order"]})
    return JSONResponse(found)


async def decide(request: Request) -> Response:
    decision = Decision.model_validate_json(await body_of(request))
    await support.handle(request.path_params["id"]).decide("refund", decision.approve, by="manager")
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
