"""The number of connections to the client port.

gRPC closes connections beyond its limit silently, and does not expose its count. So the node
samples its own sockets."""

from __future__ import annotations

import asyncio
import os
import socket
import time
from contextlib import suppress
from typing import Final

import structlog

from coord.common.ratelimit import LogLimiter

_SAMPLE_INTERVAL_S: Final = 2.0
_WARNING_INTERVAL_S: Final = 60.0
_FILES_PER_SLICE: Final = 100
_SLICE_PAUSE_S: Final = 0.02


class ConnectionCount:
    """`open` is the latest sample, and `limit` the most connections that the port accepts."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.open = 0
        self._sampling: asyncio.Task[None] | None = None

    def start(self, port: int) -> None:
        """Sample a TCP port periodically, and warn while it is at its limit."""
        self._sampling = asyncio.create_task(self._sample(port), name="connection-count")

    def stop(self) -> None:
        """Stop sampling. Idempotent."""
        if self._sampling is not None:
            self._sampling.cancel()
            self._sampling = None

    async def _sample(self, port: int) -> None:
        log = structlog.get_logger("coord.rpc")
        limiter = LogLimiter(time.monotonic, burst=1, interval_s=_WARNING_INTERVAL_S)
        while True:
            await asyncio.sleep(_SAMPLE_INTERVAL_S)
            with suppress(OSError):  # listing needs a free file descriptor
                self.open = await _count(port)
            if self.open >= self.limit and limiter.allow("limit") is not None:
                log.warning(
                    "node.connection_limit_reached",
                    limit=self.limit,
                    why=f"all {self.limit} client connections are in use, so new ones are refused; "
                    "look for a program that does not close its clients, or raise the open-file "
                    "limit (LimitNOFILE, ulimit -Hn) and restart the node "
                    "(docs/reference/connections.md)",
                )


async def _count(port: int) -> int:
    count = 0
    for number, name in enumerate(await asyncio.to_thread(os.listdir, "/dev/fd"), 1):
        count += _is_connection(int(name), port)
        if number % _FILES_PER_SLICE == 0:
            await asyncio.sleep(_SLICE_PAUSE_S)
    return count


def _is_connection(fd: int, port: int) -> bool:
    # Not a duplicate: closing a duplicate of a database file would release SQLite's POSIX locks.
    try:
        borrowed = socket.socket(fileno=fd)
    except OSError:  # not a socket, or closed by now
        return False
    try:
        borrowed.getpeername()  # fails for the listener
        address = borrowed.getsockname()
    except OSError:
        return False
    finally:
        borrowed.detach()
    return isinstance(address, tuple) and address[1] == port
