"""A wrapper around gRPC's own services (health and reflection) that refuses malformed requests.

gRPC for Python decodes requests before it calls these services, and logs a traceback for each
request that it cannot decode. Without the wrapper, anybody could fill a disk with tracebacks.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any, NoReturn

import grpc
import grpc.aio
from google.protobuf.message import DecodeError

_NOT_WELL_FORMED = "the request is not a valid message for this method"
_MAX_BYTES = 1_024  # a request has only a name, and the health service remembers watched ones


class WellFormed:
    """A substitute for a server that wraps the services added to it and adds them to the real
    server."""

    def __init__(self, server: grpc.aio.Server) -> None:
        self._server = server

    def add_generic_rpc_handlers(self, handlers: Sequence[grpc.GenericRpcHandler]) -> None:
        """See `grpc.aio.Server`."""
        self._server.add_generic_rpc_handlers([_Handlers(one) for one in handlers])

    def add_registered_method_handlers(self, service_name: str, methods: Any) -> None:
        """Ignore the second registration by newer generated code; the generic handlers are
        enough."""


class _Handlers(grpc.GenericRpcHandler):
    def __init__(self, inner: grpc.GenericRpcHandler) -> None:
        self._inner = inner

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> Any:
        found: Any = self._inner.service(handler_call_details)
        return None if found is None else _wrapped(found)


def _wrapped(handler: Any) -> Any:
    def decode(raw: bytes) -> Any:
        if len(raw) > _MAX_BYTES:
            raise DecodeError
        return handler.request_deserializer(raw)

    encode = handler.response_serializer
    if handler.stream_stream is not None:

        async def converse(requests: AsyncIterator[bytes], context: Any) -> Any:
            broken: list[bytes] = []
            decoded = _decoded(requests, decode, broken)
            async for answer in handler.stream_stream(decoded, context):
                yield answer
            if broken:
                await _refuse(context)

        return grpc.stream_stream_rpc_method_handler(converse, None, encode)
    if handler.unary_stream is not None:

        async def watch(raw: bytes, context: Any) -> None:
            await handler.unary_stream(await _decode(raw, decode, context), context)

        return grpc.unary_stream_rpc_method_handler(watch, None, encode)

    async def answer(raw: bytes, context: Any) -> Any:
        return await handler.unary_unary(await _decode(raw, decode, context), context)

    return grpc.unary_unary_rpc_method_handler(answer, None, encode)


async def _decoded(
    requests: AsyncIterator[bytes], decode: Callable[[bytes], Any], broken: list[bytes]
) -> AsyncIterator[Any]:
    """Yield the requests up to the first malformed one, which is added to `broken`."""
    async for raw in requests:
        try:
            request = decode(raw)
        except DecodeError:
            broken.append(raw)
            return
        yield request


async def _decode(raw: bytes, decode: Callable[[bytes], Any], context: Any) -> Any:
    try:
        return decode(raw)
    except DecodeError:
        await _refuse(context)


async def _refuse(context: Any) -> NoReturn:
    await context.abort(grpc.StatusCode.INVALID_ARGUMENT, _NOT_WELL_FORMED)
    raise AssertionError("abort raises")
