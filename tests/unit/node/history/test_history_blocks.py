"""Tasks that are completed in one batch share a record, and still read as separate runs."""

from __future__ import annotations

import random
from collections.abc import AsyncIterator

import pytest

from coord.client import Client, NotFoundError, TaskSpec
from coord.node.history import capture
from coord.node.history.blocks import MAX_TASKS, REACH
from coord.node.history.segment import Segment
from coord.testing import LocalCluster
from tests.support.history import ids


@pytest.fixture
async def client() -> AsyncIterator[Client]:
    async with LocalCluster() as cluster:
        yield cluster.client


async def submit(client: Client, count: int, **options) -> list[str]:
    specs = [TaskSpec("q", f"in {number}".encode(), **options) for number in range(count)]
    return [task.task_id for task in await client.tasks.submit_many(specs)]


async def complete_all(client: Client, shuffle: bool = False) -> list[str]:
    """Complete the ready tasks in one request, and return their IDs in that order."""
    tasks = await client.tasks.claim(["q"], max_tasks=1_000, worker="w1")
    if shuffle:
        random.Random(1).shuffle(tasks)
    await client.tasks.complete_many([(task, task.payload.upper()) for task in tasks])
    return [task.task_id for task in tasks]


async def test_a_batch_is_stored_in_blocks(client, monkeypatch) -> None:
    stored, insert = [], Segment.insert

    def spy(segment, rows, *rest) -> None:
        stored.extend(len(row[-1]) for row in rows)
        insert(segment, rows, *rest)

    monkeypatch.setattr(Segment, "insert", spy)
    await submit(client, MAX_TASKS + 10)
    await complete_all(client)
    assert len(await ids(client, limit=100)) == MAX_TASKS + 10
    assert stored == [MAX_TASKS, 10]


@pytest.mark.slow
@pytest.mark.parametrize("limit", [1, 7, MAX_TASKS, 1_000])
async def test_pages_may_end_inside_a_block(client, limit: int) -> None:
    await submit(client, 100)
    completed = await complete_all(client, shuffle=True)
    page = await client.history.list(limit=limit)
    found = list(page.runs)
    while page.next_before:
        assert len(page.runs) == limit
        assert len(found) < len(completed)
        page = await client.history.list(limit=limit, before=page.next_before)
        found += page.runs
    assert [run.id for run in found] == completed[::-1]


@pytest.mark.slow
async def test_each_task_has_its_own_input_and_result(client) -> None:
    submitted = await submit(client, REACH + 100)
    await complete_all(client, shuffle=True)
    for number, task_id in list(enumerate(submitted))[::5]:
        found = await client.history.get(task_id)
        assert (found.input, found.result) == (b"in %d" % number, b"IN %d" % number)
        assert [(one.worker, one.outcome) for one in found.attempts] == [("w1", "completed")]


async def test_a_task_reads_the_same_in_a_block_and_alone(monkeypatch) -> None:
    async def recorded() -> list:
        async with LocalCluster() as cluster:
            client, tasks = cluster.client, []
            for number, worker in enumerate(["w1", "w1", "w1", "w2", "w1"]):
                await submit(client, 1, idempotency_key=f"key {number}", labels={"a": "b"})
                await cluster.advance(1)
                tasks += await client.tasks.claim(["q"], worker=worker, lease_ttl_ms=60_000)
            await client.tasks.complete_many([(task, task.task_id.encode()) for task in tasks])
            return [await client.history.get(task.task_id) for task in tasks]

    in_blocks = await recorded()
    monkeypatch.setattr(capture, "is_plain", lambda task, lease: False)
    assert in_blocks == await recorded()


async def test_filters_tell_the_tasks_of_a_batch_apart(client) -> None:
    failed, *plain = await submit(client, 3)
    (task,) = await client.tasks.claim(["q"])
    await client.tasks.fail(task, "no route", retryable=False)
    await client.tasks.retry(failed)
    revived = await submit(client, 3)
    await client.tasks.cancel(revived[1])
    await client.tasks.retry(revived[1])
    typed, labelled = await submit(client, 3, type="x"), await submit(client, 3, labels={"a": "b"})
    await complete_all(client)
    assert sorted(await ids(client)) == sorted([failed, *plain, *revived, *typed, *labelled])
    assert await ids(client, states=["cancelled"]) == []
    assert await ids(client, error="route") == [failed]
    assert await ids(client, type="x") == typed
    assert await ids(client, labels={"a": "b"}) == labelled


async def test_the_reason_of_an_earlier_cancellation_finds_only_its_own_task(client) -> None:
    _, task_id, _ = await submit(client, 3)
    for reason in ("wrong customer", ""):
        await client.tasks.cancel(task_id, reason)
        await client.tasks.retry(task_id)
    await complete_all(client)
    assert await ids(client, error="customer") == [task_id]


async def test_erasing_one_task_keeps_the_rest_of_its_block(client) -> None:
    await submit(client, 2)
    older = await complete_all(client)
    await submit(client, 4)
    first, second, third, last = await complete_all(client)
    for task_id in (first, third):
        assert await client.history.erase(task_id)
        with pytest.raises(NotFoundError):
            await client.history.get(task_id)
    assert await ids(client) == [*older, second, last]
    assert (await client.history.get(last)).input == b"in 3"
    for task_id in (second, last):
        await client.history.erase(task_id)
    assert await ids(client, limit=1) == older[1:]
    await client.queues.delete("q", force=True)
    assert await ids(client) == []
