"""Closing a stream cancels no read or write that is in progress.

grpcio does not free the native buffers of such an operation, and no count of Python's objects shows
that leak. Cancelling the call itself is safe."""

from __future__ import annotations

import asyncio
from contextlib import aclosing, suppress

import pytest

from coord.client import Client
from coord.testing import transport
from tests.support.rpc import local_node
from tests.support.virtual_time import on_virtual_time

pytestmark = on_virtual_time


async def watch(client: Client) -> None:
    async with client.kv.watch("k"):
        await asyncio.sleep(1)


async def follow(client: Client) -> None:
    task = await client.tasks.submit("q")
    with suppress(TimeoutError):
        async with asyncio.timeout(1), aclosing(client.tasks.stream(task.task_id)) as output:
            await anext(output)


@pytest.mark.parametrize("use", [watch, follow])
async def test_no_operation_is_cancelled(monkeypatch: pytest.MonkeyPatch, use) -> None:
    begun, cancelled = [], []

    def spy_on(name: str) -> None:
        real = getattr(transport._StreamCall, name)

        async def operation(call, *arguments):
            begun.append(name)
            try:
                await asyncio.sleep(0.001)
                return await real(call, *arguments)
            except asyncio.CancelledError:
                cancelled.append(name)
                raise

        monkeypatch.setattr(transport._StreamCall, name, operation)

    spy_on("read")
    spy_on("write")
    async with local_node() as node, Client(node.address) as client:
        await use(client)
        await asyncio.sleep(1)
        assert (set(begun), cancelled) == ({"read", "write"}, [])
