"""Forwarding of calls that may wait for long, and that callers therefore often cancel.

grpcio leaks a kilobyte for each cancelled unary call, and also for a cancelled read. So these
calls are sent as streams of one response, which look the same on the wire, and only the call is
cancelled, never its read. That takes half as much CPU time again, so other calls stay unary."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Any, Final

import grpc.aio

from coord.node.codec.row import PROTO_METHODS

LONG_POLLS: Final = frozenset(
    path
    for path, method in PROTO_METHODS.items()
    if "wait_ms" in method.input_type.fields_by_name or method.name in ("Lock", "Campaign")
)


def response_to(path: str, call: Any) -> Any:
    """Return an awaitable for the response to a call of any method."""
    return _response_of(call) if path in LONG_POLLS else call


async def _response_of(stream: Any) -> Any:
    """Return the only response of a stream, or raise what a unary call would."""
    try:
        response = await asyncio.shield(_read(stream))
        await stream.read()  # raises unless the status is OK
        return response
    finally:
        stream.cancel()


async def _read(stream: Any) -> Any:
    """Wait until the call has ended. An error would form a reference cycle with this task."""
    response = None
    with suppress(grpc.aio.AioRpcError, asyncio.CancelledError):
        response = await stream.read()
    await stream.code()
    return response
