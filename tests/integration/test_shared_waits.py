"""Concurrent waits for single tasks share their polls, and still end independently."""

import asyncio

import pytest

from coord.client import (
    Client,
    CoordError,
    DeadlineError,
    NotFoundError,
    PermissionDeniedError,
    RetentionPolicy,
    TaskSpec,
)
from coord.client.transport import shared_waits
from coord.client.transport.channel import Connection
from coord.node.rpc.streams import calls
from coord.storage.values.errors import ValueUnavailableError
from coord.storage.values.front import Values
from tests.support.faults import endpoints, running_cluster
from tests.support.rpc import local_node
from tests.support.virtual_time import now_s, on_virtual_time


class Polls:
    """Counts a client's open polls, and lets a test change or refuse them."""

    def __init__(self):
        self.open = 0
        self.delay_s = 0
        self.intercept = lambda request: None


@pytest.fixture
def polls(monkeypatch):
    polls, call = Polls(), Connection.call

    async def counted(self, method, request, *args):
        if not method.path.endswith("Tasks/Wait"):
            return await call(self, method, request, *args)
        polls.intercept(request)
        polls.open += 1
        try:
            return await asyncio.sleep(polls.delay_s, await call(self, method, request, *args))
        finally:
            polls.open -= 1

    monkeypatch.setattr(Connection, "call", counted)
    return polls


@pytest.fixture
async def client():
    async with local_node() as node, Client(node.address, timeout_ms=5_000) as made:
        yield made


async def submit(client, count=20):
    return [one.task_id for one in await client.tasks.submit_many([TaskSpec("q", b"in")] * count)]


async def as_completed(client, task_id, **options):
    (task,) = [one async for one in client.tasks.as_completed([task_id], **options)]
    return task


async def wait(client, task_id):
    (task,) = await client.tasks.wait([task_id], timeout_ms=100_000)
    return task


def start(client, ids, how=as_completed, **options):
    return [asyncio.create_task(how(client, one, **options)) for one in ids]


async def check_each_ends_with_its_task(client, ids, waits):
    await asyncio.sleep(1)
    for task_id, waiting in zip(ids, waits, strict=True):
        assert not waiting.done()
        await client.tasks.cancel(task_id)
        task = await asyncio.wait_for(waiting, 0.2)
        assert (task.task_id, task.finished) == (task_id, True)


@on_virtual_time
@pytest.mark.parametrize("how", [as_completed, wait])
async def test_more_waits_than_a_stream_has_calls(client, monkeypatch, how):
    monkeypatch.setattr(calls, "_MAX_OPEN_CALLS", 16)
    ids = await submit(client, 50)
    await check_each_ends_with_its_task(client, ids, start(client, ids, how))


@on_virtual_time
async def test_waits_that_begin_one_by_one_are_collected(client, polls, monkeypatch):
    monkeypatch.setattr(shared_waits, "_MANY_POLLS", 2)
    ids, waits = await submit(client, 50), []
    for task_id in ids:
        waits += start(client, [task_id])
        await asyncio.sleep(0.005)
    await asyncio.sleep(1)
    assert polls.open <= 16
    await check_each_ends_with_its_task(client, ids, waits)


@on_virtual_time
async def test_a_wait_that_fails_does_not_affect_its_group(client):
    ids = await submit(client)
    waits = start(client, ids)
    unknown, cancelled = start(client, ["t999999", ids[-1]])
    (impatient,) = start(client, ids[-1:], wait_ms=3_000)
    with pytest.raises(NotFoundError, match="t999999"):
        await unknown
    with pytest.raises(DeadlineError):
        await impatient
    cancelled.cancel()
    await check_each_ends_with_its_task(client, ids, waits)


