"""Tests on virtual time: when everything waits, the clock jumps to the next timer.

Decorate a test with `on_virtual_time`. `fake_cluster` and `local_node` then serve in memory instead
of on a socket. Such a test waits for nothing, a stalled machine does not affect it, and it can
assert exact times. Threads and other processes do not follow the virtual clock."""

from __future__ import annotations

import asyncio
import contextvars
import itertools
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import grpc
import pytest

from coord.client.transport.channel import CONNECT_MS
from coord.common import clock
from coord.node.runtime.cluster_clock import ClusterClock
from coord.security.channels import served_in_process
from coord.testing.transport import InMemoryChannel
from coord.testing.virtual_time import VirtualTime

on_virtual_time = pytest.mark.usefixtures("virtual_time")

_numbers = itertools.count(1)
_ports = ExitStack()  # registered addresses, which stay in memory until virtual time ends


@contextmanager
def virtual_clock() -> Iterator[None]:
    """Run the current event loop, and all clients, on virtual time."""
    with VirtualTime(asyncio.get_running_loop()).running(), _ports:
        clock.sure_contact_ms = 0  # clients poll and time out as they do on a network
        yield


def is_virtual() -> bool:
    return clock.now_s is not time.monotonic


def now_s() -> float:
    """The time of the running event loop."""
    return asyncio.get_running_loop().time()


def cluster_clock() -> ClusterClock:
    """A clock for a node that follows the event loop."""
    loop = asyncio.get_running_loop()
    unix_ns = time.time_ns() - round(loop.time() * 1e9)
    return ClusterClock(
        lambda: round(loop.time() * 1e9), lambda: unix_ns + round(loop.time() * 1e9)
    )


class MemoryPort:
    """An address without a socket. It refuses connections unless it is open. If it `has_moved`,
    they time out instead."""

    def __init__(self, handlers: grpc.GenericRpcHandler | None = None, address: str = "") -> None:
        assert is_virtual(), "decorate the test with on_virtual_time"
        self.address = address or f"memory-{next(_numbers)}:1"
        self.is_open = self.has_moved = False
        self._handlers = handlers
        self._channels: list[_Channel] = []
        self._context = contextvars.copy_context()
        _ports.enter_context(served_in_process(self.address, self._connect))

    def open(self) -> None:
        self.is_open = True

    async def close(self) -> None:
        """Break all connections."""
        self.is_open = False
        serving = [task for channel in self._channels for task in channel.break_calls()]
        await asyncio.gather(*serving, return_exceptions=True)

    def _connect(self) -> _Channel:
        self._channels.append(_Channel(self, self._handlers, self._context))
        return self._channels[-1]


class _Channel(InMemoryChannel):
    """A channel that fails with the statuses of gRPC when its port is closed."""

    def __init__(self, port, handlers, context) -> None:
        super().__init__(handlers, f"ipv4:127.0.0.1:{next(_numbers)}", context)
        self._port = port

    async def __aenter__(self) -> _Channel:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def get_state(self) -> grpc.ChannelConnectivity:
        states = grpc.ChannelConnectivity
        return states.READY if self._port.is_open else states.TRANSIENT_FAILURE

    def break_calls(self) -> list[asyncio.Task[None]]:
        for call, serving in self._open.items():
            call.end(grpc.StatusCode.UNAVAILABLE, "Socket closed")
            serving.cancel()
        return list(self._open.values())

    def _serve(self, path, call):
        if self._port.is_open:
            return super()._serve(path, call)
        code = grpc.StatusCode.UNAVAILABLE
        if self._port.has_moved:
            timed_out = "failed to connect: timed out"
            asyncio.get_running_loop().call_later(CONNECT_MS / 1_000, call.end, code, timed_out)
        else:
            call.end(code, "failed to connect: Connection refused")
        return None
