"""Waits for results and the claims of work streams use a read barrier only where they need one."""

import asyncio

import pytest

from coord.client import Client, TaskState
from coord.replication.port import Role
from tests.support.rpc import local_node
from tests.support.virtual_time import on_virtual_time


@pytest.fixture
async def node():
    async with local_node() as running:
        yield running


@pytest.fixture
async def client(node):
    async with Client(node.address) as made:
        yield made


@pytest.fixture
def barriers(node, monkeypatch):
    """The term of each read barrier."""
    terms, barrier = [], node.replicator.read_barrier

    async def counted():
        terms.append(node.replicator.status().term)
        return await barrier()

    monkeypatch.setattr(node.replicator, "read_barrier", counted)
    return terms


async def end_of(client, task):
    [end] = [one async for one in client.tasks.as_completed([task.task_id])]
    return end.state


async def run_one(client, work):
    await asyncio.sleep(0.1)
    result = asyncio.ensure_future(end_of(client, await client.tasks.submit("q", b"")))
    task = await anext(work)
    await asyncio.sleep(0.1)
    await work.complete(task)
    assert await result is TaskState.COMPLETED


@on_virtual_time
async def test_runs_need_a_barrier_only_at_the_start_of_a_term(node, client, barriers):
    async with client.tasks.work(["q"], slots=1) as work:
        for _ in range(2):
            await run_one(client, work)
            assert node.replicator.status().term in barriers
            barriers.clear()
            for _ in range(3):
                await run_one(client, work)
            assert barriers == []
            node.replicator.set_role(Role.FOLLOWER)
            node.replicator.set_role(Role.LEADER)


@on_virtual_time
async def test_answers_from_the_applied_state_alone_need_a_barrier(client, barriers):
    task = await client.tasks.submit("q", b"")
    await client.tasks.cancel(task.task_id)
    barriers.clear()
    assert await end_of(client, task) is TaskState.CANCELLED
    for _ in range(2):
        assert await client.tasks.claim(["q"], wait_ms=100) == []
    assert len(barriers) >= 3


@on_virtual_time
async def test_an_entry_from_before_the_wait_does_not_replace_the_barrier(
    node, client, barriers, monkeypatch
):
    """A deposed leader can apply such an entry after its successor has retried the task."""
    task = await client.tasks.submit("q", b"")
    apply, loop = node.replicator._flush, asyncio.get_running_loop()
    monkeypatch.setattr(node.replicator, "_flush", lambda: loop.call_later(0.2, apply))
    cancelling = asyncio.ensure_future(client.tasks.cancel(task.task_id))
    await asyncio.sleep(0.1)
    barriers.clear()
    assert await end_of(client, task) is TaskState.CANCELLED
    assert len(barriers) == 1
    await cancelling


@on_virtual_time
async def test_the_first_claim_of_each_term_needs_a_barrier(node, client, barriers):
    """The new leader may not have applied the reply to an earlier copy of that claim yet."""
    for _ in range(2):
        await asyncio.sleep(1)  # a new leader uses a barrier of its own
        barriers.clear()
        async with client.tasks.work(["q"], slots=1):
            await asyncio.sleep(1)
            assert barriers == [node.replicator.status().term]
        node.replicator.set_role(Role.FOLLOWER)
        node.replicator.set_role(Role.LEADER)
