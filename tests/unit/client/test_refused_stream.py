"""A call stream that the node refuses before its first call is written."""

import asyncio
from types import SimpleNamespace

import grpc
import pytest

from coord.client import UnauthenticatedError
from coord.client.transport.stream import CallStream


async def test_an_unwritten_call_gets_the_refusal():
    async def refuse():
        raise grpc.aio.AioRpcError(
            grpc.StatusCode.UNAUTHENTICATED, grpc.aio.Metadata(), grpc.aio.Metadata(), "revoked"
        )

    rpc = SimpleNamespace(read=refuse, wait_for_connection=asyncio.Event().wait)
    stream = CallStream(SimpleNamespace(stream_stream=lambda _: lambda metadata: rpc))
    with pytest.raises(UnauthenticatedError):
        await stream.call("/coord.v1.Tasks/Get", b"", 5, ())