@on_virtual_time
@pytest.mark.parametrize(("bad", "error"), [("t999999", PermissionDeniedError), (7, TypeError)])
async def test_a_refused_poll_fails_only_the_wait_that_caused_it(client, polls, bad, error):
    def refuse(request):
        if "t999999" in request.task_ids:
            raise PermissionDeniedError("another user's queue", "PERMISSION_DENIED")

    polls.intercept = refuse
    ids = await submit(client)
    *waits, refused = start(client, [*ids, bad])
    with pytest.raises(error):
        await refused
    await check_each_ends_with_its_task(client, ids, waits)


@on_virtual_time
async def test_each_wait_gets_the_payload_only_if_it_asked(client):
    (task_id,) = await submit(client, 1)
    waits = start(client, [task_id] * 12) + start(client, [task_id] * 2, omit_payload=True)
    await client.tasks.cancel(task_id)
    assert [task.payload for task in await asyncio.gather(*waits)] == [b"in"] * 12 + [b""] * 2


@on_virtual_time
async def test_wait_returns_unfinished_tasks_at_its_deadline(client):
    ids, began = await submit(client), now_s()
    tasks = await asyncio.gather(*start(client, ids, wait))
    assert [task.task_id for task in tasks if not task.finished] == ids
    assert now_s() - began == pytest.approx(100, abs=0.2)


@on_virtual_time
async def test_cancelled_waits_leave_no_poll_open(client, polls):
    waits = start(client, await submit(client))
    await asyncio.sleep(1)
    assert polls.open == 9
    for one in waits:
        one.cancel()
    await asyncio.sleep(1)
    assert polls.open == 0


@on_virtual_time
@pytest.mark.parametrize("cause", ["retention", "eviction"])
async def test_a_result_arrives_although_its_task_is_purged_soon(polls, cause):
    polls.delay_s = 2
    async with local_node() as node, Client(node.address) as client, Client(node.address) as other:
        spec = TaskSpec("q", retention_ms=0 if cause == "eviction" else 100)
        ids = [one.task_id for one in await other.tasks.submit_many([spec] * 12)]
        if cause == "eviction":
            policy = RetentionPolicy.DROP_RESULTS_OLDEST
            await other.queues.configure("q", quota_tasks=12, policy=policy)
        waits = start(client, ids)
        await asyncio.sleep(3)
        for task in await other.tasks.claim(["q"], max_tasks=12):
            await other.tasks.complete(task, task.task_id.encode())
            await asyncio.sleep(0.2)
            await other.tasks.submit("q")
        assert [task.result.decode() for task in await asyncio.gather(*waits)] == ids
        with pytest.raises(NotFoundError):
            await other.tasks.get(ids[-1])


@on_virtual_time
@pytest.mark.parametrize("lost", [False, True])
async def test_an_unreadable_result_fails_only_its_own_wait(client, monkeypatch, lost):
    async def read(self, keys):
        raise ValueUnavailableError(keys[0], lost=lost)

    monkeypatch.setattr(Values, "cached", lambda self, key: None)
    monkeypatch.setattr(Values, "read", read)
    first, *ids = await submit(client)
    *waits, unreadable = start(client, [*ids, first])
    (task,) = await client.tasks.claim(["q"])
    await client.tasks.complete(task, bytes(20_000))
    with pytest.raises(CoordError, match=f"cannot read the data of task {first}"):
        await unreadable
    await check_each_ends_with_its_task(client, ids, waits)


@pytest.mark.long
@pytest.mark.integration
async def test_awaited_results_survive_a_leader_kill(tmp_path):
    with running_cluster(tmp_path) as cluster:
        async with Client(endpoints(cluster), timeout_ms=60_000) as client:
            ids = await submit(client, 1_500)
            waits = start(client, ids)
            done = 0
            while done < len(ids):
                claimed = await client.tasks.claim(["q"], max_tasks=500, lease_ttl_ms=600_000)
                await client.tasks.complete_many([(one, one.task_id.encode()) for one in claimed])
                if not done:
                    await waits[len(claimed) - 1]
                    await asyncio.to_thread(lambda: cluster.kill(cluster.wait_for_leader()))
                done += len(claimed)
            assert [task.result.decode() for task in await asyncio.gather(*waits)] == ids
