"""A program of the last release that stays connected while its cluster is upgraded.

It starts the work of `in_flight.py`, and what those recordings lack, such as blocked calls and a
running handler. It prints the ids, waits for a line of input, and checks that its calls continue.
The parked runs are left to a newer worker."""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

from agentnode import (
    Agent,
    Context,
    Node,
    PermanentError,
    RegistryRunner,
    Result,
    Worker,
    WorkerConfig,
    WorkflowEnd,
    wait_for,
)
from agentnode.sdk.connections import provided
from coord.client import Budget, Client, Rate, TaskSpec, TaskState
from tests.compat.in_flight import (
    DAY_MS,
    paid,
    pay,
    start_handlers,
    start_plain_tasks,
    store_data,
    until,
)

WAIT_MS = 600_000

agent = Agent(queue="live", version="v1")
upgraded = asyncio.Event()


async def think() -> str:
    await pay("think")
    await upgraded.wait()
    return "thought"


@agent.task()
async def busy(ctx: Context) -> list[Any]:
    async with ctx.limit("model"):
        return [await ctx.step(think), ctx.attempt]


@agent.task(durable_output=True)
async def speak(ctx: Context) -> None:
    ctx.emit("before")
    await ctx.publish("speeches", "begun")
    await ctx.wait("continue")
    ctx.emit("after")


@agent.task()
async def book() -> str:
    return await pay("book")


@agent.task()
async def ship(booking: str) -> None:
    raise PermanentError("out of stock")


@agent.task()
async def refund(ctx: Context, booking: str) -> None:
    await ctx.step(pay, "refund begun")
    await ctx.wait("continue")
    await ctx.step(pay, "refunded")


@agent.task()
async def close(end: WorkflowEnd) -> None:
    await pay("closed")


@agent.workflow(on_exit=close)
def saga() -> Node[None]:
    return ship.node(book.node().compensate(refund))


@agent.task()
async def improve(ctx: Context, text: str) -> Result[str]:
    if text == "a!":
        await ctx.wait("continue")
    return Result(f"{text}!", facts={"good": text == "a!!"})


@agent.workflow()
def polish(text: str) -> Node[str]:
    better = improve.node(text)
    return better.loop(until=better.facts["good"], max_iterations=5)


@agent.workflow()
def invoice() -> Node[Any]:
    return wait_for("paid")


@asynccontextmanager
async def working(client: Client) -> AsyncIterator[None]:
    worker = Worker(client, RegistryRunner(agent.registry), WorkerConfig(("live",), slots=16))
    running = asyncio.create_task(worker.run())
    try:
        yield
    finally:
        upgraded.set()  # after a failed check, too
        worker.stop()
        await running


@asynccontextmanager
async def handlers(client: Client) -> AsyncIterator[str]:
    """One handler stays inside a step. A stream, a compensation and a loop park halfway."""

    async def is_halfway() -> bool:
        parked = await client.tasks.list("live", [TaskState.SUSPENDED])
        return len(parked) == 3 and "think" in paid

    await client.limits.set("model", slots=1)
    async with working(client):
        running, speech = await busy.submit(), await speak.submit()
        await client.deployments.set("v1")
        await saga.start(id="saga")
        await polish.start("a", id="loop")
        await invoice.start(id="invoice")
        await until(is_halfway)
        result = asyncio.create_task(client.tasks.result(running.task_id, WAIT_MS))
        yield speech.task_id
        assert (await client.limits.get("model")).in_use == 1
        upgraded.set()
        assert json.loads(await result) == ["thought", 1]
        assert paid.count("think") == 1


