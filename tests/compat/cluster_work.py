"""Work of every kind that release 0.1.0 knew, for the recordings of `cluster_recorder.py`.

Every release starts it, and this build finishes it. The recorded effects need the handlers here to
stay as they are."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial
from typing import Any

from agentnode import (
    PermanentError,
    Registry,
    RegistryRunner,
    SideEffectNotDoneError,
    UnfinishedSideEffectError,
    Worker,
    WorkerConfig,
)
from coord.client import Client, TaskState

DAY_MS, SOON_MS = 86_400_000, 600_000
LARGE = {f"k{number}": f"{number} ".encode() * 150_000 for number in range(3)}
HANDLERS = ("order", "undecided", "declined", "running")

registry = Registry()
paid: list[str] = []  # the steps and effects that this process has run
outage: set[str] = set()  # not empty while a release records
background: list[asyncio.Task[Any]] = []  # the calls and workers that a recording interrupts


async def pay(what: str) -> str:
    paid.append(what[:20])
    return what


async def print_label() -> bytes:
    return (await pay("label")).encode() + b"\xff"


async def pay_unless_down(error: Exception) -> str:
    if outage:
        raise error
    return await pay(str(error))


@registry.task("order")
async def order(payload: Any, ctx: Any) -> list[Any]:
    receipt = await ctx.once("charge", partial(pay, "charge"))
    label = await ctx.once("label", print_label)
    if outage:
        ctx.save_checkpoint({"page": 7})
        await ctx.flush()
        raise PermanentError("the provider is down")
    return [receipt, label.hex(), ctx.checkpoint_json()]


@registry.task("undecided")
async def undecided(payload: Any, ctx: Any) -> str:
    try:
        return await ctx.once("wire", partial(pay_unless_down, PermanentError("wire")))
    except UnfinishedSideEffectError:
        return "unfinished"


@registry.task("declined")
async def declined(payload: Any, ctx: Any) -> str:
    return await ctx.once("card", partial(pay_unless_down, SideEffectNotDoneError("card")))


@registry.task("running")
async def running(payload: Any, ctx: Any) -> str:
    receipt = await ctx.once("deposit", partial(pay, "deposit"))
    if outage:
        outage.add("running")
        await asyncio.Event().wait()
    return receipt


async def until(condition: Callable[[], Awaitable[bool]]) -> None:
    async with asyncio.timeout(60):
        while not await condition():  # noqa: ASYNC110 - the state is in the cluster
            await asyncio.sleep(0.05)


async def has_state(client: Client, task_id: str, state: TaskState) -> bool:
    return (await client.tasks.get(task_id)).state is state


def worker_of(client: Client, handlers: Registry, queue: str) -> Worker:
    config = WorkerConfig((queue,), slots=16, lease_ttl_ms=SOON_MS)
    return Worker(client, RegistryRunner(handlers), config)


@asynccontextmanager
async def working(client: Client, handlers: Registry, queue: str) -> AsyncIterator[None]:
    worker = worker_of(client, handlers, queue)
    running = asyncio.create_task(worker.run())
    try:
        yield
    finally:
        worker.stop()
        await running


async def start_handlers(client: Client, worker: Client) -> dict[str, str]:
    """Leave effects that are done, begun and withdrawn, and a handler that is still running."""

    async def is_running() -> bool:
        return "running" in outage

    ids = {}
    for name in HANDLERS:
        attempts = 5 if name == "running" else 1
        task = await client.tasks.submit("effects", b"{}", type=name, max_attempts=attempts)
        ids[name] = task.task_id
    background.append(asyncio.create_task(worker_of(worker, registry, "effects").run()))
    for name in HANDLERS[:-1]:
        await until(partial(has_state, client, ids[name], TaskState.DEAD))
    await until(is_running)
    return ids


async def start_plain_tasks(client: Client) -> dict[str, Any]:
    tasks, found = client.tasks, {}
    for name in ("ready", "claimed", "completed", "cancelled", "scheduled", "failed", "paused"):
        delay_ms = SOON_MS if name == "scheduled" else 0
        task = await tasks.submit(name, b"in", idempotency_key="k", delay_ms=delay_ms)
        found[name] = task.task_id
    found["urgent"] = (await tasks.submit("ready", b"in", priority=5, labels={"a": "b"})).task_id
    await client.queues.pause("paused")
    await tasks.cancel(found["cancelled"])
    await tasks.complete((await tasks.claim(["completed"]))[0], b"out")
    await tasks.fail((await tasks.claim(["failed"]))[0], "try later", retry_after_ms=SOON_MS)
    (held,) = await tasks.claim(["claimed"], lease_ttl_ms=DAY_MS)
    for key, payload in LARGE.items():
        found[key] = (await tasks.submit("large", payload, idempotency_key=key)).task_id
    return {**found, "task_token": held.fencing_token}


async def store_data(client: Client, other: Client) -> dict[str, Any]:
    """Leave keys with a partly compacted history, and a lock for which `other` waits."""

    async def has_waiter() -> bool:
        found = await client.locks.get("report")
        return found is not None and len(found.waiters) == 1

    revisions = [await client.kv.put("kept", value) for value in (b"0", b"1", b"2")]
    await client.kv.compact(revisions[1])
    await client.kv.put("deleted", b"")
    await client.kv.delete("deleted")
    lock = await client.locks.acquire("report")
    assert lock is not None
    background.append(asyncio.create_task(other.locks.acquire("report", wait_ms=DAY_MS)))
    await until(has_waiter)
    return {
        "revisions": revisions,
        "lock_token": lock.fencing_token,
        "holder": client.session_id,
        "waiter": other.session_id,
    }
