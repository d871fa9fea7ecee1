"""Large values on a bad day: refusals, purges, a full cluster, and bytes that mimic pointers."""

from __future__ import annotations

import asyncio
import json
from typing import Any

import pytest

from agentnode import Agent, Context, Results, Retry
from coord.client import (
    FailedPreconditionError,
    InvalidArgumentError,
    NotFoundError,
    ResourceExhaustedError,
    TaskSpec,
)
from coord.client.blobs import large_values
from coord.client.tasks.methods import GET_TASK
from coord.client.tasks.tasks import LIST_TASKS
from coord.client.transport import compression
from coord.common.pointers import MAX_INLINE_BYTES, pick_of, pointer_to
from coord.core.attachments import queries
from coord.pb import workflow_pb2
from coord.testing import LocalCluster
from coord.workflow.files import read_text
from tests.support.blobs import assert_no_blobs, checked_state

BIG = "x" * (MAX_INLINE_BYTES + 1_000)
LOOKALIKE = b"before" + pick_of("a", b'{"a":1}') + b"after"  # would be read as b"before1after"
ONE_NODE = read_text("{name: w, nodes: {a: {queue: q}}}")
CHECKED = read_text(
    "{name: w, input_schema: {type: object, required: [user]}, nodes: {a: {queue: q}}}"
)

agent = Agent(queue="q")


@agent.task(retry=Retry(1))
async def measure(text: str) -> int:
    return len(text)


@agent.workflow()
def measuring(text: str) -> Any:
    return measure.node(text)


@pytest.mark.parametrize("padding", [0, 8_000])
async def test_a_task_keeps_bytes_that_contain_the_marker(padding: int) -> None:
    data = LOOKALIKE + bytes(padding)
    async with LocalCluster() as cluster:
        client = cluster.client
        task_id = (await client.tasks.submit("q", data)).task_id
        (held,) = await client.tasks.claim(["q"])
        assert held.payload == data
        await client.tasks.complete(held, data)
        assert await client.tasks.result(task_id) == data
        old = await client._core.read(GET_TASK, GET_TASK.request(task_id=task_id), None)
        listed = await client._core.read(LIST_TASKS, LIST_TASKS.request(), None)
        assert old.task.result == listed.tasks[0].result == data


