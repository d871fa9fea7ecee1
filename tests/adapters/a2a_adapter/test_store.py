"""The A2A store and stream, alone and under the SDK's own server and client."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.support.extras import needs_extra

needs_extra("a2a")

from a2a import types
from a2a.client import ClientConfig, create_client
from a2a.helpers import get_artifact_text, new_raw_artifact, new_text_message
from a2a.server.cluster import ConcurrentTaskModificationError, TaskVersion
from a2a.server.context import ServerCallContext
from a2a.server.tasks import InMemoryTaskStore
from a2a.utils.errors import InternalError, InvalidParamsError

from coord import localcluster
from coord.client import Client
from coord.integrations.a2a import CoordEventStream, CoordTaskStore
from coord.testing import LocalCluster
from tests.support.asgi import served
from tests.support.pages import Page, Shell
from tests.support.rpc import local_node

pytestmark = pytest.mark.slow

WORKING, COMPLETED = types.TaskState.TASK_STATE_WORKING, types.TaskState.TASK_STATE_COMPLETED
CANCELED = types.TaskState.TASK_STATE_CANCELED
ANYONE = ServerCallContext()


def task_in(state: int, name: str = "a/b", **fields: Any) -> Any:
    return types.Task(id=name, status=types.TaskStatus(state=state), **fields)


async def save(store: CoordTaskStore, task: Any, version: Any = TaskVersion.MISSING) -> Any:
    return await store.save(task, event=task, prev=None, prev_version=version, context=ANYONE)


async def test_only_a_cancellation_may_be_stale(cluster: LocalCluster) -> None:
    store = CoordTaskStore(cluster.client)
    with pytest.raises(ConcurrentTaskModificationError):
        await save(store, task_in(CANCELED))
    first = await save(store, task_in(WORKING))
    second = await save(store, task_in(WORKING), first)
    for stale in TaskVersion.MISSING, first:
        with pytest.raises(ConcurrentTaskModificationError):
            await save(store, task_in(COMPLETED), stale)
    third = await save(store, task_in(CANCELED), first)
    assert third.is_after(second)
    assert (await store.get("a/b", ANYONE)).version == third
    with pytest.raises(ConcurrentTaskModificationError):
        await save(store, task_in(CANCELED), third)
    assert len(await cluster.client.leases.list()) == 1


async def test_only_finished_tasks_expire(cluster: LocalCluster) -> None:
    store = CoordTaskStore(cluster.client, retention_ms=60_000)
    await save(store, task_in(COMPLETED, "done"), await save(store, task_in(WORKING, "done")))
    await save(store, task_in(WORKING))
    await cluster.advance(minutes=2)
    assert await store.get("a/b", ANYONE) is not None
    await store.delete("a/b", ANYONE)
    assert await cluster.client.kv.get_prefix("a2a/") == []


async def test_users_do_not_see_each_other(cluster: LocalCluster) -> None:
    store = CoordTaskStore(cluster.client, owner_resolver=lambda context: context.tenant)
    await save(store, task_in(WORKING))
    other = ServerCallContext(tenant="a")
    assert await store.get("a/b", other) is await store.get("b", other) is None
    assert not (await store.list(types.ListTasksRequest(), other)).tasks
    events = CoordEventStream(store).subscribe("a/b", after=TaskVersion.MISSING, context=other)
    assert [event async for event in events] == []


async def test_listings_match_the_reference_store(cluster: LocalCluster) -> None:
    ours, reference = CoordTaskStore(cluster.client), InMemoryTaskStore()
    for number in range(9):
        task = task_in([WORKING, COMPLETED][number % 2], f"n:{number}", context_id=str(number % 3))
        if number:
            task.status.timestamp.FromSeconds(10 - number // 2)
        await save(ours, task)
        await reference.save(task, ANYONE)

    async def pages(store: Any, wanted: dict[str, Any]) -> list[Any]:
        request, found = types.ListTasksRequest(page_size=3, **wanted), []
        while not found or request.page_token:
            page = await store.list(request, ANYONE)
            found.append((page.total_size, list(page.tasks)))
            request.page_token = page.next_page_token
        return found

    for wanted in (
        {},
        {"context_id": "1"},
        {"status": WORKING},
        {"status_timestamp_after": {"seconds": 8}},
    ):
        assert await pages(ours, wanted) == await pages(reference, wanted)
    with pytest.raises(InvalidParamsError):
        await pages(ours, {"page_token": "second"})


async def test_large_tasks_and_events_arrive_whole(cluster: LocalCluster) -> None:
    store, data = CoordTaskStore(cluster.client), random.Random(0).randbytes(4_000_000)
    large = task_in(WORKING, artifacts=[new_raw_artifact(raw=data[:3_000_000], name="file")])
    version = await save(store, large)
    assert (await store.get("a/b", ANYONE)).task == large
    with pytest.raises(ValueError, match="refer to them by URL"):
        await save(
            store, task_in(WORKING, artifacts=[new_raw_artifact(raw=data, name="file")]), version
        )
    await save(store, task_in(COMPLETED), version)
    assert (await store.get("a/b", ANYONE)).task == task_in(COMPLETED)
    async with aclosing(
        CoordEventStream(store).subscribe("a/b", after=TaskVersion.MISSING)
    ) as events:
        assert [(await anext(events)).event for _ in range(2)] == [large, task_in(COMPLETED)]
        await store.delete("a/b", ANYONE)
        assert await anext(events, None) is None


async def test_a_subscriber_behind_the_history_gets_the_current_task(cluster: LocalCluster) -> None:
    store = CoordTaskStore(cluster.client)
    first = await save(store, task_in(WORKING))
    second = await save(store, task_in(WORKING, context_id="new"), first)
    await cluster.client.kv.compact(await cluster.client.kv.put("other", "key"))
    async with aclosing(CoordEventStream(store).subscribe("a/b", after=first)) as events:
        assert (await anext(events)).event.context_id == "new"
        third = await save(store, task_in(COMPLETED), second)
        assert (await anext(events)).version == third


async def converse(endpoints: Any, fault: Callable[[], Awaitable[None]]) -> None:
    """Start a task on one replica and follow it on the other, through a fault."""
    guide = Page("guides/frameworks/mcp.md", "Replicate an A2A server").module()

    async def say(agent: Any, text: str, **ids: str) -> list[Any]:
        message = new_text_message(text, role=types.Role.ROLE_USER, **ids)
        return [one async for one in agent.send_message(types.SendMessageRequest(message=message))]

    async with (
        Client(endpoints, timeout_ms=60_000) as one,
        Client(endpoints, timeout_ms=60_000) as other,
        served(partial(guide.create_app, one)) as first_url,
        served(partial(guide.create_app, other)) as second_url,
        httpx.AsyncClient(trust_env=False, verify=False, timeout=120) as http,
    ):
        config = ClientConfig(httpx_client=http)
        first, second = (
            await create_client(first_url, config),
            await create_client(second_url, config),
        )
        watched, moved, dropped = [(await say(first, "Hi"))[0].task for _ in range(3)]
        events = second.subscribe(types.SubscribeToTaskRequest(id=watched.id))
        assert (await anext(events)).task.status.state == types.TaskState.TASK_STATE_INPUT_REQUIRED
        await fault()
        await say(first, "Ada", task_id=watched.id, context_id=watched.context_id)
        seen = [event async for event in events if not event.HasField("task")]
        assert [event.WhichOneof("payload") for event in seen] == [
            "artifact_update",
            "status_update",
        ]
        assert get_artifact_text(seen[0].artifact_update.artifact) == "Hello, Ada"
        assert seen[1].status_update.status.state == COMPLETED

        events = first.subscribe(types.SubscribeToTaskRequest(id=moved.id))  # where it began
        await anext(events)
        await say(second, "Bob", task_id=moved.id, context_id=moved.context_id)
        assert [event async for event in events][-1].status_update.status.state == COMPLETED
        done = await first.get_task(types.GetTaskRequest(id=moved.id))
        assert (done.status.state, get_artifact_text(done.artifacts[0])) == (
            COMPLETED,
            "Hello, Bob",
        )
        await second.cancel_task(types.CancelTaskRequest(id=dropped.id))
        listed = await first.list_tasks(types.ListTasksRequest())
        states = {task.id: task.status.state for task in listed.tasks}
        assert states == {watched.id: COMPLETED, moved.id: COMPLETED, dropped.id: CANCELED}


async def test_two_replicas_of_the_guide_share_their_tasks() -> None:
    async with local_node() as node:
        await converse(node.address, partial(asyncio.sleep, 0))


async def test_a_shutdown_ends_a_subscription_with_an_error() -> None:
    guide = Page("guides/frameworks/mcp.md", "Replicate an A2A server").module()
    message = new_text_message("Hi", role=types.Role.ROLE_USER)
    async with (
        local_node() as node,
        Client(node.address) as client,
        httpx.AsyncClient(trust_env=False, verify=False, timeout=120) as http,
    ):
        async with served(partial(guide.create_app, client)) as url:
            agent = await create_client(url, ClientConfig(httpx_client=http))
            sent = [x async for x in agent.send_message(types.SendMessageRequest(message=message))]
            events = agent.subscribe(types.SubscribeToTaskRequest(id=sent[0].task.id))
            await anext(events)
        with pytest.raises(InternalError, match="Subscribe to the task again"):
            await anext(events)


async def test_the_guide_refuses_a_costly_request_before_parsing(cluster: LocalCluster) -> None:
    guide = Page("guides/frameworks/mcp.md", "Replicate an A2A server").module()
    transport = httpx.ASGITransport(guide.create_app(cluster.client, "http://test"))
    parts = "[" + "{}," * 100_000 + "{}]"
    async with httpx.AsyncClient(transport=transport, base_url="http://test") as http:
        for body, status in (parts, 413), (parts.encode("utf-16"), 400), (" " * (6 << 20), 413):
            assert (await http.post("/", content=body)).status_code == status


@pytest.mark.long
@pytest.mark.integration
async def test_two_replicas_serve_through_a_leader_kill(tmp_path: Path) -> None:
    cluster = localcluster.LocalCluster(
        tmp_path / "cluster", nodes=3, base_port=localcluster.free_base_port(3)
    )

    async def kill_leader() -> None:
        await asyncio.to_thread(lambda: cluster.kill(cluster.wait_for_leader()))

    try:
        await asyncio.to_thread(cluster.up, 120_000)
        await converse(cluster.endpoints, kill_leader)
    finally:
        await asyncio.to_thread(cluster.down, 0, wipe=True)


async def test_coord_erase_removes_an_owner(cluster: LocalCluster) -> None:
    client, left = cluster.client, []
    for owner in "ann/1", "ann":
        left = await client.kv.get_prefix("a2a/")
        await save(CoordTaskStore(client, owner_resolver=lambda _, o=owner: o), task_in(WORKING))
    await Shell(client.endpoints).run("coord erase --thread a2a:ann --yes")
    assert await client.kv.get_prefix("a2a/") == left != []
