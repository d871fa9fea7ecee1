"""Outages that begin at a chosen call of a command or a tool, on a LocalCluster."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable
from typing import Any

import pytest

from coord.client import Client
from coord.client.transport.channel import Connection
from coord.client.transport.errors import from_reason
from coord.testing import LocalCluster


class Calls:
    """Counts the calls of all clients except the cluster's own. After the store has applied call
    number `at`, `then` runs, and that call and all others fail for `outage_s`."""

    def __init__(self, cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch) -> None:
        self.arm(-1, 0)
        call, now_s = Connection.call, asyncio.get_running_loop().time
        observer = cluster.client._discovery.access

        async def faulty(connection: Connection, *args: Any) -> Any:
            if connection._access is observer:
                return await call(connection, *args)
            if now_s() < self._until_s:
                raise from_reason("UNREACHABLE", "injected")
            reply = await call(connection, *args)
            if next(self._numbers) != self._at:
                return reply
            self.hit, self._until_s = True, now_s() + self._outage_s
            self._then()
            await asyncio.sleep(0.001)  # a cancellation reaches its target before the reply does
            raise from_reason("OUTCOME_UNKNOWN", "injected")

        monkeypatch.setattr(Connection, "call", faulty)

    def arm(self, at: int, outage_s: float, then: Callable[[], object] = lambda: None) -> None:
        self._at, self._outage_s, self._then = at, outage_s, then
        self._numbers, self._until_s, self.hit = itertools.count(), 0.0, False


async def held(client: Client) -> list[str]:
    locks = [one.name for one in await client.locks.list() if one.held or one.waiter_count]
    tasks = [one for one in await client.sessions.list() if one.tasks_held]
    return [*locks, *["a task"] * len(tasks)]
