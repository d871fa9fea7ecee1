"""What the HTTP API and etcd's gateway know of a request's caller."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Coroutine
from contextlib import AbstractAsyncContextManager, asynccontextmanager, closing
from typing import Any, Final, TypeVar

from starlette.requests import Request

from coord.client import Client
from coord.client.transport.errors import (
    InvalidArgumentError,
    OutcomeUnknownError,
    PermissionDeniedError,
    UnauthenticatedError,
)
from coord.common.json_counts import has_more_than
from coord.web.context import web_of
from coord.web.events import Reader, disconnected, shutting_down

NAMESPACE_HEADER: Final = "Coord-Namespace"
MAX_CONTAINERS: Final = 1 << 20  # a body has up to 8 MiB, and real data takes over 8 bytes for each
_CHEAP_BYTES: Final = 64 * 1024

T = TypeVar("T")


def client_for(request: Request) -> AbstractAsyncContextManager[Client]:
    """Lend the client with a request's token and namespace."""
    return web_of(request).clients.use(*reader_of(request))


@asynccontextmanager
async def login_client(request: Request, user: str) -> AsyncIterator[Client]:
    """Lend a client for one password login. Raises BusyError after too many failed ones."""
    web = web_of(request)
    async with web.logins.attempt(request.client, user), web.clients.for_login() as client:
        yield client


def reader_of(request: Request) -> Reader:
    """Return a request's credentials. Cookies never count: a browser would send them by itself."""
    scheme, _, token = request.headers.get("authorization", "").strip().rpartition(" ")
    if scheme.strip().lower() not in {"", "bearer"}:  # etcd's clients send no scheme
        message = "the Authorization header must have the form 'Bearer TOKEN'"
        raise UnauthenticatedError(message, "UNAUTHENTICATED")
    namespace = request.query_params.get("namespace") or request.headers.get(NAMESPACE_HEADER, "")
    return Reader(token, namespace)


async def json_body(request: Request, *, is_public: bool) -> bytes:
    """Return a request's body if its caller may have it parsed. The cluster checks credentials only
    after that, so for a large body they are checked here first. Raises CoordError."""
    body, web = await request.body(), web_of(request)
    if len(body) <= _CHEAP_BYTES:
        return body
    if is_public:
        raise InvalidArgumentError(
            f"the body of a method that needs no credentials is limited to {_CHEAP_BYTES} bytes",
            "TOO_LARGE",
        )
    reader = reader_of(request)
    if not ((web.settings.secured or reader.token) and await web.clients.user_of(*reader)):
        await asyncio.to_thread(check_anonymous_json, body)
    return body


def check_anonymous_json(text: bytes) -> None:
    """Refuse JSON that would take too much memory to parse for a caller without credentials."""
    if has_more_than(MAX_CONTAINERS, b"[{", text):
        raise InvalidArgumentError(
            f"JSON without credentials is limited to {MAX_CONTAINERS} arrays and objects; send a"
            " larger value in its _base64 field of the HTTP API",
            "TOO_LARGE",
        )


def check_writable(request: Request) -> None:
    """Refuse a write if the process is read-only."""
    if web_of(request).settings.read_only:
        raise PermissionDeniedError(
            "this coord web was started with --read-only, so it accepts no changes",
            "PERMISSION_DENIED",
        )


async def while_connected(request: Request, call: Coroutine[Any, Any, T], reads: bool) -> T:
    """Await a call that waits on purpose. It counts as a stream, and is cancelled when the caller
    disconnects, so that no task or lock is assigned to a caller that has gone."""
    with closing(call):
        async with web_of(request).streams.place(reader_of(request)) as stop:
            calling = asyncio.ensure_future(call)
            leaving = asyncio.ensure_future(disconnected(request.receive))
            try:
                await asyncio.wait((calling, leaving, stop), return_when=asyncio.FIRST_COMPLETED)
            finally:
                calling.cancel()
                leaving.cancel()
                await asyncio.gather(calling, leaving, return_exceptions=True)
    if not calling.cancelled():
        return calling.result()
    if reads:
        raise shutting_down()
    message = "coord web stopped waiting before a response arrived"
    raise OutcomeUnknownError(message, "OUTCOME_UNKNOWN", None, True)
