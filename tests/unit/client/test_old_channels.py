"""Clients whose node accepts connections and then says nothing. Such nodes are overloaded, and each
further connection makes that worse."""

from __future__ import annotations

import asyncio
import gc
import socket
import weakref
from collections.abc import Iterator

import pytest

from coord.client import Client, CoordError
from coord.client.transport.channel import RENEW_AFTER_FAILURES, ClientMethod, Connection
from coord.pb import etcd_rpc_pb2 as etcd
from tests.support.waiting import eventually

CONNECTIONS_S = 2.5  # of one channel, which begins anew once a second


@pytest.fixture
def silent() -> Iterator[socket.socket]:
    """A port that nobody serves."""
    with socket.create_server(("127.0.0.1", 0), backlog=512) as server:
        server.setblocking(False)
        yield server


def accept_all(server: socket.socket) -> int:
    """Return how many connections have come."""
    number = 0
    while True:
        try:
            server.accept()[0].close()
        except BlockingIOError:
            return number
        number += 1


async def fail(client: Client, until: float) -> None:
    loop = asyncio.get_running_loop()
    while loop.time() < until:
        with pytest.raises((CoordError, TimeoutError)):
            async with asyncio.timeout(1):
                await client.kv.get("key")


@pytest.mark.slow
async def test_replaced_channels_stop_connecting(silent: socket.socket) -> None:
    """gRPC goes on connecting until nothing refers to a closed channel, so this must not wait for a
    collection of garbage."""
    gc.disable()
    try:
        async with asyncio.timeout(60), Client([f"127.0.0.1:{silent.getsockname()[1]}"]) as client:
            loop = asyncio.get_running_loop()
            failing = [fail(client, loop.time() + 8) for _ in range(2 * RENEW_AFTER_FAILURES)]
            await asyncio.gather(*failing)
            accept_all(silent)
            began = loop.time()
            await asyncio.gather(*[fail(client, loop.time() + 3) for _ in range(2)])
            assert accept_all(silent) <= CONNECTIONS_S * (loop.time() - began) + 2
    finally:
        gc.enable()


async def test_nothing_keeps_the_stream_of_a_replaced_channel(silent: socket.socket) -> None:
    """Its reader and its writer are cancelled while they wait for the connection."""
    connection = Connection(f"127.0.0.1:{silent.getsockname()[1]}")
    method = ClientMethod("/etcdserverpb.KV/Range", etcd.RangeRequest, etcd.RangeResponse)
    gc.disable()
    try:
        with pytest.raises(CoordError):
            await connection.call(method, etcd.RangeRequest(key=b"k"), 0.05)
        shared = connection._open_stream()
        call = weakref.ref(shared._stream)
        for _ in range(RENEW_AFTER_FAILURES):
            connection.failed()
        await eventually(lambda: call() is None, what="only the stream's own object is left")
    finally:
        gc.enable()
        await connection.close()
