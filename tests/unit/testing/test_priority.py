"""Changing the priority of tasks that have been submitted."""

import pytest

from agentnode import Agent, Context
from coord.client import (
    Client,
    FailedPreconditionError,
    InvalidArgumentError,
    OrderPolicy,
    PermissionDeniedError,
    TaskFilter,
    TaskSpec,
    TaskState,
    WorkflowFilter,
)
from tests.support.dashboard import dashboard
from tests.support.deployments import checked_cluster


async def submit(client, count=3, *, gang=False, **options):
    specs = [TaskSpec("q", b"", **options)] * count
    send = client.tasks.submit_gang if gang else client.tasks.submit_many
    return [one.task_id for one in await send(specs)]


async def drain(client):
    order = []
    while claimed := await client.tasks.claim(["q"]):
        order.append(claimed[0].task_id)
        await client.tasks.complete(claimed[0])
    return order


async def priorities(client, ids):
    return [(await client.tasks.get(one)).priority for one in ids]


@pytest.mark.slow
@pytest.mark.parametrize(
    "order",
    [
        {"order": OrderPolicy.FIFO},
        {"order": OrderPolicy.DEADLINE},
        {"order": OrderPolicy.COST, "speeds": [1, 4]},
    ],
)
@pytest.mark.parametrize("ageing_ms", [0, 60_000])
async def test_the_new_priority_decides_under_every_order(order, ageing_ms):
    async with checked_cluster() as cluster:
        client = cluster.client
        await client.queues.configure("q", ageing_ms=ageing_ms, **order)
        await client.limits.set("l", slots=1, by="user")
        for options in (
            {},
            {"fairness_key": "t"},
            {"concurrency_key": "k", "concurrency_limit": 1},
            {"limits": {"l": 1}},
            {"affinity_key": "a"},
            {"delay_ms": 500, "deadline_ms": 9_000},
        ):
            a, b, c = await submit(client, **options)
            await client.tasks.set_priority(a, -(2**31))
            await client.tasks.set_priority(c, 2**31 - 1)
            await cluster.advance(seconds=1)
            assert await drain(client) == [c, b, a], options


async def test_an_ordered_key_keeps_its_order():
    async with checked_cluster() as cluster:
        client = cluster.client
        ids = await submit(
            client, concurrency_key="k", concurrency_limit=1, concurrency_strategy="ordered"
        )
        await client.tasks.set_priority(ids[2], 9)
        await client.tasks.set_priority(ids[0], -9)
        assert await drain(client) == ids


async def test_a_gang_changes_as_a_whole():
    async with checked_cluster() as cluster:
        client = cluster.client
        ids = await submit(client, gang=True) + await submit(client, 2, gang=True)
        await client.tasks.set_priority(ids[1], -1)
        assert await priorities(client, ids) == [-1, -1, -1, 0, 0]
        result = await client.bulk.run(
            await client.bulk.count("prioritize", TaskFilter(), priority=4)
        )
        assert (result.changed, result.skipped) == (5, 0)


async def test_a_resubmit_neither_conflicts_nor_resets_the_priority():
    async with checked_cluster() as cluster:
        client = cluster.client
        ids = await submit(client, 1, idempotency_key="k", priority=1)
        await client.tasks.set_priority(ids[0], 7)
        assert await submit(client, 1, idempotency_key="k", priority=1) == ids
        assert await priorities(client, ids) == [7]


async def test_a_workflow_node_overtakes_other_tasks():
    async with checked_cluster() as cluster:
        client = cluster.client
        others = await submit(client)
        await client.workflows.start({"name": "w", "nodes": {"n": {"type": "node", "queue": "q"}}})
        plan = await client.bulk.count("prioritize", TaskFilter(type="node"), priority=1)
        await client.bulk.run(plan)
        assert await drain(client) == [plan.sample[0], *others]


async def test_running_retrying_and_suspended_tasks_resume_with_it():
    agent, seen = Agent(), []

    @agent.task()
    async def job(ctx: Context) -> None:
        seen.append(ctx.priority)
        if len(seen) == 1:
            assert await cluster.client.tasks.set_priority(ctx.task_id, 1) is TaskState.CLAIMED
            raise OSError("try again")
        await ctx.sleep(120_000)

    async with checked_cluster() as cluster:
        cluster.work(agent)
        handle = await job.submit()
        await cluster.advance(seconds=0.1)
        assert await priorities(cluster.client, [handle.task_id]) == [1]
        assert await handle.set_priority(2) is TaskState.SCHEDULED
        await cluster.advance(seconds=30)
        assert await handle.set_priority(3) is TaskState.SUSPENDED
        await handle.result()
        assert seen[:3] == [0, 2, 3]
        with pytest.raises(FailedPreconditionError):
            await handle.set_priority(4)


async def test_bulk_changes_what_was_counted():
    async with checked_cluster() as cluster:
        client = cluster.client
        ids = await submit(client, 600, priority=3)
        await client.tasks.set_priority(ids[0], 0)
        plan = await client.bulk.count("prioritize", TaskFilter(queue="q"), priority=0)
        assert (plan.count, plan.excluded) == (599, {"already at that priority": 1})
        late = await submit(client, 1, priority=3)
        assert [(await client.bulk.run(plan)).changed for _ in range(2)] == [599, 0]
        assert await priorities(client, [ids[-1], *late]) == [0, 3]
        for action, where, priority in (
            ("prioritize", TaskFilter(), None),
            ("prioritize", TaskFilter(), 2**31),
            ("prioritize", WorkflowFilter(), 1),
            ("cancel", TaskFilter(), 1),
        ):
            with pytest.raises(InvalidArgumentError):
                await client.bulk.count(action, where, priority=priority)


async def test_changes_need_a_permission_and_are_audited():
    async with checked_cluster(roles=["worker"]) as cluster:
        admin = cluster.client
        [task_id] = await submit(admin, 1)
        await admin.auth.put_user("rae", ["reader"])
        async with Client(token=(await admin.auth.create_token("rae")).text) as reader:
            with pytest.raises(PermissionDeniedError):
                await reader.tasks.set_priority(task_id, 1)
        await admin.tasks.set_priority(task_id, 2)
        await admin.bulk.run(await admin.bulk.count("prioritize", TaskFilter(), priority=3))
        subjects = {one.subject for one in (await admin.auth.audit()).records}
        assert {f"{task_id} (priority 2)", "priority 3 for 1 in *"} <= subjects


async def test_the_dashboard_changes_one_task_or_all_that_match():
    async with dashboard() as d:
        client = d.cluster.client
        ids = await submit(client, 2, type="a", priority=1) + await submit(client, 1)
        await d.press(await d.get("task", id=ids[2]), "Set priority", priority="-4")
        form = await d.get((await d.get("runs", type="a")).link("Prioritize matching…"))
        asked = await d.press(form, "Count matching tasks", priority="0")
        await d.press(await d.get(asked["goto"]), "Prioritize 2 tasks")
        assert await priorities(client, ids) == [0, 0, -4]


async def test_a_delayed_task_in_a_paused_queue_keeps_waiting():
    async with checked_cluster() as cluster:
        client = cluster.client
        first, second = await submit(client, 2, delay_ms=5_000, priority=3)
        assert await client.tasks.set_priority(first, 0) is TaskState.SCHEDULED
        await client.queues.pause("q")
        await cluster.advance(6)
        await client.tasks.set_priority(second, 1)
        assert await drain(client) == []
        await client.queues.resume("q")
        assert await drain(client) == [second, first]
