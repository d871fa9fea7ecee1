"""Which client ports count as reachable."""

import asyncio
import socket
import time

from coord.node.port_probes import can_connect


async def test_a_port_is_reachable_while_it_listens_even_if_it_never_responds():
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        assert await can_connect(f"127.0.0.1:{port}", 30)
        assert await can_connect(f"localhost:{port}", 30)
    assert not await can_connect(f"127.0.0.1:{port}", 30)
    assert not await can_connect("", 30)


async def test_a_port_that_drops_connection_attempts_is_unreachable():
    with socket.create_server(("127.0.0.1", 0), backlog=0) as server:
        address = f"127.0.0.1:{server.getsockname()[1]}"
        for _ in range(1_000):  # the kernel drops attempts once the backlog is full
            if not await can_connect(address, 0.05):
                return
    raise AssertionError("every attempt succeeded")


async def test_an_overloaded_prober_does_not_blame_the_port():
    with socket.create_server(("127.0.0.1", 0)) as server:
        probe = asyncio.ensure_future(can_connect(f"127.0.0.1:{server.getsockname()[1]}", 0.001))
        while not probe.done():
            time.sleep(0.005)  # noqa: ASYNC251 - each iteration of the loop outlasts the timeout
            await asyncio.sleep(0)
        assert probe.result()
