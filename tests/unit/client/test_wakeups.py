"""gRPC must be able to complete many operations in one turn of the event loop."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import socket
import threading
from types import MethodType, SimpleNamespace

import grpc.aio
import pytest

from coord.security import channels


async def has_backlog() -> bool:
    """Queue wakeups as gRPC's poller does, and return whether a few turns leave any of them."""
    *_, thread = [one for one in threading.enumerate() if "_poll_wrapper" in one.name]
    parts = gc.get_referents(thread._target.__self__)
    reading, writing = [one for one in parts if isinstance(one, socket.socket)]
    writing.send(b"x" * 200)
    for _ in range(5):
        await asyncio.sleep(0)
    with contextlib.suppress(BlockingIOError):
        return b"x" in reading.recv(1_000, socket.MSG_PEEK)
    return False


@pytest.mark.parametrize("is_fixed", [False, True])
async def test_a_client_consumes_all_wakeups(is_fixed, monkeypatch, tmp_path):
    """If the case without the fix fails, gRPC no longer needs it."""
    if not is_fixed:
        monkeypatch.setattr(channels, "_drain_wakeups", lambda: None)
    async with channels.aio_channel(f"unix:{tmp_path}/unused"):
        assert await has_backlog() is not is_fixed


async def test_a_server_consumes_all_wakeups():
    server = grpc.aio.server()
    channels.add_port(server, "127.0.0.1:0")
    await server.start()
    try:
        assert not await has_backlog()
    finally:
        await server.stop(None)


async def test_a_channel_opens_while_the_previous_poller_is_exiting(tmp_path):
    class PollerCompletionQueue:
        __slots__ = ("_handle_events", "_loops")

    with socket.socket() as closed:
        previous = PollerCompletionQueue()
    previous._handle_events = pytest.fail
    previous._loops = {asyncio.get_running_loop(): SimpleNamespace(read_socket=closed)}
    may_exit = threading.Event()
    thread = threading.Thread(target=MethodType(lambda _: may_exit.wait(), previous))
    thread.start()
    try:
        async with channels.aio_channel(f"unix:{tmp_path}/unused"):
            assert not await has_backlog()
    finally:
        may_exit.set()
        thread.join()
