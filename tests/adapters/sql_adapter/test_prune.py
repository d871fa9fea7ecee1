"""`prune` deletes only the markers that no run can need."""

import re

import pytest

from agentnode import Agent, Client, Context, Retry, days
from coord.client import TaskFailedError
from coord.core.cluster.state import put_setting
from coord.integrations.sql import prune, pruning, transaction
from coord.integrations.sql.markers import now_ms
from tests.support.databases import book

pytestmark = pytest.mark.slow


def tasks_on(engine):
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def work(ctx: Context, then: str, turn: int = 0) -> None:
        await transaction(ctx, engine, book, then)
        if then == "restart" and turn < 3:
            ctx.restart(then, turn + 1)
        if then in ("wait", "restart"):
            await ctx.wait("never")
        assert then == "finish"

    return agent, work


async def test_only_the_rows_of_purged_tasks_and_earlier_turns_go(cluster, database, monkeypatch):
    monkeypatch.setattr(pruning, "_PAGE_ROWS", 2)
    client, (agent, work) = cluster.client, tasks_on(database.engine)
    assert await prune(client, database.engine) == 0  # there is no table yet
    cluster.work(agent)
    ids = [(await work.submit(then)).task_id for then in ("finish", "die", "wait", "restart")]
    await cluster.advance(hours=2)
    assert await prune(client, database.engine) == 0
    assert await prune(client, database.engine, older_than_ms=0) == 3
    assert database.markers() == sorted([*ids[1:], ids[3]])
    await cluster.advance(days=15)  # the dead task is purged
    database.execute(
        "UPDATE coord_transactions SET written_unix_ms = written_unix_ms - :age", age=days(31)
    )
    assert await prune(client, database.engine) == 1
    assert database.markers() == sorted([*ids[2:], ids[3]])


async def test_an_async_engine(cluster, async_database, async_engine):
    agent, work = tasks_on(async_engine)
    cluster.work(agent)
    await (await work.submit("finish")).result()
    await cluster.advance(hours=1)
    assert await prune(cluster.client, async_engine, older_than_ms=0) == 1
    assert async_database[0].markers() == []


@pytest.mark.parametrize(
    "change",
    ["cluster_id = 'other'", "namespace = 'other'", "task_id = 't999999'", "task_id = :live"],
)
async def test_the_rows_of_other_clusters_and_namespaces_stay(cluster, lite, change):
    agent, work = tasks_on(lite.engine)
    cluster.work(agent)
    await work.submit("finish")
    await cluster.advance(hours=1)
    live = await cluster.client.tasks.submit("idle")
    lite.execute(f"UPDATE coord_transactions SET {change}", live=live.task_id)
    assert await prune(cluster.client, lite.engine, older_than_ms=0) == 0
    async with Client(namespace="other") as other:
        deleted = await prune(other, lite.engine, older_than_ms=0)
    assert deleted == change.startswith("namespace")


@pytest.mark.cluster(roles=["worker"])
async def test_a_task_that_the_client_may_not_read_keeps_its_rows(cluster, lite):
    agent, work = tasks_on(lite.engine)
    cluster.work(agent)
    await work.submit("wait")
    await cluster.advance(minutes=1)
    auth = cluster.client.auth
    await auth.put_role("other", ["read cluster", "read queue:other"])
    await auth.put_user("ann", ["other"])
    async with Client(token=(await auth.create_token("ann")).text) as ann:
        assert await prune(ann, lite.engine, older_than_ms=0) == 0
    assert len(lite.markers()) == 1


async def test_bad_arguments(cluster, lite):
    with pytest.raises(TypeError, match=r"prune takes a coord\.client\.Client"):
        await prune(lite.engine, cluster.client)
    with pytest.raises(ValueError, match="must be 0 or more"):
        await prune(cluster.client, lite.engine, older_than_ms=-1)


def pretend_to_restore(cluster, backup_unix_ms):
    """Leave the traces of a restore, with all tasks as they are."""
    state = cluster._server.state_machine.machine.state
    put_setting(state.settings, "restored_revision", state.revision)
    put_setting(state.settings, "restored_wall_ms", backup_unix_ms)
    state.ctx.revision += 1 << 32


@pytest.mark.parametrize("backup_age_ms", [days(1), -days(1)])
async def test_a_run_from_a_backup_before_pruned_rows_stops(cluster, database, backup_age_ms):
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def work(ctx: Context, waits: bool) -> None:
        if waits:
            await ctx.wait("go")
        await transaction(ctx, database.engine, book, "entry")

    cluster.work(agent)
    await work.submit(False)
    restored = await work.submit(True)
    await cluster.advance(hours=1)
    assert await prune(cluster.client, database.engine, older_than_ms=0) == 1
    pretend_to_restore(cluster, now_ms() - backup_age_ms)
    await (await work.submit(False)).result()
    await restored.signal("go")
    if backup_age_ms > 0:
        with pytest.raises(TaskFailedError, match="may already have committed") as failed:
            await restored.result()
        database.execute(re.search(r"DELETE FROM .*?\)", str(failed.value))[0])
        await cluster.client.tasks.retry(restored.task_id)
    await restored.result()
