"""One unary call: from the JSON body to the cluster, and back.

A write that names no session is made in the session of this process's client, so it is retried
safely across a failover. Leases of tasks and locks are never tied to that session, which would end
with this process. Callers open their own, which live in the cluster and work on any replica."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from typing import Any, Final, TypeVar

from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from coord.client import Client
from coord.client.keys.confinement import confine
from coord.client.transport.retry import Deadline
from coord.common.following_wait import FollowingWait
from coord.common.request_defaults import fill_defaults, fill_dialect
from coord.pb import auth_pb2, common_pb2, output_pb2, session_pb2, task_pb2
from coord.security.tokens import Token, TokenKind, new_token
from coord.web.api import idempotency
from coord.web.api.json_reader import read_message
from coord.web.api.json_writer import write_message
from coord.web.api.large_values import Downloads, uploaded
from coord.web.api.methods import ApiMethod
from coord.web.callers import check_writable, client_for, json_body, login_client, while_connected
from coord.web.context import web_of
from coord.web.errors import invalid

MAX_WAIT_MS: Final = 600_000

_TOKEN_REQUESTS: Final = (auth_pb2.LoginRequest, auth_pb2.CreateTokenRequest)
_NO_STORE: Final = {"Cache-Control": "no-store"}
_SMALL_BYTES: Final = 64 * 1024  # larger messages are converted in a thread
_MAX_REPEATED_BYTES: Final = 16 << 20
# Writes whose second execution does no harm, so that they are retried even without a sequence.
_REPEATABLE: Final = (
    session_pb2.OpenSessionRequest,
    session_pb2.KeepAliveRequest,
    task_pb2.ClaimRequest,
    task_pb2.HeartbeatRequest,
)

T = TypeVar("T")


async def serve_call(method: ApiMethod, request: Request) -> Response:
    """Return the response to a POST of a method. Raises CoordError."""
    if not (method.reads or method.public):
        check_writable(request)
    body = await json_body(request, is_public=method.public)
    message = await converted(len(body), partial(read_message, body, method.call.request))
    if (key := request.headers.get(idempotency.HEADER)) is not None:
        idempotency.apply_key(method, message, key)
    _fill_defaults(message)
    _fill_trace(message, request)
    token = _draw_token(message)
    web = web_of(request)
    if not method.public:
        lease = client_for(request)
    elif isinstance(message, auth_pb2.LoginRequest):
        lease = login_client(request, message.user)
    else:
        lease = web.clients.for_login()
    wait = FollowingWait(message) if isinstance(message, task_pb2.WaitTasksRequest) else None
    with ExitStack() as until_sent:
        async with lease as client:
            confine(client._core, message)
            async with uploaded(client, message):
                ask = partial(_call, client, method, message)
                until = Deadline(getattr(message, "wait_ms", 0) or 1)
                calling = ask() if wait is None else wait.run(ask, lambda: until.remaining_ms)
                if getattr(message, "wait_ms", 0):
                    calling = while_connected(request, calling, method.reads)
                reply: Any = await calling
            await until_sent.enter_context(closing(Downloads(client, web))).resolve(message, reply)
            fingerprint = client._core.caller.discovery.access.fingerprint
        if token is not None:
            reply.token = replace(token, fingerprint=fingerprint).text
        if wait is not None:
            if wait.repeated_bytes(reply) > _MAX_REPEATED_BYTES:
                why = "these tasks share a large result: request fewer at a time"
                raise invalid(why, "task_ids")
            reply = wait.as_requested(reply)
        text = await converted(reply.ByteSize(), partial(write_message, reply))
        return _Answer(text, until_sent.pop_all())


class _Answer(Response):
    """A successful response that closes `until_sent` when its client has read it."""

    def __init__(self, text: str, until_sent: ExitStack) -> None:
        super().__init__(text + "\n", 200, _NO_STORE, "application/json")
        self._until_sent = until_sent

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        with self._until_sent:
            await send({"type": "http.response.start", "status": 200, "headers": self.raw_headers})
            await send({"type": "http.response.body", "body": self.body, "more_body": True})
            await send({"type": "http.response.body"})  # which waits for the previous part


async def converted(size: int, convert: Callable[[], T]) -> T:
    """Return the result of converting a message of this size, without holding up other requests."""
    return convert() if size <= _SMALL_BYTES else await asyncio.to_thread(convert)


def json_response(text: str) -> Response:
    """Return a successful response with a JSON text."""
    return Response(text + "\n", 200, _NO_STORE, "application/json")


def _fill_defaults(message: Any) -> None:
    if getattr(message, "wait_ms", 0) > MAX_WAIT_MS:
        raise invalid(
            f"wait_ms must be at most {MAX_WAIT_MS} over HTTP; repeat the call to wait longer",
            "wait_ms",
        )
    if hasattr(message, "accept_pointers"):
        message.accept_pointers = True
    fill_defaults(message)
    if isinstance(message, task_pb2.ClaimRequest):
        fill_dialect(message)
        message.journal_format = message.journal_format or 3  # the gateway resolves pointers


def _fill_trace(message: Any, request: Request) -> None:
    """Let a new task or workflow continue the trace in the W3C headers, unless it names one."""
    if not (parent := request.headers.get("traceparent")):
        return
    state = ",".join(request.headers.getlist("tracestate"))
    context = common_pb2.TraceContext(traceparent=parent, tracestate=state)
    if isinstance(message, task_pb2.SubmitRequest) and not message.traces:
        message.traces.append(context)
    elif hasattr(message, "trace") and not message.HasField("trace"):
        message.trace.CopyFrom(context)


def _draw_token(message: Any) -> Token | None:
    """A node would do this too, but a retry must carry the same secret."""
    if not isinstance(message, _TOKEN_REQUESTS) or message.secret_hash:
        return None
    if getattr(message, "node_id", ""):
        raise invalid("a join token needs secret_hash; use `coord token create`", "secret_hash")
    token = new_token(TokenKind.ACCESS)
    message.secret_hash = token.secret_hash
    return token


async def _call(client: Client, method: ApiMethod, message: Any) -> Any:
    core, wait_ms = client._core, getattr(message, "wait_ms", 0)
    deadline = core.deadline(None, wait_ms=wait_ms)
    if method.reads or method.public:
        return await core.ask(method.call, message, deadline, None, wait_ms=wait_ms)
    if isinstance(message, output_pb2.EmitRequest) and not message.term:
        # A leader ignores output for another term than its own, which its response names.
        while True:
            reply = await core.caller.call(method.call, message, deadline)
            if reply.header.term == message.term:
                return reply
            message.term = reply.header.term
    if method.has_header and not message.header.session_id:
        _check_without_session(method, message.header)
        build = partial(_with_header, message)
        return await core.writer.write(method.call, build, deadline, wait_ms=wait_ms)
    repeatable = isinstance(message, _REPEATABLE) or (
        method.has_header and message.header.sequence > 0
    )
    return await core.caller.call(
        method.call, message, deadline, repeatable=repeatable, wait_ms=wait_ms
    )


def _check_without_session(method: ApiMethod, header: common_pb2.RequestHeader) -> None:
    if method.needs_session or header.ByteSize():
        what = method.path if method.needs_session else "a request with a header"
        raise invalid(
            f"{what} needs a session: open one with /coord.v1.Sessions/Open, and pass its ID as "
            "header.session_id",
            "header.session_id",
        )


def _with_header(message: Any, header: common_pb2.RequestHeader) -> Any:
    message.header.CopyFrom(header)
    return message