@asynccontextmanager
async def waiters(client: Client, other: Client) -> AsyncIterator[None]:
    """Holders keep their grants, and the calls that wait for them succeed."""

    async def all_wait() -> bool:
        kinds = (client.locks, client.semaphores, client.elections, client.barriers)
        found = [await kind.get("busy") for kind in kinds]
        return all(one is not None and one.waiter_count == 1 for one in found)

    reader = await client.locks.acquire("busy", shared=True)
    permit = await client.semaphores.acquire("busy", 1)
    leader = await client.elections.campaign("busy")
    await client.groups.join("busy", "here")
    calls = [
        asyncio.create_task(call)
        for call in (
            other.locks.acquire("busy", wait_ms=WAIT_MS),
            other.semaphores.acquire("busy", 1, wait_ms=WAIT_MS),
            other.elections.campaign("busy"),
            other.barriers.wait("busy", 2, wait_ms=WAIT_MS),
        )
    ]
    await until(all_wait)
    yield
    assert not any(call.done() for call in calls), calls
    assert [one.value for one in await client.groups.members("busy")] == [b"here"]
    await client.kv.put("fenced", b"", fence=leader.fence)
    await client.locks.release(reader)
    await client.semaphores.release(permit)
    await client.elections.resign(leader)
    await client.barriers.wait("busy", 2)
    assert all(await asyncio.gather(*calls))


@asynccontextmanager
async def held_back_tasks(client: Client) -> AsyncIterator[None]:
    """A gang, an ordered key, a rate, a budget and a backoff still hold their tasks back."""
    tasks = client.tasks
    await client.limits.set("daily", rate=Rate(1, DAY_MS))
    await client.limits.set("tokens", budget=Budget(10))
    await tasks.submit_gang([TaskSpec("gang", b"")] * 2)
    for payload in (b"1", b"2"):
        await tasks.submit("ordered", payload, concurrency_key="k", concurrency_strategy="ordered")
        await tasks.submit("daily", payload, limits={"daily": 1, "tokens": 1})
    (first,) = await tasks.claim(["ordered"], lease_ttl_ms=DAY_MS)
    (failing,) = await tasks.claim(["daily"])
    await tasks.fail(failing, "later", charges={"tokens": 7}, retry_after_ms=WAIT_MS)
    assert (await client.limits.get("tokens")).spent == 7
    yield
    assert not await tasks.claim(["gang", "ordered", "daily"])
    assert (await tasks.get(failing.task_id)).state is TaskState.SCHEDULED
    assert (await client.limits.get("tokens")).spent == 7
    await tasks.complete(first, b"")
    assert [one.payload for one in await tasks.claim(["ordered"])] == [b"2"]
    async with Client(client.endpoints) as worker:
        await worker.workers.offer(slots=2)
        assert len(await worker.tasks.claim(["gang"], max_tasks=2, wait_ms=30_000)) == 2


@asynccontextmanager
async def watched_writes(client: Client) -> AsyncIterator[None]:
    """An open watch and a subscription see every write once, in order."""
    written: list[int] = []
    stopping = asyncio.Event()

    async def write() -> None:
        while not stopping.is_set():
            written.append(await client.kv.put("watched", b""))
            await client.topics.publish("writes", written[-1])
            await asyncio.sleep(0.25)

    await client.topics.subscribe("writes", "reader")
    async with client.kv.watch("watched") as watch:
        writing = asyncio.create_task(write())
        yield
        stopping.set()
        await writing
        for revision in written:
            assert (await anext(watch)).revision == revision
            (delivery,) = await client.topics.fetch("writes", "reader")
            assert delivery.json() == revision
            await client.topics.ack(delivery)


async def main(endpoints: str) -> None:
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        starter, client, other, worker = [
            await enter(Client(endpoints, timeout_ms=60_000)) for _ in range(4)
        ]
        stack.enter_context(provided(lambda: starter))
        facts: dict[str, Any] = await start_handlers(starter)
        facts |= await start_plain_tasks(client) | await store_data(client)
        await client.schedules.put(
            "ticks", every_ms=1_000, task=TaskSpec("ticks", b""), catch_up_ms=WAIT_MS
        )
        facts["speech"] = await enter(handlers(worker))
        await enter(waiters(client, other))
        await enter(held_back_tasks(client))
        await enter(watched_writes(client))
        print(json.dumps(facts), file=sys.__stdout__, flush=True)
        await asyncio.to_thread(sys.stdin.readline)
