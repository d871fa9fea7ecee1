"""The patience of clients with nodes that may be slow."""

from __future__ import annotations

import asyncio
import contextlib
import socket

import pytest

from coord.client import Client, CoordError
from coord.client.transport.patience import CALM_S, MOST, Patience
from coord.common import clock


def test_it_doubles_up_to_a_bound_and_halves_with_time(monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = 100.0
    monkeypatch.setattr(clock, "now_s", lambda: now_s)
    patience = Patience()
    seen = [patience.factor]
    for _ in range(5):
        patience.raise_it()
        seen.append(patience.factor)
    assert seen == [1, 2, 4, 8, 8, 8]
    seen.clear()
    for _ in range(5):
        now_s += CALM_S
        seen.append(patience.factor)
    assert seen == [4, 2, 1, 1, 1]
    patience.raise_it()
    assert patience.factor == 2 <= MOST


@pytest.mark.slow
async def test_a_node_that_says_nothing_gets_ever_fewer_connections() -> None:
    """It accepts all, as an overloaded node does, and keeps them waiting."""
    accepted: list[socket.socket] = []
    with socket.create_server(("127.0.0.1", 0), backlog=512) as server:
        server.setblocking(False)

        def accept_all() -> int:
            before = len(accepted)
            with contextlib.suppress(BlockingIOError):
                while True:
                    accepted.append(server.accept()[0])
            return len(accepted) - before

        async def fail(client: Client, until: float) -> None:
            while asyncio.get_running_loop().time() < until:
                with pytest.raises(CoordError):
                    await client.kv.get("key", timeout_ms=2_000)

        async with Client([f"127.0.0.1:{server.getsockname()[1]}"]) as client:
            until = asyncio.get_running_loop().time() + 10
            failing = [asyncio.create_task(fail(client, until)) for _ in range(4)]
            await asyncio.sleep(6)
            assert accept_all() >= 2
            await asyncio.gather(*failing)
            assert accept_all() <= 5  # at a fixed pace, there would be ten
    for one in accepted:
        one.close()
