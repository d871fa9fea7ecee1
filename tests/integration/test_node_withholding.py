"""A node keeps tasks away from workers that cannot read their journals."""

from __future__ import annotations

import asyncio

import pytest

from agentnode import Agent, Context
from coord.client import Client, TaskState
from coord.common.journal_keys import HINT_MARK
from coord.pb import task_pb2
from coord.security.channels import aio_channel
from coord.testing import LocalCluster
from tests.support.plain_workers import PlainWorker
from tests.support.rpc import LocalNode, local_node
from tests.support.virtual_time import on_virtual_time

RECORDS = ("nothing", "step", "effect", "hinted step")
HINTED = f"price{HINT_MARK};"


async def leave_task(client: Client, record: str) -> str:
    """Submit a task whose first attempt leaves a record."""
    await client.tasks.submit("q", record.encode())
    (task,) = await client.tasks.claim(["q"])
    if record == "effect":
        await client.journal.begin(task, "pay")
    elif record != "nothing":
        key = f"price{HINT_MARK}of a user" if record == "step" else HINTED
        await client.journal.record(task, key, b"1")
    await client.tasks.release(task, delay_ms=1_000)
    return task.task_id


async def claim_as(node: LocalNode, journal_format: int) -> list[str]:
    """Claim twice with one sequence, as after a lost response, and return the payloads."""
    session_id = (await PlainWorker(node.stubs.channel).open()).session_id
    header = {"session_id": session_id, "sequence": 1}
    request = task_pb2.ClaimRequest(
        header=header, queues=["q"], max_tasks=200, journal_format=journal_format
    )
    first, repeated = await node.stubs.tasks.Claim(request), await node.stubs.tasks.Claim(request)
    assert [task.task_id for task in repeated.tasks] == [task.task_id for task in first.tasks]
    return [task.payload.decode() for task in first.tasks]


@pytest.mark.parametrize(
    ("journal_format", "why"),
    [(0, "this one has 'plain'"), (1, "waits for a worker that sets journal_format 2 or more")],
)
@on_virtual_time
async def test_a_worker_gets_only_tasks_whose_journals_it_can_read(
    journal_format: int, why: str
) -> None:
    async with local_node() as node, Client(node.address, kind="worker") as client:
        ids = [await leave_task(client, record) for record in RECORDS]
        await asyncio.sleep(2)
        assert await claim_as(node, journal_format) == list(RECORDS[:-1])
        assert why in (await client.tasks.explain(ids[-1])).summary
        await asyncio.sleep(1)
        rest = await client.tasks.claim(["q"], max_tasks=9)
        assert [(one.task_id, one.attempt) for one in rest] == [(ids[-1], 1)]


async def test_a_claim_that_declares_nothing_gets_no_effect_of_the_sdk() -> None:
    agent = Agent()

    @agent.task(backoff_initial_ms=60_000, backoff_max_ms=60_000)
    async def order(ctx: Context) -> None:
        await ctx.once("pay", lambda: "paid")
        raise ConnectionError

    async with LocalCluster() as cluster:
        workers, handle = cluster.work(agent), await order.submit()
        await cluster.advance(1)
        await workers.stop()
        await cluster.advance(600)
        channel = aio_channel(cluster.client.endpoints[0])
        assert await (await PlainWorker(channel).open()).claim() == []
        await channel.close()
        assert (
            "this one has 'plain'" in (await cluster.client.tasks.explain(handle.task_id)).summary
        )


@on_virtual_time
async def test_withheld_tasks_return_one_by_one() -> None:
    async with local_node() as node, Client(node.address) as client:
        for _ in range(40):
            await client.tasks.submit("q", b"")
        tasks = await client.tasks.claim(["q"], max_tasks=40)
        for task in tasks:
            await client.journal.record(task, HINTED, b"1")
            await client.tasks.release(task)
        assert await claim_as(node, journal_format=1) == []
        await asyncio.sleep(0.9)
        states = [(await client.tasks.get(task.task_id)).state for task in tasks]
        assert 15 < states.count(TaskState.READY) < 25


@on_virtual_time
async def test_explain_names_an_old_worker_that_owns_the_affinity_key() -> None:
    async with local_node() as node, Client(node.address) as client:
        await client.tasks.submit("q", b"", affinity_key="k")
        (task,) = await client.tasks.claim(["q"])
        await client.journal.record(task, HINTED, b"1")
        await client.tasks.release(task)
        assert await claim_as(node, journal_format=1) == []
        assert (
            "affinity key: drain the worker" in (await client.tasks.explain(task.task_id)).summary
        )
