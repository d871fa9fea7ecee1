"""Arguments, results and outcomes that exceed one request, on the real state machine in memory."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from agentnode import Agent, Concurrency, Context, PermanentError, Results, WorkflowEnd, key
from coord.client import (
    Client,
    FailedPreconditionError,
    InvalidArgumentError,
    NotFoundError,
    PermissionDeniedError,
    TaskFailedError,
    TaskState,
    WorkflowFailedError,
    WorkflowState,
)
from coord.client.blobs import transfer
from coord.client.journal import READ
from coord.client.tasks import claims, loading
from coord.client.tasks.methods import GET_TASK
from coord.client.tasks.tasks import LIST_TASKS
from coord.client.tasks.waiting import WAIT_TASK
from coord.client.workflows.workflows import GET_WORKFLOW, NODE_RESULTS
from coord.common.pointers import MAX_INLINE_BYTES, MAX_VALUE_BYTES, TOO_LARGE_TO_SHOW
from coord.testing import LocalCluster
from tests.support.blobs import assert_no_blobs, checked_state
from tests.support.observers import Ledger

SIZE = MAX_INLINE_BYTES + 1_000
BIG = "x" * SIZE

agent = Agent(queue="q")
seen: list[Any] = []


@agent.task()
async def echo(data: bytes) -> bytes:
    return data


@agent.task()
async def make(letter: str) -> str:
    return letter * SIZE


@agent.task()
def measure(text: str, extra: int = 0) -> int:
    return len(text) + extra


@agent.task()
async def wrap(text: str) -> dict[str, Any]:
    return {"text": text, "list": [1, 2]}


@agent.task()
async def initials(texts: Results[str]) -> str:
    return "".join([f"{text[0]}{len(text) - SIZE}" async for text in texts])


@agent.task()
async def note_end(end: WorkflowEnd) -> None:
    seen.append(end.input)


@asynccontextmanager
async def working(tasks: Agent = agent, **options: Any) -> AsyncIterator[LocalCluster]:
    """A cluster with a worker. In the end, every blob must go with its owner."""
    seen.clear()
    async with LocalCluster(**options) as cluster:
        async with cluster.work(tasks):
            yield cluster
        checked_state(cluster)
        if not options:  # with access rules, idle days take real seconds
            has_failed = await cluster.client.workflows.list(state=WorkflowState.FAILED)
            await cluster.advance(days=15 if has_failed else 3)
            assert_no_blobs(cluster)


async def test_arguments_and_results_with_only_a_workers_rights() -> None:
    data = bytes(range(256)) * (SIZE // 256)
    async with working(roles=["worker"]) as cluster:
        handle = await echo.submit(data)
        assert await handle.result() == data
        (blob,) = await cluster.client.blobs.list(task_id=handle.task_id)
        assert (blob.role, blob.size) == ("result", len(data))
        assert [one.result for one in await cluster.client.tasks.list()] == [data]
        shown = await cluster.client.tasks.get(handle.task_id, omit_large=True)
        assert shown.result == TOO_LARGE_TO_SHOW
        handles = await measure.map(["a", BIG, "bc"])
        assert [await one.result() for one in handles] == [1, SIZE, 2]
        assert await cluster.client.blobs.list(owned=True) == [blob]  # payloads are dropped


async def test_a_resubmit_is_idempotent_and_leaves_no_upload() -> None:
    keyed = measure.options(idempotency_key="k")
    async with LocalCluster() as cluster:
        first, again = await keyed.submit(BIG), await keyed.submit(BIG)
        assert (again.task_id, again.existed) == (first.task_id, True)
        await cluster.advance(1)
        assert len(checked_state(cluster).task_tables.blobs.contents) == 1
        with pytest.raises(FailedPreconditionError, match="idempotency"):
            await keyed.submit(BIG[:-1] + "y")


@pytest.mark.slow
async def test_steps_effects_and_children_replay_after_a_crash_and_in_a_fork() -> None:
    own = Agent(queue="q")
    child = own.task(name="child")(make.function)
    ran = Ledger()

    async def produce(letter: str) -> str:
        ran.append(letter)
        return letter * SIZE

    @own.task()
    async def parent(ctx: Context, text: str) -> list[int]:
        values = [text, await ctx.step(produce, "s"), await ctx.once(produce, "e", key="e")]
        values += [await ctx.call(child, "c"), await ctx.step(str.upper, "small")]
        if not cluster.crashes:
            await cluster.crash()
        return [value.count(value[0]) for value in values]

    async with working(own) as cluster:
        handle = await parent.submit(BIG)
        assert await handle.result() == [SIZE] * 4 + [1]
        entries = await cluster.client.journal.read(handle.task_id)
        assert (entries[0].outcome, entries[0].outcome_bytes) == (b'"%b"' % (b"s" * SIZE), SIZE + 2)
        await cluster.client.queues.pause("q")
        fork = await handle.fork(after=len(entries))
        await cluster.advance(hours=2)
        with pytest.raises(NotFoundError):
            await handle.info()
        await cluster.client.queues.resume("q")
        assert await fork.result() == [SIZE] * 4 + [1]
        assert ran == ["s", "e"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "options", [{}, pytest.param({"roles": ["worker"]}, marks=pytest.mark.slow)]
)
async def test_values_pass_through_nodes_maps_and_nested_workflows(options: Any) -> None:
    own = Agent(queue="own")

    @own.workflow()
    def leaf(text: str, extra: int) -> Any:
        return wrap.node(text)

    @own.workflow()
    def middle(text: str, extra: int) -> Any:
        return leaf.node(text, extra)  # a field of an input that has a pointer

    @own.workflow(on_exit=note_end)
    def outer(text: str, letters: int) -> Any:
        made = make.map(["a", "b"])
        wrapped = middle.node(text, letters)
        return summary.node(initials.node(made), measure.map(made), wrapped["text"])

    @own.task()
    async def summary(first: str, sizes: list[int], text: str) -> list[Any]:
        return [first, sizes, text]

    async with working(**options) as cluster, cluster.work(own):
        handle = await outer.start(BIG, 2, id="run")
        assert (await outer.start(BIG, 2, id="run")).existed
        assert await handle.result() == ["a0b0", [SIZE, SIZE], BIG]
        await handle.wait_for_handlers()
        assert seen == [{"text": BIG, "letters": 2}]
        assert BIG.encode() in (await cluster.client.workflows.get("run/middle/leaf")).input


@pytest.mark.slow
async def test_a_redrive_and_a_fork_keep_values_that_outlive_their_source() -> None:
    own, broken = Agent(queue="q"), [True]
    first = own.task(name="first")(make.function)

    @own.task()
    async def second(text: str) -> int:
        if broken:
            raise PermanentError("broken")
        return len(text)

    @own.workflow()
    def both() -> Any:
        return second.node(first.node("a"))

    @own.task()
    async def caller(ctx: Context, text: str) -> str:
        return await ctx.call(identity, text)

    same = own.task(name="same")(lambda text: text)

    @own.workflow()
    def identity(text: str) -> Any:
        return same.node(text)

    async with working(own) as cluster:
        assert await (await caller.submit(BIG)).result() == BIG
        handle = await both.start()
        with pytest.raises(WorkflowFailedError):
            await handle.result()
        broken.clear()
        await handle.redrive()
        assert await handle.result() == SIZE
        await cluster.client.queues.pause("q")
        fork = await handle.fork("second")
        await cluster.advance(days=2)
        await cluster.client.queues.resume("q")
        assert await fork.result() == SIZE


async def test_the_cluster_says_that_it_cannot_look_into_a_large_value() -> None:
    own = Agent(queue="q")
    many = own.task(name="many")(lambda: [BIG])
    one = own.task(name="one")(lambda item: None)
    mapped = own.workflow(name="mapped")(lambda: one.map(many.node()))

    @own.workflow(concurrency=Concurrency(key("user")))
    def keyed(user: str, text: str) -> Any:
        return one.node(text)

    async with working(own):
        with pytest.raises(WorkflowFailedError, match="does not read values of more than 1 MiB"):
            await (await mapped.start()).result()
        with pytest.raises(InvalidArgumentError, match="input of more than 1 MiB"):
            await keyed.start("ada", BIG)


async def test_an_oversized_value_is_rejected_before_anything_is_sent() -> None:
    own, huge = Agent(queue="q"), bytes(MAX_VALUE_BYTES + 1)

    @own.task()
    async def greedy() -> bytes:
        return huge

    async with working(own) as cluster:
        with pytest.raises(InvalidArgumentError, match=r"limit is 64 MiB.*client\.blobs\.put"):
            await echo.map([b"small", huge])
        assert await cluster.client.tasks.list() == []
        with pytest.raises(TaskFailedError, match=r"limit is 64 MiB.*client\.blobs\.put"):
            await (await greedy.submit()).result()
        assert_no_blobs(cluster)


async def test_slow_transfers_keep_the_lease(monkeypatch: pytest.MonkeyPatch) -> None:
    def slowed(call: Any) -> Any:
        async def slow(*arguments: Any) -> Any:
            await asyncio.sleep(60)
            return await call(*arguments)

        return slow

    monkeypatch.setattr(loading, "resolved", slowed(loading.resolved))
    monkeypatch.setattr(transfer, "_write", slowed(transfer._write))
    async with working():
        handle = await echo.submit(BIG.encode())
        assert await handle.result() == BIG.encode()
        assert (await handle.info()).lost_leases == 0


async def test_a_worker_that_stops_during_a_download_releases_the_task(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(loading, "resolved", lambda *_: asyncio.sleep(3_600))
    async with LocalCluster() as cluster:
        async with cluster.work(agent):
            handle = await echo.submit(BIG.encode())
            await cluster.advance(1)
            assert await handle.status() is TaskState.CLAIMED
        task = await handle.info()
        assert (task.state, task.attempt, task.lost_leases) == (TaskState.READY, 0, 0)


async def test_a_deleted_value_is_an_error_for_readers_and_workers() -> None:
    async with LocalCluster() as cluster:
        blobs, handle = cluster.client.blobs, await echo.submit(BIG.encode())
        (blob,) = await blobs.list(task_id=handle.task_id)
        with pytest.raises(FailedPreconditionError):
            await blobs.delete(blob.name, task_id=handle.task_id)
        await handle.cancel()
        assert await blobs.delete(blob.name, task_id=handle.task_id)
        assert await blobs.list(owned=True) == []
        with pytest.raises(NotFoundError, match=r"large payload of task t\d+ was deleted"):
            await cluster.client.tasks.get(handle.task_id)
        await cluster.client.tasks.retry(handle.task_id)
        async with cluster.work(agent):
            with pytest.raises(TaskFailedError, match="was deleted"):
                await handle.result()


async def test_callers_without_pointers_get_an_error_or_no_task(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    flow = Agent(queue="q").workflow(name="flow")(lambda: make.node("a"))
    async with LocalCluster() as cluster:
        client, handle = cluster.client, await echo.submit(BIG.encode())
        with monkeypatch.context() as patched:
            patched.setattr(claims, "JOURNAL_FORMAT", 2)
            assert await client.tasks.claim(["q"]) == []
        assert "more than 1 MiB" in (await client.tasks.explain(handle.task_id)).summary
        (task,) = await client.tasks.claim(["q"], wait_ms=5_000)
        assert task.payload == BIG.encode()
        await client.journal.record(task, "step", task.payload)
        known = await client.journal.record(task, "step", b"other")
        assert known is not None
        assert known.outcome == task.payload
        async with cluster.work(agent):
            await (await flow.start(id="run")).result()
        for method, fields in (
            (GET_TASK, {"task_id": task.task_id}),
            (WAIT_TASK, {"task_ids": [task.task_id]}),
            (LIST_TASKS, {}),
            (READ, {"task_id": task.task_id}),
            (GET_WORKFLOW, {"id": "run"}),
            (NODE_RESULTS, {"id": "run", "node": "make"}),
        ):
            with pytest.raises(FailedPreconditionError, match="accept_pointers"):
                await client._core.read(method, method.request(**fields), None)


async def test_knowing_a_pointer_grants_nothing() -> None:
    async with LocalCluster(roles=["worker"]) as cluster:
        admin = cluster.client
        await admin.auth.put_user("eve", ["submitter", "worker"])
        pointer = await admin.blobs.upload_value(BIG.encode(), queue="q")
        async with Client(token=(await admin.auth.create_token("eve")).text) as eve:
            with pytest.raises(NotFoundError, match="another user"):
                await eve.tasks.submit("mine", pointer)
            victim = await admin.tasks.submit("q", pointer)
            (blob,) = await admin.blobs.list(task_id=victim.task_id)
            own = await eve.tasks.submit("mine")
            (held,) = await eve.tasks.claim(["mine"])
            with pytest.raises(NotFoundError):
                await eve.tasks.complete(held, pointer)
            with pytest.raises(NotFoundError):
                await eve.journal.record(held, "step", pointer)
            with pytest.raises(NotFoundError):
                await eve.blobs.get(blob.name, task_id=own.task_id)
            with pytest.raises(PermissionDeniedError):
                await eve.blobs.delete(blob.name, task_id=victim.task_id)


async def test_a_task_of_a_workflow_reads_only_its_own_inputs() -> None:
    other = Agent(queue="other").task(name="other")(lambda: None)

    def two() -> Any:
        make.node("a")
        return other.node()

    async with LocalCluster() as cluster, cluster.work(agent):
        client = cluster.client
        await Agent().workflow(name="two")(two).start(id="run")
        await cluster.advance(1)
        (blob,) = await client.blobs.list(workflow_id="run")
        (task,) = await client.tasks.claim(["other"])
        owner = transfer.Owner(task.task_id, fencing_token=task.fencing_token)
        with pytest.raises(NotFoundError):
            await transfer.download_whole(client._core, blob.name, owner, None)


@pytest.mark.slow
async def test_a_value_of_64_mib() -> None:
    data = bytes(range(256)) * (64 * 4_096)
    async with working():
        assert await (await echo.submit(data)).result() == data
