"""The work of the soak. Each round of an activity gets a name that has never been used."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, aclosing, suppress
from dataclasses import dataclass

import httpx

from bench.apps import soak_app as app
from bench.apps.soak_app import RETENTION_MS, SHORT_LIVED, answer_to
from coord.client import Client, TaskState
from coord.pb import output_pb2, task_pb2
from coord.security.channels import aio_channel

PATIENCE_MS = 60_000  # for any one call, so that a busy machine causes no errors
_ACROSS_A_FREEZE_S = 32  # a node freezes its live objects every 30 s
_CALLS_PER_NODE = 15
_CHANNEL_OPTIONS = (("grpc.use_local_subchannel_pool", 1),)  # a connection for each channel


class WrongResultError(Exception):
    """The cluster has answered, and the answer is wrong."""


@dataclass(frozen=True)
class Connections:
    """The clients, which stay open for the whole soak."""

    client: Client
    rival: Client  # competes with `client` for locks
    web: httpx.AsyncClient
    metrics_urls: list[str]


def expect(found: object, expected: object) -> None:
    if found != expected:
        raise WrongResultError(f"expected {expected!r:.80}, but got {found!r:.80}")


async def _cancel(call: Awaitable[object]) -> None:
    """Cancel a call that has nothing to return yet."""
    with suppress(TimeoutError):
        async with asyncio.timeout(0.1):
            found = await call
        raise WrongResultError(f"expected the call to wait, but got {found!r:.80}")


async def _complete(client: Client, name: str) -> None:
    """Complete the task in the queue `name` with a large result."""
    [task] = await client.tasks.claim([name], worker=name, lease_ttl_ms=PATIENCE_MS)
    await client.tasks.complete(task, answer_to(name).encode())


async def queues(to: Connections, name: str) -> None:
    task = await to.client.tasks.submit(name, idempotency_key=name, **SHORT_LIVED)
    await _complete(to.client, name)
    expect(await to.client.tasks.result(task.task_id), answer_to(name).encode())


async def runs(_: Connections, name: str) -> None:
    run = await app.research.options(labels={"order": name}).submit(name)
    await asyncio.sleep(0.5)  # the run is usually suspended by then, and has to replay
    await run.signal(name)
    expect(await run.result(), answer_to(name))


async def failures(to: Connections, name: str) -> None:
    failing, hanging = await app.fail.submit(name), await app.hang.submit(name)
    async with aclosing(to.client.tasks.stream(hanging.task_id)) as output:
        await anext(output)
    await _cancel(hanging.result())
    await hanging.cancel()
    ended = await to.client.tasks.wait([failing.task_id, hanging.task_id])
    expect([task.state for task in ended], [TaskState.DEAD, TaskState.CANCELLED])


async def conversations(_: Connections, name: str) -> None:
    turn = await app.chat.submit(name, name)
    expect(await turn.result(), name.upper())


async def locks(to: Connections, name: str) -> None:
    client, rival = to.client, to.rival
    async with client.locks.lock(name), client.semaphores.hold(name, 1):
        await _cancel(rival.locks.acquire(name, wait_ms=PATIENCE_MS))
        await _cancel(rival.semaphores.acquire(name, 1, wait_ms=PATIENCE_MS))
    async with client.elections.lead(name), client.groups.member(name):
        await _cancel(rival.elections.campaign(name))


async def claims(to: Connections, name: str) -> None:
    await _cancel(to.client.tasks.claim([name], worker=name, wait_ms=PATIENCE_MS))


async def topics(to: Connections, name: str) -> None:
    api = to.client.topics
    await api.create(name, expire_after_ms=RETENTION_MS)
    await api.subscribe(name, name)
    await api.publish(name, name, key=name, message_id=name)
    deliveries = await api.fetch(name, name)
    expect([one.key for one in deliveries], [name])
    await api.ack(deliveries)
    await _cancel(api.fetch(name, name, wait_ms=PATIENCE_MS))


async def keys(to: Connections, name: str) -> None:
    client = to.client
    async with client.leases.hold(PATIENCE_MS) as lease, client.kv.watch(name) as watch:
        revision = await client.kv.put(name, name, lease=lease.id)
        expect((await anext(watch)).key, name.encode())
    # Otherwise the history of keys would grow for a day, until it has 100,000 revisions.
    await client.kv.compact(revision)


async def disconnects(to: Connections, name: str) -> None:
    """Disconnect without releasing a lock, which the cluster frees when the session expires."""
    async with Client(
        to.client.endpoints,
        name=name,
        end_session=False,
        session_ttl_ms=20_000,
        timeout_ms=PATIENCE_MS,
    ) as client:
        expect(await client.locks.acquire(name) is None, False)


async def http(to: Connections, name: str) -> None:
    spec = {"queue": app.QUEUE, "type": "echo", "payload": name}
    submitted = await to.web.post(
        "/coord.v1.Tasks/Submit", json={"tasks": [spec]}, headers={"Idempotency-Key": name}
    )
    task_id = submitted.raise_for_status().json()["tasks"][0]["task_id"]
    events = await to.web.get(f"/events/tasks/{task_id}")
    expect("TASK_STATE_COMPLETED" in events.raise_for_status().text, True)
    waited = await to.web.post("/coord.v1.Tasks/Wait", json={"task_ids": [task_id]})
    expect(waited.raise_for_status().json()["tasks"][0]["result"], answer_to(name))
    (await to.web.get("/task", params={"id": task_id})).raise_for_status()


async def scrapes(to: Connections, _: str) -> None:
    for url in to.metrics_urls:
        (await to.web.get(url)).raise_for_status()


async def long_calls(to: Connections, name: str) -> None:
    """Keep calls and streams open during a freeze, at every node and at `coord web`. Plain gRPC
    channels do not look for the leader, so the followers relay theirs."""
    task = await to.client.tasks.submit(name, **SHORT_LIVED)
    wait = task_pb2.WaitTasksRequest(task_ids=[task.task_id], wait_ms=2 * PATIENCE_MS)
    follow = output_pb2.FollowRequest(begin=[output_pb2.FollowTask(id=1, task_id=task.task_id)])
    async with AsyncExitStack() as answered:
        calls: list[Awaitable[task_pb2.WaitTasksResponse]] = []
        async with AsyncExitStack() as disconnected:
            for address in to.client.endpoints:
                kept, dropped = [
                    await stack.enter_async_context(aio_channel(address, _CHANNEL_OPTIONS))
                    for stack in (answered, disconnected)
                ]
                unary = kept.unary_unary(
                    "/coord.v1.Tasks/Wait",
                    task_pb2.WaitTasksRequest.SerializeToString,
                    task_pb2.WaitTasksResponse.FromString,
                )
                streaming = dropped.stream_stream(
                    "/coord.v1.Output/Follow",
                    output_pb2.FollowRequest.SerializeToString,
                    output_pb2.FollowResponse.FromString,
                )
                for _ in range(_CALLS_PER_NODE):
                    calls.append(unary(wait))
                    stream = streaming()
                    disconnected.callback(stream.cancel)
                    await stream.write(follow)
                    await stream.read()
            for _ in range(_CALLS_PER_NODE):
                events = to.web.stream("GET", f"/events/tasks/{task.task_id}")
                (await disconnected.enter_async_context(events)).raise_for_status()
            await asyncio.sleep(_ACROSS_A_FREEZE_S)
        await _complete(to.client, name)
        for call in calls:
            [finished] = (await call).tasks
            expect(finished.result, answer_to(name).encode())


Activity = Callable[[Connections, str], Awaitable[None]]

# The seconds from the start of one round to the start of the next.
PERIODS_S: dict[Activity, float] = {
    queues: 0.5,
    claims: 1,
    runs: 3,
    http: 3,
    conversations: 3,
    keys: 4,
    locks: 4,
    topics: 4,
    failures: 6,
    disconnects: 6,
    scrapes: 15,
    long_calls: 35,
}
