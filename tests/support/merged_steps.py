"""Workers that record steps continuously, and the calls that a leader receives from followers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

import pytest

from coord.client import ClaimedTask, Client
from coord.client.journal import WRITE
from coord.client.transport.channel import Connection
from coord.client.transport.discovery import Discovery
from coord.common import clock
from coord.node.rpc.call import MERGED_KEY, Call
from tests.support.waiting import eventually


class Received(list[Call]):
    """An interceptor that keeps the journal writes of a node."""

    def __call__(self, path: str, call: Call) -> None:
        if path == WRITE.path:
            self.append(call)

    @property
    def merged(self) -> list[Call]:
        return [call for call in self if MERGED_KEY in call.metadata]


def avoid_the_leader(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make clients call the first follower that works, as a load balancer might."""
    pick = Discovery.pick

    def pick_follower(discovery: Discovery) -> Connection:
        for address in discovery.addresses:
            is_trusted = discovery._suspect_until.get(address, 0.0) <= clock.now_s()
            if is_trusted and address != discovery.leader_address:
                return discovery.connection(address)
        return pick(discovery)

    monkeypatch.setattr(Discovery, "pick", pick_follower)


class Stepper:
    """A client that holds one task. `steps` counts those that were acknowledged."""

    def __init__(self, client: Client, task: ClaimedTask) -> None:
        self.client, self.task, self.steps = client, task, 0

    async def run(self, stopping: asyncio.Event) -> None:
        while not stopping.is_set():
            key = str(self.steps)
            assert await self.client.journal.record(self.task, key, key.encode()) is None
            self.steps += 1
            await asyncio.sleep(0.01)

    def entries(self) -> Iterator[tuple[str, bytes]]:
        return ((str(step), str(step).encode()) for step in range(self.steps))


@asynccontextmanager
async def stepping(endpoints: Any, clients: int) -> AsyncIterator[list[Stepper]]:
    """Record steps while the block runs. No write may fail, and each journal must then have exactly
    the acknowledged steps, in order."""
    async with AsyncExitStack() as stack:
        steppers, stopping = [], asyncio.Event()
        for _ in range(clients):
            client = await stack.enter_async_context(Client(endpoints, timeout_ms=60_000))
            await client.tasks.submit("steps", b"")
            (task,) = await client.tasks.claim(["steps"], lease_ttl_ms=600_000)
            steppers.append(Stepper(client, task))
        async with asyncio.TaskGroup() as group:
            for one in steppers:
                group.create_task(one.run(stopping))
            await progress(steppers)
            yield steppers
            await progress(steppers)
            stopping.set()
        for one in steppers:
            journal = await one.client.journal.read(one.task.task_id)
            assert [(entry.key, entry.outcome) for entry in journal] == list(one.entries())


async def progress(steppers: list[Stepper], steps: int = 5) -> None:
    """Wait until every client has recorded this many more steps."""
    goals = [(one, one.steps + steps) for one in steppers]
    await eventually(lambda: all(one.steps >= goal for one, goal in goals), 90, "more steps")
