"""What an operator sees while a lock waits for a worker. The test acts as that worker."""

import json

import pytest

from agentnode import Agent, Context
from coord.client import CoordError, HeartbeatItem
from coord.client.journal_types import JournalCall
from coord.client.primitives.run_locks import enter_lock
from tests.support.dashboard import dashboard
from tests.support.pages import Shell

pytestmark = pytest.mark.slow

WAIT = "is waiting for worker w1 to stop an interrupted attempt"
ERROR = "thread <b>deploy</b> is still running"


async def locking(client, work, *, shared=False, **options):
    await client.tasks.submit("q", b"", **options)
    task = await anext(work)
    call = JournalCall(task.task_id, task.fencing_token, "lock")
    await enter_lock(client._core, call, "a", shared=shared, wait_ms=None)
    return task


@pytest.mark.parametrize("shared", [False, True])
async def test_the_tools_show_the_wait_and_the_error(shared):
    async with dashboard() as d, d.cluster.client.tasks.work(["q"], slots=2, worker="w1") as work:
        client, run = d.cluster.client, Shell(d.cluster.client.endpoints).run
        old, new = await locking(client, work, shared=shared), await locking(client, work)
        assert "stopping" not in await run("coord lock get a")
        await client.tasks.cancel(old.task_id)

        for command in "get a", "list", "explain a":
            assert f"task {old.task_id} (stopping)" in await run(f"coord lock {command}")
        assert json.loads(await run("coord lock get a -o json"))["holders"][0]["stopping"]
        for task in old, new:
            assert WAIT in await run(f"coord task explain {task.task_id}")
            assert WAIT in (await d.get("task", id=task.task_id)).text
        assert WAIT in (await d.get("lock", name="a")).text
        assert "when its work has stopped" in (await d.get("locks")).text

        await work.heartbeat([HeartbeatItem(old.task_id, old.fencing_token, stop_error=ERROR)])
        with pytest.raises(CoordError, match="cancelled"):
            await work.release(old)
        assert (await client.locks.get("a")).task_id == new.task_id
        for command in "get", "get -o json", "explain":
            assert ERROR in await run(f"coord task {command} {old.task_id}")
        page = await d.get("task", id=old.task_id)
        assert ERROR in page.text
        assert WAIT not in page.text


async def test_a_claim_says_whether_its_caller_holds_a_lock(cluster):
    agent = Agent()

    @agent.task()
    async def child(ctx: Context) -> bool:
        return ctx._held.claim.under_lock

    @agent.task()
    async def parent(ctx: Context) -> list[bool]:
        async with ctx.lock("a"):
            inside = await ctx.call(child)
        return [inside, await ctx.call(child)]

    cluster.work(agent)
    assert await (await parent.submit()).result() == [True, False]


async def test_the_wait_outlasts_a_failover_that_is_longer_than_the_lease(cluster):
    client = cluster.client
    async with client.tasks.work(["q"], lease_ttl_ms=3_000, worker="w1") as work:
        old = await locking(client, work, attempt_timeout_ms=500, backoff_initial_ms=1)
        await cluster.advance(1)
        await cluster.lose_leader(5)
        for _ in range(5):
            await work.heartbeat([HeartbeatItem(old.task_id, old.fencing_token)])
            await cluster.advance(2)
        why = await client.tasks.explain(old.task_id)
        assert why.reasons[0] == "STOPPING"
        assert "it was interrupted (attempt timed out after 500 ms)" in why.summary
        assert f"its retry {WAIT}" in why.summary
        work.free_slot(old)
        assert (await anext(work)).attempt == 2  # the lease expires
