"""Tasks and workflows that handlers submit: their parent, their retention, and lent slots."""

from __future__ import annotations

import asyncio

import pytest

from agentnode import Agent, Context, Retry, as_completed, gather
from agentnode.base import lending
from coord.cli.tasks.views import task_facts
from coord.client import (
    Child,
    CoordError,
    DeadlineError,
    NotFoundError,
    Parent,
    Relatives,
    TaskFailedError,
    TaskSpec,
    TaskState,
)
from coord.testing import LocalCluster

agent = Agent()
paid = []


@pytest.fixture(autouse=True)
def _nobody_is_paid():
    paid.clear()


@agent.task()
async def pay(who: str) -> str:
    paid.append(who)
    return f"paid {who}"


@agent.workflow()
def payment(who: str):
    return pay.node(who)


@agent.task()
async def nap(seconds: int) -> int:
    await asyncio.sleep(seconds)
    return seconds


@agent.task(retry=Retry(1))
async def payroll(ctx: Context) -> list[str]:
    task = await pay.options(idempotency_key=ctx.task_id, retention_ms=1_000).submit("ann")
    flow = await payment.start("bob", id=f"of-{ctx.task_id}", retention_ms=1_000)
    receipts = [await task.result(), await flow.result()]
    await ctx.wait("seen")
    return receipts


@pytest.mark.parametrize("roles", [(), ("worker", "submitter")])
async def test_children_are_kept_until_their_parent_completes(roles):
    async with LocalCluster(roles=roles) as cluster:
        await cluster.client.workflows.put(payment.definition)
        cluster.work(agent, slots=1)
        parent = await payroll.submit()
        await cluster.advance(10)
        found = await parent.info()
        task, flow = found.relatives.children
        assert flow == Child(f"of-{parent.task_id}", True, "completed", True)
        assert task_facts(found)["children"] == f"{task.id} completed\nworkflow {flow.id} completed"
        explained = await cluster.client.tasks.explain(task.id)
        assert explained.relatives == Relatives(parent.task_id)

        await parent.signal("seen")
        assert await parent.result() == ["paid ann", "paid bob"]
        assert paid == ["ann", "bob"]
        await cluster.advance(2)
        for handle in (pay.handle(task.id), payment.handle(flow.id)):
            with pytest.raises(NotFoundError):
                await handle.info()


@agent.task()
async def tree(ctx: Context, depth: int) -> int:
    if not depth:
        return 1
    children = [
        await tree.options(idempotency_key=f"{ctx.task_id}/{at}").submit(one)
        for at, one in enumerate([depth - 1, depth - 1, 0, 0])
    ]
    left, right = children[:2], children[2:]
    return sum(await gather(*left)) + sum([await one.result() async for one in as_completed(right)])


@pytest.mark.slow
async def test_nested_parents_share_one_slot_and_give_it_back():
    async with LocalCluster() as cluster:
        cluster.work(agent, slots=1)
        parents = await tree.map([3] * 3)
        assert await gather(*parents) == [22] * 3
        assert {(await one.info()).attempt for one in parents} == {1}

        began = cluster.now
        await gather(*await nap.map([10] * 3))
        assert 30 <= (cluster.now - began).total_seconds() < 31


@agent.task()
async def impatient() -> None:
    child = await nap.options(idempotency_key="nap").submit(100)
    with pytest.raises(DeadlineError):
        await child.result(timeout_ms=1_000)
    await asyncio.sleep(200)


async def test_a_worker_above_its_slots_takes_no_task():
    async with LocalCluster() as cluster:
        cluster.work(agent, slots=1)
        await impatient.submit()
        await cluster.advance(5)
        other = await nap.submit(0)
        await cluster.advance(150)
        assert await other.status() is TaskState.READY
        assert await other.result() == 0


async def test_a_worker_lends_a_bounded_number_of_slots(monkeypatch):
    monkeypatch.setattr(lending, "MAX_LENT", 2)
    async with LocalCluster() as cluster:
        cluster.work(agent, slots=1)
        await tree.map([1] * 5)
        await cluster.advance(5)
        assert len(await cluster.client.tasks.list(states=[TaskState.CLAIMED])) == 3


@agent.task()
async def tidy() -> None:
    try:
        await asyncio.sleep(100)
    finally:
        await pay.options(idempotency_key="cleanup").submit("the cleaner")


async def test_a_cancelled_handler_can_still_submit():
    async with LocalCluster() as cluster:
        cluster.work(agent)
        handle = await tidy.submit()
        await cluster.advance(1)
        await handle.cancel()
        await cluster.advance(1)
        assert paid == ["the cleaner"]


@agent.task()
async def careful(ctx: Context) -> None:
    try:
        await ctx.wait("go")
    finally:
        await pay.options(idempotency_key="last").submit("ann")


async def test_a_handler_without_its_lease_leaves_a_keyed_child_to_the_next_holder():
    async with LocalCluster() as cluster:
        cluster.work(agent)
        handle = await careful.submit()
        await cluster.advance(1)
        assert paid == []
        await handle.signal("go")
        await handle.result()
        assert (await handle.info()).relatives.child_count == 1


async def test_another_user_cannot_name_a_parent_even_with_its_token():
    async with LocalCluster(roles=["worker", "submitter"]) as cluster:
        await cluster.client.tasks.submit("theirs")
        (held,) = await cluster.client.tasks.claim(["theirs"])
        other = Agent()

        @other.task()
        async def adopt() -> str:
            parent = Parent(held.task_id, held.fencing_token)
            with pytest.raises(CoordError) as refused:
                await cluster.client.tasks.submit_many([TaskSpec("q")], parent=parent)
            return refused.value.reason

        cluster.work(other)
        assert await (await adopt.submit()).result() == "STALE_FENCING_TOKEN"


async def test_a_cancellation_without_a_reason_is_reported_without_one(
    cluster: LocalCluster,
) -> None:
    parents, unserved = Agent(), Agent(queue="unserved")

    @unserved.task()
    async def child() -> None: ...

    @parents.task()
    async def parent(ctx: Context) -> str:
        try:
            await ctx.call(child)
        except TaskFailedError as error:
            return str(error)
        return ""

    cluster.work(parents)
    handle = await parent.submit()
    await cluster.settle()
    (task,) = await cluster.client.tasks.list(queue="unserved")
    await cluster.client.tasks.cancel(task.task_id)
    with pytest.raises(TaskFailedError) as raised:
        await child.handle(task.task_id).result()
    assert await handle.result() == str(raised.value) == f"task {task.task_id} is cancelled"
