"""Calls a node's health probes, as the kubelet does."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from http.client import HTTPConnection


def _get(port: int, path: str, method: str) -> tuple[int, str]:
    with contextlib.closing(HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        try:
            connection.request(method, path)
        except ConnectionRefusedError:
            return 0, "connection refused"
        response = connection.getresponse()
        return response.status, response.read().decode().strip()


async def probe(port: int, path: str, method: str = "GET") -> tuple[int, str]:
    """Return the status and the body. The status is 0 if the port is closed."""
    return await asyncio.to_thread(_get, port, path, method)


async def until_probe(
    port: int, path: str, status: int = 200, check: Callable[[], None] = lambda: None
) -> None:
    """Wait until a probe returns this status. `check` raises if waiting is pointless."""
    deadline = asyncio.get_running_loop().time() + 90
    while (last := await probe(port, path))[0] != status:
        assert asyncio.get_running_loop().time() < deadline, f"{path} still returns {last}"
        check()
        await asyncio.sleep(0.05)
