"""Workers and what they offer, at a real node."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from agentnode import AsyncTaskContext, Registry, ServiceFault, TaskContext, Worker
from agentnode.runners.in_process import RegistryRunner
from coord.client import Breaker, Budget, Client, FailedPreconditionError, TaskState
from tests.support.agentnode import config
from tests.support.rpc import local_node
from tests.support.waiting import eventually


@asynccontextmanager
async def worker(address: str, registry: Registry, **changes: Any) -> AsyncIterator[Client]:
    """The client of a worker that serves during the block."""
    settings = config(**changes)
    async with Client(address, kind="worker", queues=settings.queues, slots=2) as client:
        serving = Worker(client, RegistryRunner(registry), settings)
        running = asyncio.create_task(serving.run())
        try:
            yield client
        finally:
            serving.stop()
            serving.stop()
            await asyncio.wait_for(running, 15)


async def test_resources_stay_taken_while_a_cancelled_handler_runs() -> None:
    started, ended, registry = threading.Event(), threading.Event(), Registry()

    @registry.task()
    def stubborn(_: object) -> None:
        started.set()
        ended.wait(30)

    registry.task("quick")(lambda _: 1)
    options = {"resources": {"gpu": 1}, "cancel_grace_ms": 10}
    async with local_node() as node, worker(node.address, registry, **options) as client:
        first = await client.tasks.submit("q", type="stubborn", resources={"gpu": 1})
        await eventually(started.is_set)
        await client.tasks.cancel(first.task_id)
        (offer,) = await client.workers.list()
        while "gpu" in offer.resources:
            await asyncio.sleep(0.02)
            (offer,) = await client.workers.list()
        second = await client.tasks.submit("q", type="quick", resources={"gpu": 1})
        (blocker,) = (await client.tasks.explain(second.task_id)).blocked_by
        assert blocker.kind == "placement"
        ended.set()
        assert await client.tasks.result(second.task_id, timeout_ms=10_000) == b"1"


async def test_an_offer_outlives_its_session() -> None:
    registry = Registry()
    registry.task("work")(lambda _: 1)
    async with (
        local_node() as node,
        worker(node.address, registry, resources={"gpu": 1}) as client,
        Client(node.address) as other,
    ):
        task = await other.tasks.submit("q", type="work", resources={"gpu": 1})
        await other.tasks.result(task.task_id, timeout_ms=10_000)
        first = client.session_id
        await other.sessions.close(first)
        task = await other.tasks.submit("q", type="work", resources={"gpu": 1})
        await other.tasks.result(task.task_id, timeout_ms=10_000)
        assert client.session_id not in {0, first}


async def test_handlers_hold_a_limit_for_a_part_of_their_work() -> None:
    registry, inside, most = Registry(), [0], [0]

    def enter() -> None:
        inside[0] += 1
        most[0] = max(most[0], inside[0])

    @registry.task()
    async def asks(_: object, ctx: AsyncTaskContext) -> int:
        async def call() -> None:
            async with ctx.limit("api"):
                enter()
                await asyncio.sleep(0.01)
                inside[0] -= 1

        await asyncio.gather(*[call() for _ in range(5)])
        return most[0]

    @registry.task()
    def blocks(_: object, ctx: TaskContext) -> int:
        with ctx.limit("api", cost=2):
            enter()
            time.sleep(0.01)
            inside[0] -= 1
        return most[0]

    async with local_node() as node, worker(node.address, registry) as client:
        await client.limits.set("api", slots=2)
        tasks = [await client.tasks.submit("q", type=one) for one in ("asks", "blocks") * 3]
        for task in tasks:
            assert await client.tasks.result(task.task_id, timeout_ms=10_000) in {b"1", b"2"}
        assert (await client.limits.get("api")).in_use == 0


async def test_charges_and_faults_reach_the_limits() -> None:
    registry = Registry()

    @registry.task()
    def spend(_: object, ctx: TaskContext) -> None:
        ctx.charge("usd", 7)
        raise ServiceFault

    async with local_node() as node, worker(node.address, registry) as client:
        await client.limits.set("usd", budget=Budget(100))
        await client.limits.set("bank", breaker=Breaker(500, 1, 60_000))
        task = await client.tasks.submit("q", limits={"usd": 50, "bank": 1}, max_attempts=1)
        (ended,) = await client.tasks.wait([task.task_id])
        assert ended.state is TaskState.DEAD
        assert (await client.limits.get("usd")).spent == 7
        assert (await client.limits.get("bank")).breaker_state == "open"
        task = await client.tasks.submit("q", limits={"bank": 1})
        (blocker,) = (await client.tasks.explain(task.task_id)).blocked_by
        assert (blocker.kind, blocker.name) == ("breaker", "bank")


async def test_what_could_never_run_is_refused_if_asked() -> None:
    async with local_node() as node, Client(node.address) as client:
        await client.tasks.submit("q", requires=["moon"])
        with pytest.raises(FailedPreconditionError) as error:
            await client.tasks.submit("q", requires=["moon"], refuse_infeasible=True)
        assert error.value.reason == "INFEASIBLE"
