"""Waits for a result read the history once the cluster has purged the run."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from agentnode import (
    Agent,
    Debounce,
    Node,
    PermanentError,
    Results,
    TaskFailedError,
    as_completed,
    each,
    gather,
    key,
)
from coord.client import (
    Client,
    NotFoundError,
    PermissionDeniedError,
    TaskState,
    WorkflowFailedError,
)
from coord.common.pointers import TOO_LARGE_TO_SHOW
from coord.testing import LocalCluster
from tests.support.blobs import assert_no_blobs
from tests.support.pages import Shell

agent = Agent(queue="q")
BRIEFLY = 60_000


@agent.task()
async def echo(value: Any) -> Any:
    if value == "fail":
        raise PermanentError("it cannot work")
    return value


@agent.task()
async def raw(size: int) -> bytes:
    return b",\xff" * size


@agent.task(debounce=Debounce(key("doc"), quiet_ms=1_000))
async def index(doc: str, edit: int) -> int:
    return edit


@agent.workflow()
def single(value: Any) -> Node[Any]:
    return echo.node(value)


@agent.workflow()
def large(size: int) -> Node[bytes]:
    return raw.node(size)


@agent.workflow()
def many(sizes: list[int]) -> Node[Results[bytes]]:
    return raw.map(each(sizes))


@pytest.fixture
async def cluster():
    async with LocalCluster() as running:
        running.work(agent)
        yield running


async def purge(cluster: LocalCluster, minutes: int = 15) -> None:
    await cluster.settle()
    await cluster.advance(minutes=minutes)
    assert not await cluster.client.workflows.list()
    assert not await cluster.client.tasks.list(states=[TaskState.COMPLETED, TaskState.DEAD])


async def test_every_wait_for_tasks_mixes_purged_and_live_ones(cluster: LocalCluster) -> None:
    tasks = cluster.client.tasks
    ids = [one.task_id for one in await echo.map(range(20))]
    await purge(cluster)
    ids.insert(1, (await echo.options(delay_ms=5_000).submit("late")).task_id)
    values = [0, "late", *range(1, 20)]

    assert [await one.result() async for one in as_completed(map(echo.handle, ids))][-1] == "late"
    assert await gather(*map(echo.handle, ids)) == values
    assert await asyncio.gather(*[echo.handle(one).result() for one in ids]) == values
    found = await tasks.wait(ids)
    assert [(one.task_id, one.type, one.queue) for one in found] == [(i, "echo", "q") for i in ids]
    assert {one.task_id async for one in tasks.as_completed(ids)} == {*ids}
    assert await tasks.result(ids[-1]) == b"19"
    assert "19" in await Shell(cluster.client.endpoints).run(f"coord task wait {ids[-1]}")


@pytest.mark.slow
async def test_a_thousand_purged_results_are_gathered(cluster: LocalCluster) -> None:
    handles = await echo.map(range(1_000))
    await purge(cluster)
    assert await gather(*handles) == [*range(1_000)]


async def test_a_purged_failure_is_raised_unless_a_retry_may_be_missing(
    cluster: LocalCluster,
) -> None:
    failed, done = await echo.options(retention_ms=BRIEFLY).map(["fail", 1])
    await purge(cluster)
    with pytest.raises(TaskFailedError, match="is dead: PermanentError: it cannot work"):
        await failed.result()
    await cluster.client.history.configure(enabled=False)
    with pytest.raises(NotFoundError, match="lists it as dead, but may lack a later run"):
        await failed.result()
    assert await done.result() == 1


@pytest.mark.slow
async def test_a_large_result_is_kept_as_long_as_a_small_one(cluster: LocalCluster) -> None:
    history, sizes = cluster.client.history, [300_000, 600_001, 1, 300_002, 300_003]
    task = await raw.submit(600_000)
    flow = await large.start(600_002, id="daily", retention_ms=BRIEFLY)
    listed = await many.start(sizes, retention_ms=BRIEFLY)
    await purge(cluster)
    await cluster.advance(days=6)
    assert_no_blobs(cluster)
    await (await large.start(600_003, id="daily")).result()
    assert await task.result() == b",\xff" * 600_000
    assert await flow.result() == b",\xff" * 600_002
    assert list(await listed.result()) == [b",\xff" * size for size in sizes]
    assert (await history.get(task.task_id)).result == b",\xff" * 600_000
    assert (await history.get(task.task_id, omit_large=True)).result == TOO_LARGE_TO_SHOW
    node = (await history.list(kind="task", workflow_id="daily")).runs[-1]
    assert await cluster.client.tasks.result(node.id) == b",\xff" * 600_002
    await cluster.advance(days=2)
    with pytest.raises(NotFoundError, match="has expired"):
        await cluster.client.tasks.result(task.task_id)


@pytest.mark.slow
async def test_only_a_reader_of_its_queue_downloads_a_purged_result() -> None:
    async with LocalCluster(roles=["worker"]) as cluster:
        cluster.work(agent)
        handle, auth = await raw.submit(600_000), cluster.client.auth
        await handle.result()
        (blob,) = await cluster.client.blobs.list(task_id=handle.task_id)
        await purge(cluster)
        for queue in ("q", "other"):
            await auth.put_role(queue, [f"read queue:{queue}"])
            await auth.put_user(queue, [queue])
        async with Client(token=(await auth.create_token("q")).text) as client:
            assert len(await client.blobs.get(blob.name, task_id=handle.task_id)) == 1_200_000
        async with Client(token=(await auth.create_token("other")).text) as client:
            with pytest.raises(PermissionDeniedError):
                await client.blobs.get(blob.name, task_id=handle.task_id)


async def test_a_result_that_the_history_lacks_is_an_error(cluster: LocalCluster) -> None:
    await cluster.client.history.configure(budget_bytes=2 << 20)
    huge, erased = await raw.map([600_000, 1])
    flows = [
        await large.start(600_000, retention_ms=BRIEFLY),
        await many.start([300_000, 300_001], retention_ms=BRIEFLY),
    ]
    await purge(cluster)
    await cluster.client.history.erase(erased.task_id)
    for handle in (huge, *flows):
        with pytest.raises(NotFoundError, match=r"too large for the history.*set retention_ms"):
            await handle.result()
    with pytest.raises(NotFoundError, match=r"was erased.*set retention_ms") as caught:
        await erased.result()
    assert caught.value.reason == "TASK_NOT_FOUND"


async def test_a_replaced_task_has_the_result_of_its_purged_successor(
    cluster: LocalCluster,
) -> None:
    ids = [(await index.submit("a", edit)).task_id for edit in range(3)]
    for minutes in (15, 60):  # replaced tasks are kept for an hour
        await purge(cluster, minutes)
        assert await gather(*map(index.handle, ids)) == [2, 2, 2]
        assert await cluster.client.tasks.result(ids[0]) == b"2"


async def test_a_purged_workflow_has_its_result_or_error(cluster: LocalCluster) -> None:
    workflows = cluster.client.workflows
    one, failed = [await single.start(value, retention_ms=BRIEFLY) for value in (7, "fail")]
    listed = await many.start([1, 2], retention_ms=BRIEFLY)
    await purge(cluster)
    assert await one.result() == 7
    assert await one.wait_for_handlers() == ()
    assert await workflows.result(one.workflow_id) == b"7"
    assert await workflows.results(one.workflow_id) == [b"7"]
    assert list(await listed.result()) == [b",\xff", b",\xff" * 2]
    assert await workflows.results(listed.workflow_id, first=1) == [b",\xff" * 2]
    with pytest.raises(WorkflowFailedError, match="it cannot work"):
        await failed.result()


async def test_a_reused_id_never_yields_the_result_of_another_workflow(
    cluster: LocalCluster,
) -> None:
    old = await single.start("old", id="daily", retention_ms=BRIEFLY)
    await purge(cluster)
    new = await single.start("new", id="daily", retention_ms=BRIEFLY)
    for _ in "live", "purged":
        assert [await one.result() for one in (new, old)] == ["new", "old"]
        assert await single.handle("daily").result() == "new"
        await purge(cluster)

    await cluster.client.history.set_queue("q", enabled=False)
    unrecorded = await single.start("unrecorded", id="daily", retention_ms=BRIEFLY)
    await purge(cluster)
    for handle in (unrecorded, single.handle("daily")):
        with pytest.raises(NotFoundError, match="set retention_ms"):
            await handle.result()


async def test_a_purged_result_needs_the_right_to_read_its_queue() -> None:
    async with LocalCluster(roles=["worker"]) as cluster:
        cluster.work(agent)
        task_id, auth = (await echo.submit("secret")).task_id, cluster.client.auth
        await purge(cluster)
        for queue in ("q", "other"):
            await auth.put_role(queue, [f"read queue:{queue}"])
            await auth.put_user(queue, [queue])
        async with Client(token=(await auth.create_token("q")).text) as client:
            assert await client.tasks.result(task_id) == b'"secret"'
        async with Client(token=(await auth.create_token("other")).text) as client:
            with pytest.raises(NotFoundError, match="the history could not be read"):
                await client.tasks.result(task_id)
