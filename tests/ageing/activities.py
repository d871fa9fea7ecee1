"""Ordinary uses of a cluster. Each takes a name that was never used before, and deletes only what
the manual says stays until it is deleted."""

from __future__ import annotations

import asyncio
import itertools
import os
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from contextlib import aclosing, suppress
from typing import Any

import pytest

from coord.client import Client, CoordError, LimitBudget, Rate
from tests.ageing import application as app
from tests.ageing.application import DAY_MS

Activity = Callable[[Client, str], Awaitable[None]]
ACTIVITIES: dict[str, Activity] = {}
_numbers = itertools.count(1)


def activity(function: Activity) -> Activity:
    ACTIVITIES[function.__name__] = function
    return function


async def repeat(activities: Iterable[Activity], client: Client, rounds: int) -> None:
    for _ in range(rounds):
        await asyncio.gather(*(one(client, f"name-{next(_numbers):06}") for one in activities))


async def finish(starting: Awaitable[Any]) -> None:
    await (await starting).result(timeout_ms=120_000)


async def abandon(*calls: Awaitable[object]) -> None:
    """Cancel calls that wait, as a caller's own timeout does."""
    with suppress(TimeoutError):
        await asyncio.wait_for(asyncio.gather(*calls), 0.05)


async def read(stream: AsyncGenerator[object]) -> None:
    async with aclosing(stream):
        async for _ in stream:
            pass


@activity
async def tasks(client: Client, name: str) -> None:
    await finish(app.echo.options(idempotency_key=name, labels={name: name}).submit(name * 500))
    await finish(app.echo_in_a_thread.submit(name))
    await client.tasks.wait([(await app.fail.submit(name)).task_id])


@activity
async def keyed_tasks(client: Client, name: str) -> None:
    await finish(app.keyed.submit(name))
    await finish(app.keyed.submit(name))  # from the cache
    await app.debounced.submit(name)
    await finish(app.debounced.submit(name))


@activity
async def durable_calls(client: Client, name: str) -> None:
    await finish(app.take_steps.submit(name))
    await finish(app.share.submit(name))


@activity
async def children_and_workflows(client: Client, name: str) -> None:
    await finish(app.call_children.submit(name))
    await finish(app.fan_out.start(name, id=name, attributes={name: name}))
    await finish(app.budgeted.start(name, id=f"{name}-budgeted"))


@activity
async def signals_and_approvals(client: Client, name: str) -> None:
    run = await app.ask.submit(name)
    await run.signal(name, 1)
    await run.wait_for_approval(name)
    await run.decide(name)
    await run.result()


@activity
async def cancelled_runs(client: Client, name: str) -> None:
    run = await app.hang.submit(name)
    await abandon(run.result(), read(run.stream()), read(run.stream_tree()))
    await run.cancel()


@activity
async def budgets_and_output(client: Client, name: str) -> None:
    await client.limits.set("money", budget=LimitBudget(100, period_ms=DAY_MS), by="user")
    await client.limits.set(name, rate=Rate(10))
    run = await app.spend.options(limits={"money": 1, name: 1}, labels={"user": name}).submit(name)
    await asyncio.gather(read(run.stream()), read(run.stream_tree()))
    await client.limits.delete(name)


@activity
async def deleted_queues(client: Client, name: str) -> None:
    await client.tasks.submit(name, b"")
    (task,) = await client.tasks.claim([name], wait_ms=60_000)
    await client.tasks.complete(task)
    await client.queues.delete(name, force=True)


@activity
async def claims_that_a_limit_holds_back(client: Client, name: str) -> None:
    if "narrow" not in [limit.name for limit in await client.limits.list()]:
        await client.limits.set("narrow", slots=1)
    await client.tasks.submit(name, b"", limits={"narrow": 2})
    assert not await client.tasks.claim([name], wait_ms=50)
    await client.queues.delete(name, force=True)


@activity
async def cancelled_claims(client: Client, name: str) -> None:
    await abandon(client.tasks.claim([name], wait_ms=60_000, worker=name))


@activity
async def workers(client: Client, name: str) -> None:
    async with Client(kind="worker", name=name, queues=[name]) as worker:
        await worker.workers.offer(types=[name], labels={name: name}, slots=1)
        async with worker.tasks.work([name], worker=name) as work:
            await work.connected()


@activity
async def schedules(client: Client, name: str) -> None:
    await client.schedules.put(name, "0 * * * *", task=app.echo.spec(name))
    await client.schedules.trigger(name)
    await client.schedules.delete(name)


@activity
async def locks(client: Client, name: str) -> None:
    async with (
        client.locks.lock(name),
        client.semaphores.hold(name, 1),
        client.elections.lead(name),
        client.groups.member(name),
    ):
        await abandon(
            client.locks.acquire(name, holder="second", wait_ms=60_000),
            read(client.elections.observe(name)),
            client.barriers.wait(name, 2),
        )


@activity
async def keys_and_watches(client: Client, name: str) -> None:
    async with client.kv.watch(name) as watch, client.leases.hold() as lease:
        await client.kv.put(name, name, lease=lease.id)
        await anext(watch)
    await abandon(client.boards.named(name).watch(name))


@activity
async def topics(client: Client, name: str) -> None:
    await client.topics.create(name, expire_after_ms=DAY_MS)
    await client.topics.subscribe(name, name)
    await client.topics.publish(name, name, message_id=name, key=name)
    await client.topics.ack(await client.topics.fetch(name, name))
    await abandon(read(client.topics.consume(name, name)), read(client.topics.follow(name)))


@activity
async def subscribers(client: Client, name: str) -> None:
    await client.topics.publish("orders", f'"{name}"'.encode(), message_id=name, key=name)


@activity
async def mailboxes_and_chats(client: Client, name: str) -> None:
    await client.mailboxes.request(f"cart/{name}", name)
    await client.mailboxes.send(name, name)
    await client.mailboxes.receive(name)
    await client.mailboxes.delete(name, force=True)
    await client.mailboxes.delete(f"cart/{name}", force=True)
    await finish(app.chat.submit(name, "hi"))


@activity
async def blobs(client: Client, name: str) -> None:
    await client.blobs.put(name, os.urandom(5_000))
    await client.blobs.get(name)
    await client.blobs.delete(name)


@activity
async def users_and_tokens(client: Client, name: str) -> None:
    await client.auth.put_user(name, ["submitter"])
    await client.auth.create_token(name, ttl_ms=60_000)
    await client.auth.delete_user(name)


@activity
async def clients_and_namespaces(client: Client, name: str) -> None:
    async with Client(name=name, namespace=name) as other:
        await locks(other, name)
        await deleted_queues(other, name)


@activity
async def errors(client: Client, name: str) -> None:
    for get in (client.queues.get, client.workflows.get, client.topics.get, client.tasks.get):
        with pytest.raises(CoordError):
            await get(name)
