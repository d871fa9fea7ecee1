"""Completes requests from callers that have no client library to do it for them.

This happens on the node that receives a call, before it is forwarded: only that node sees how the
call has arrived, and the secret of a token should not travel any further."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Any, Final

from google.protobuf.message_factory import GetMessageClass

from coord.common.request_defaults import fill_defaults, fill_dialect, has_defaults
from coord.node.codec.errors import CodecError, TooManyPartsError
from coord.node.codec.kinds import ROWS
from coord.node.codec.row import PROTO_METHODS
from coord.node.codec.shape import SCANNED_BYTES, check_bytes
from coord.node.rpc.call import Call, Handler, Method
from coord.node.rpc.services.context import Backend
from coord.node.rpc.status import refusal
from coord.node.runtime import errors
from coord.pb import auth_pb2, output_pb2, task_pb2
from coord.security.tokens import TokenKind, fingerprints_in, new_token

_Completion = Callable[[Backend, Any, Call, Handler], Awaitable[bytes]]


def with_defaults(backend: Backend, method: Method) -> Method:
    """Return a method that completes its requests, or the same one if there is nothing to add."""
    declared = PROTO_METHODS.get(method.path)
    if declared is None or not method.path.startswith("/coord.v1."):
        return method
    name = declared.input_type.name
    complete = _fill_fields if has_defaults(name) else _COMPLETIONS.get(name)
    if complete is None:
        return method
    assert method.relay is None
    serve = partial(complete, backend, GetMessageClass(declared.input_type))

    async def relay(call: Call, forward: Handler) -> bytes:
        if method.answer_bytes is not None:
            await call.room(method.answer_bytes(call))
        return await serve(call, forward)

    return replace(method, handler=lambda call: serve(call, method.handler), relay=relay)


def _fill_fields(backend: Backend, kind: Any, call: Call, serve: Handler) -> Awaitable[bytes]:
    request = _parsed(kind, call)
    filled = fill_defaults(request)
    if kind is task_pb2.ClaimRequest:
        filled |= fill_dialect(request)
    if filled:
        call.rewrite(request)
    return serve(call)


async def _fill_term(backend: Backend, kind: Any, call: Call, serve: Handler) -> bytes:
    """A leader ignores output for another term than its own. Only a worker with a stream is told
    about terms, so for any other, 0 stands for the current one."""
    if call.on_stream or call.forwarded or (request := call.parse(kind)).term:
        return await serve(call)
    request.term = backend.leadership.term
    while True:
        call.rewrite(request)
        raw = await serve(call)
        term = output_pb2.EmitResponse.FromString(raw).header.term
        if term == request.term:
            return raw
        request.term = term


async def _draw_token(backend: Backend, kind: Any, call: Call, serve: Handler) -> bytes:
    """Draw the secret of a token whose request has no hash of one, and add it to the response."""
    request = _parsed(kind, call)
    if getattr(request, "node_id", ""):
        await _require_signer(backend)
        return await serve(call)
    if request.secret_hash or getattr(request, "login", False):
        return await serve(call)
    fingerprint = next((one for one, _ in fingerprints_in(backend.roots())), "")
    token = new_token(TokenKind.ACCESS, fingerprint)
    request.secret_hash = token.secret_hash
    call.rewrite(request)
    try:
        return (
            await serve(call) + auth_pb2.CreateTokenResponse(token=token.text).SerializeToString()
        )
    finally:  # the dispatcher may try another leader, and this secret is then lost
        request.secret_hash = b""
        call.rewrite(request)


async def _require_signer(backend: Backend) -> None:
    """Refuse a join token on a leader that could not issue the new node's certificate."""
    if backend.authority is None or not backend.leadership.is_leader:
        return
    if not await asyncio.to_thread(backend.authority.can_sign):
        raise errors.no_authority(backend.node_id)


def _parsed(kind: Any, call: Call) -> Any:
    """Return the request, unless it has so many parts that decoding would stall the node."""
    if call.message is None and len(call.raw) > SCANNED_BYTES and call.path in _KINDS:
        try:
            check_bytes(_KINDS[call.path], call.raw)
        except TooManyPartsError as error:
            raise refusal(error.refusal) from error
        except CodecError as error:
            raise errors.invalid(str(error)) from error
    return call.parse(kind)


_KINDS: Final = {row.path: row.kind for row in ROWS.values() if row.path}
_COMPLETIONS: Final[dict[str, _Completion]] = {
    "EmitRequest": _fill_term,
    "LoginRequest": _draw_token,
    "CreateTokenRequest": _draw_token,
}
