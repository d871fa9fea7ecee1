"""A node keeps tasks away from workers that cannot read their journals."""

from __future__ import annotations

import asyncio
import os

import pytest

from coord.client import Client, TaskState
from coord.client.journal_types import HINT_MARK
from coord.pb import scheduling_pb2, task_pb2
from coord.pb.session_pb2 import OpenSessionRequest
from tests.support.rpc import LocalNode, local_node
from tests.support.virtual_time import on_virtual_time

RECORDS = ("nothing", "step", "effect", "hinted step")


async def leave_task(client: Client, record: str) -> str:
    """Submit a task whose first attempt leaves a record."""
    await client.tasks.submit("q", record.encode())
    (task,) = await client.tasks.claim(["q"])
    if record == "effect":
        await client.journal.begin(task, "pay")
    elif record != "nothing":
        key = f"price{HINT_MARK}{'of a user' if record == 'step' else ';'}"
        await client.journal.record(task, key, b"1")
    await client.tasks.release(task, delay_ms=1_000)
    return task.task_id


async def claim_as(node: LocalNode, kind: str, *, offers: bool) -> list[str]:
    """Claim as the clients of earlier releases do, and return the payloads."""
    session = OpenSessionRequest(nonce=os.urandom(16), kind=kind, name="host:1", queues=["q"])
    session_id = (await node.stubs.sessions.Open(session)).session_id
    if offers:
        offer = scheduling_pb2.SetWorkerRequest(header={"session_id": session_id})
        await node.stubs.scheduling.SetWorker(offer)
    header = {"session_id": session_id, "sequence": 1}
    request = task_pb2.ClaimRequest(header=header, queues=["q"], max_tasks=200, lease_ttl_ms=9_000)
    first, repeated = await node.stubs.tasks.Claim(request), await node.stubs.tasks.Claim(request)
    assert [task.task_id for task in repeated.tasks] == [task.task_id for task in first.tasks]
    return [task.payload.decode() for task in first.tasks]


@pytest.mark.parametrize(
    ("kind", "offers", "readable"),
    [("worker", False, 2), ("worker", True, 3), ("client", False, 3)],
)
@on_virtual_time
async def test_a_worker_gets_only_tasks_whose_journals_it_can_read(
    kind: str, offers: bool, readable: int
) -> None:
    async with local_node() as node, Client(node.address, kind="worker") as client:
        ids = [await leave_task(client, record) for record in RECORDS]
        await asyncio.sleep(2)
        assert await claim_as(node, kind, offers=offers) == list(RECORDS[:readable])
        summary = (await client.tasks.explain(ids[-1])).summary
        assert "too old to read the task's journal" in summary
        assert "waits for a worker of 0.3.0 or later" in summary
        await asyncio.sleep(1)
        rest = await client.tasks.claim(["q"], max_tasks=9)
        assert [(one.task_id, one.attempt) for one in rest] == [(id_, 1) for id_ in ids[readable:]]


@on_virtual_time
async def test_withheld_tasks_return_one_by_one() -> None:
    async with local_node() as node, Client(node.address) as client:
        for _ in range(40):
            await client.tasks.submit("q", b"")
        tasks = await client.tasks.claim(["q"], max_tasks=40)
        for task in tasks:
            await client.journal.begin(task, "pay")
            await client.tasks.release(task)
        assert await claim_as(node, "worker", offers=False) == []
        await asyncio.sleep(0.9)
        states = [(await client.tasks.get(task.task_id)).state for task in tasks]
        assert 15 < states.count(TaskState.READY) < 25


@on_virtual_time
async def test_explain_names_an_old_worker_that_owns_the_affinity_key() -> None:
    async with local_node() as node, Client(node.address) as client:
        await client.tasks.submit("q", b"", affinity_key="k")
        (task,) = await client.tasks.claim(["q"])
        await client.journal.begin(task, "pay")
        await client.tasks.release(task)
        assert await claim_as(node, "worker", offers=False) == []
        assert (
            "affinity key: drain the worker" in (await client.tasks.explain(task.task_id)).summary
        )