async def test_a_workflow_refuses_bytes_that_readers_would_misread(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with LocalCluster() as cluster:
        client, flows = cluster.client, cluster.client.workflows
        await flows.start(ONE_NODE, workflow_id="run")
        (held,) = await client.tasks.claim(["q"])
        pointer = await client.blobs.upload_value(BIG.encode(), definition="w")
        for call in (
            flows.start(ONE_NODE, LOOKALIKE),
            flows.start(ONE_NODE, b"[%b]" % pointer),
            flows.signal("run", "go", pointer),
            flows.fork("run", "a", input=pointer),
            flows.complete("run", "a", pointer),
            client.tasks.signal(held.task_id, "go", pointer),
            client.tasks.complete(held, LOOKALIKE),
            client.tasks.complete(held, LOOKALIKE + bytes(8_000)),
            # This would give access to any blob of the workflow whose digest is known.
            client.tasks.complete(held, pointer_to(b"d" * 32, 5) + b" "),
        ):
            with pytest.raises(InvalidArgumentError, match="pointer to a large value"):
                await call
        monkeypatch.setattr(compression, "MARK", b"absent")
        with pytest.raises(InvalidArgumentError, match="marker of a pointer"):
            await client.tasks.complete(held, LOOKALIKE + bytes(8_000))
        await client.tasks.complete(held, b"1")
        assert await flows.result("run") == b"1"


async def test_a_commit_cannot_carry_a_pointer() -> None:
    async with LocalCluster() as cluster:
        await cluster.client.workflows.start(ONE_NODE)
        (held,) = await cluster.client.tasks.claim(["q"])
        commit = workflow_pb2.Commit(items=[{"payload": LOOKALIKE}])
        with pytest.raises(InvalidArgumentError, match="commit is or contains a pointer"):
            await cluster.client.tasks.complete(held, b"[]", commit=commit)


async def test_a_large_value_with_the_marker_is_resolved_only_once() -> None:
    data = LOOKALIKE + BIG.encode()
    async with LocalCluster() as cluster:
        client = cluster.client
        pointer = await client.blobs.upload_value(data, definition="w")
        await client.workflows.start(ONE_NODE, pointer, workflow_id="run")
        await client.workflows.cancel("run")
        assert [one.input == data async for one in client.workflows.watch("run")] == [True]


async def test_a_large_input_is_checked_against_the_schema() -> None:
    async with LocalCluster(roles=["worker"]) as cluster:
        client = cluster.client

        async def start(**fields: str) -> Any:
            data = json.dumps(fields).encode()
            pointer = await client.blobs.upload_value(data, definition="w")
            return await client.workflows.start(CHECKED, pointer)

        with pytest.raises(InvalidArgumentError, match="'user' is a required property"):
            await start(text=BIG)
        assert not (await start(text=BIG, user="ada")).existed
        with pytest.raises(NotFoundError, match="upload it again"):
            await client.workflows.start(CHECKED, pointer_to(b"d" * 32, 5))
        assert len(await client.workflows.list()) == 1


async def test_refused_submits_leave_no_uploads() -> None:
    async with LocalCluster() as cluster:
        await measure.submit("a")
        await measuring.start("a", id="run")
        await cluster.client.queues.configure("q", quota_tasks=1)
        for _ in range(2):
            with pytest.raises(ResourceExhaustedError):
                await measure.submit(BIG)
        with pytest.raises(FailedPreconditionError):
            await measuring.start(BIG, id="run")
        await cluster.advance(1)
        assert_no_blobs(cluster)


async def test_a_full_cluster_accepts_the_large_children_of_a_running_task() -> None:
    own, runs = Agent(queue="own"), []

    @own.task()
    async def parent(ctx: Context) -> int:
        runs.append(1)
        await asyncio.sleep(10)
        task = await measure.options(idempotency_key="child").submit(BIG)
        flow = await measuring.start(BIG, id="child")
        return await task.result() + await flow.result()

    async with LocalCluster() as cluster, cluster.work(own), cluster.work(agent):
        handle = await parent.submit()
        await cluster.client.blobs.put("ballast", BIG.encode())
        await cluster.client.cluster.set_disk_quota(len(BIG))
        with pytest.raises(ResourceExhaustedError, match="bytes of disk"):
            await measure.submit(BIG)
        await cluster.advance(20)
        assert (await handle.info()).finished
        assert (await handle.result(), runs) == (2 * len(BIG), [1])


async def test_a_listing_skips_a_task_that_is_purged_before_its_download(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with LocalCluster() as cluster:
        client, download = cluster.client, large_values.download_whole
        pointer = await client.blobs.upload_value(BIG.encode(), queue="gone")
        await client.tasks.submit_many([TaskSpec("gone", pointer), TaskSpec("q", b"kept")])

        async def late(*arguments: Any) -> bytes:
            await client.queues.delete("gone", force=True)
            return await download(*arguments)

        monkeypatch.setattr(large_values, "download_whole", late)
        assert [one.spec.payload for one in await client.tasks.list(limit=1)] == [b"kept"]


async def test_reading_a_chunk_does_not_look_through_all_results(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    own, seen = Agent(queue="q"), []
    make = own.task(name="make")(lambda number: BIG if number == 7 else "")

    @own.task()
    async def total(texts: Results[str]) -> int:
        return sum([len(text) async for text in texts])

    def counted(*arguments: Any) -> Any:
        found = results_of(*arguments)
        seen.append(len(found))
        return found

    results_of = queries.results_of
    monkeypatch.setattr(queries, "results_of", counted)
    flow = own.workflow(name="flow")(lambda: total.node(make.map(list(range(10)))))
    async with LocalCluster() as cluster, cluster.work(own):
        assert await (await flow.start()).result() == len(BIG)
    assert set(seen) == {1}


async def test_a_fork_keeps_its_own_payload_when_the_same_outcome_was_deleted() -> None:
    async with LocalCluster() as cluster:
        client, data = cluster.client, BIG.encode()
        await client.tasks.submit("q")
        (held,) = await client.tasks.claim(["q"])
        await client.journal.record(held, "step", data)
        await client.tasks.complete(held)
        (blob,) = await client.blobs.list(task_id=held.task_id)
        assert await client.blobs.delete(blob.name, task_id=held.task_id)
        pointer = await client.blobs.upload_value(data, queue="q")
        fork = await client.tasks.fork(held.task_id, after=1, payload=pointer)
        assert (await client.tasks.get(fork.task_id)).spec.payload == data
        checked_state(cluster)
