"""Resuming failed workflows with `retry` and `redrive`."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from agentnode import (
    Concurrency,
    Context,
    Node,
    PermanentError,
    Result,
    WorkflowEnd,
    approve,
    key,
    seconds,
    wait_for,
)
from coord.client import (
    CoordError,
    FailedPreconditionError,
    NodeState,
    OnExhausted,
    WorkflowFailedError,
    WorkflowState,
)
from coord.testing import LocalCluster
from tests.support.cross_products import sampled
from tests.support.outages import Shop, failed, follow_advice, shop

__all__ = ["shop"]


async def test_a_resume_keeps_results_task_ids_and_effects(
    cluster: LocalCluster, shop: Shop
) -> None:
    @shop.agent.task()
    async def slow(ctx: Context) -> str:
        await ctx.once(shop.effect, "mail", key="mail")
        await asyncio.sleep(60)
        return "slow"

    @shop.agent.workflow()
    def flow() -> Node[str]:
        first = shop.node("a")
        return shop.node("c", shop.node("b", first)).after(slow.node())

    shop.broken = {"b"}
    cluster.work(shop.agent)
    handle = await failed(flow)
    before = await handle.info()
    assert before.node("slow").state is NodeState.CANCELLED
    assert await cluster.client.tasks.redrive("q") == 0
    assert await handle.status() is WorkflowState.FAILED

    shop.broken.clear()
    assert await handle.retry("b", "fixed") is NodeState.OPEN
    assert await handle.result() == "c(b(a()))"
    after = await handle.info()
    assert [one.task_ids for one in after.nodes if one.name != "c"] == [
        one.task_ids for one in before.nodes if one.name != "c"
    ]
    assert (after.resumes, after.error) == (1, "")
    assert shop.effects == {"a": 1, "b": 1, "c": 1, "mail": 1}
    assert shop.runs == {"a": 1, "b": 2, "c": 1}
    assert ("REDRIVEN", "fixed") in [(one.kind, one.detail) for one in await handle.history()]


async def test_of_two_resumes_at_once_one_counts(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.workflow()
    def flow() -> Node[str]:
        return shop.node("a")

    shop.broken = {"a"}
    cluster.work(shop.agent)
    handle = await failed(flow)
    shop.broken.clear()
    assert sorted(await asyncio.gather(handle.redrive(), handle.redrive())) == [0, 1]
    with pytest.raises(FailedPreconditionError, match="nothing to retry"):
        await handle.retry("a")
    assert await handle.result() == "a()"
    assert (shop.runs["a"], await handle.redrive()) == (2, 0)


async def test_a_resumed_map_keeps_its_window(cluster: LocalCluster, shop: Shop) -> None:
    running, most = set(), 0

    @shop.agent.task()
    async def numbers() -> Result[None]:
        return Result(None, items=list(range(8)))

    @shop.agent.task()
    async def each(item: int) -> int:
        nonlocal most
        running.add(item)
        most = max(most, len(running))
        shop.runs[item] += 1
        try:
            await asyncio.sleep(1)
        finally:
            running.discard(item)
        if shop.broken and item:
            raise PermanentError("down")
        return item

    @shop.agent.workflow()
    def flow() -> Any:
        return each.map(numbers.node().items, window=2, tolerate=500)

    shop.broken = {"all"}
    cluster.work(shop.agent, slots=8)
    handle = await failed(flow)
    await cluster.advance(5)
    shop.broken.clear()
    assert await handle.redrive() >= 5
    assert [*await handle.result()] == list(range(8))
    assert (most, shop.runs[0]) == (2, 1)
    assert (await handle.info()).node("each").facts == {"done": 8, "failed": 0, "total": 8}


async def test_a_failed_join_retries_its_causes(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.workflow()
    def flow() -> None:
        a, b = shop.node("a"), shop.node("b")
        shop.node("after_a", a)
        shop.node("either").after(a, b).join("any")

    shop.broken = {"a", "b"}
    cluster.work(shop.agent)
    handle = await failed(flow)
    assert "node either failed: upstream node a failed" in (await handle.info()).error
    assert (await handle.info()).error.endswith("a is down")
    shop.broken.clear()
    await handle.retry("b")
    await handle.result()
    assert {one.state for one in (await handle.info()).nodes} == {NodeState.DONE}


async def test_a_handled_failure_is_not_retried(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.workflow()
    def flow() -> Node[str]:
        return shop.node("ship", shop.node("fallback").after(shop.node("primary").failed))

    shop.broken = {"primary", "ship"}
    cluster.work(shop.agent)
    handle = await failed(flow)
    shop.broken.clear()
    with pytest.raises(FailedPreconditionError, match="is not what stopped") as refused:
        await handle.retry("primary")
    assert await follow_advice(cluster, str(refused.value)) == ["redrive", "fork"]
    assert await handle.result() == "ship(fallback())"
    assert (await handle.info()).node("primary").state is NodeState.FAILED


async def test_an_added_node_and_its_planner_resume(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.task()
    async def plan(ctx: Context) -> str:
        shop.runs["plan"] += 1
        ctx.spawn(shop.work, "added")
        return "planned"

    @shop.agent.workflow()
    def flow() -> Node[str]:
        return shop.node("last", plan.node())

    shop.broken = {"added"}
    cluster.work(shop.agent)
    handle = await failed(flow)
    shop.broken.clear()
    await handle.redrive()
    assert (await handle.result(), shop.runs["plan"]) == ("last(added())", 1)


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize(
        ("workflow_id", "node"), [("w", ""), ("w", "inner"), ("w", "inner/b"), ("w/inner", "b")]
    ),
    pytest.mark.parametrize("asks", [False, True]),
)
async def test_a_resume_reaches_children(
    cluster: LocalCluster, shop: Shop, workflow_id: str, node: str, asks: bool
) -> None:
    @shop.agent.workflow()
    def inner() -> Node[str]:
        work = shop.work.options(on_exhausted="ask" if asks else OnExhausted.DEAD)
        return work.node("b", shop.node("a")).named("b")

    @shop.agent.workflow()
    def flow() -> Node[str]:
        return shop.node("c", inner.node())

    shop.broken = {"b"}
    cluster.work(shop.agent)
    handle, workflows = await flow.start(id="w"), cluster.client.workflows
    await cluster.advance(10)
    found = await handle.info()
    assert found.state is (WorkflowState.RUNNING if asks else WorkflowState.FAILED)
    assert asks or found.error.endswith("b is down")
    shop.broken.clear()
    await (workflows.retry(workflow_id, node) if node else workflows.redrive(workflow_id))
    assert await handle.result() == "c(b(a()))"
    assert shop.runs == {"a": 1, "b": 2, "c": 1}


async def test_a_map_of_children_resumes(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.task()
    async def names() -> Result[None]:
        return Result(None, items=["x", "y", "z"])

    @shop.agent.workflow()
    def inner(name: str) -> Node[str]:
        return shop.work.node(name)

    @shop.agent.workflow()
    def flow() -> Any:
        return inner.map(names.node().items, window=1)

    shop.broken = {"y"}
    cluster.work(shop.agent)
    handle = await failed(flow)
    assert (await handle.info()).error.endswith("y is down")
    shop.broken.clear()
    await handle.retry("inner/1/work")
    assert [*await handle.result()] == ["x()", "y()", "z()"]
    assert shop.runs == {"x": 1, "y": 2, "z": 1}


async def test_a_deadline_restarts_and_a_loop_continues(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.task()
    async def count(number: int) -> Result[int]:
        await asyncio.sleep(4)
        return Result(number + 1, facts={"enough": number == 3})

    @shop.agent.workflow(deadline=seconds(10))
    def flow() -> Node[int]:
        rounds = count.node(0)
        return rounds.loop(until=rounds.facts["enough"], max_iterations=9)

    cluster.work(shop.agent)
    handle = await failed(flow)
    assert await handle.status() is WorkflowState.TIMED_OUT
    await handle.redrive()
    assert await handle.result() == 4


async def test_an_approval_that_timed_out_opens_again(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.workflow()
    def flow() -> Node[str]:
        return shop.node("pay").when(approve("boss", timeout=seconds(5)).approved)

    cluster.work(shop.agent)
    handle = await failed(flow)
    assert await handle.redrive() == 1
    await handle.decide("boss", request_id=(await handle.wait_for_approval("boss")).request_id)
    assert await handle.result() == "pay()"


@pytest.mark.slow
@pytest.mark.parametrize("state", [WorkflowState.COMPENSATING, WorkflowState.FAILED])
@pytest.mark.parametrize("nested", [False, True])
async def test_compensation_points_to_fork(
    cluster: LocalCluster, shop: Shop, state: WorkflowState, nested: bool
) -> None:
    @shop.agent.task()
    async def refund(payment: str) -> None:
        await asyncio.sleep(100)

    @shop.agent.workflow()
    def saga() -> Node[str]:
        return shop.node("ship", shop.node("pay", shop.node("quote")).compensate(refund))

    @shop.agent.workflow()
    def outer() -> Node[str]:
        return saga.node()

    shop.broken = {"ship"}
    cluster.work(shop.agent)
    await (outer if nested else saga).start(id="w")
    await cluster.advance(50 if state is WorkflowState.COMPENSATING else 200)
    shop.broken.clear()
    workflow_id = "w/saga" if nested and state is WorkflowState.COMPENSATING else "w"
    with pytest.raises(FailedPreconditionError, match=r"compensation .* fork") as refused:
        await cluster.client.workflows.redrive(workflow_id)
    assert await follow_advice(cluster, str(refused.value)) == ["fork"]
    await cluster.advance(200)
    assert (await cluster.client.workflows.get("w")).state is WorkflowState.FAILED
    assert (shop.effects["pay"], shop.runs["ship"]) == (2, 2)


async def test_a_cancelled_workflow_stays_cancelled(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.workflow()
    def flow() -> Node[str]:
        return shop.node("a")

    handle = await flow.start()
    await handle.cancel()
    assert await handle.redrive() == 0
    with pytest.raises(FailedPreconditionError, match="it is cancelled") as refused:
        await handle.retry("a")
    assert await follow_advice(cluster, str(refused.value)) == ["fork"]


async def test_a_retry_in_a_completed_run_advises_a_fork_at_that_node(
    cluster: LocalCluster, shop: Shop
) -> None:
    @shop.agent.workflow()
    def flow() -> Node[str]:
        return shop.node("mail").after(shop.node("pay"))

    cluster.work(shop.agent)
    handle = await flow.start(id="w")
    await handle.result()
    with pytest.raises(FailedPreconditionError, match="`coord workflow fork w mail`"):
        await handle.retry("mail")


async def test_nodes_dropped_by_a_timeout_prevent_a_resume(
    cluster: LocalCluster, shop: Shop
) -> None:
    @shop.agent.task()
    async def plan(ctx: Context) -> str:
        await asyncio.sleep(12 if shop.broken else 0)
        ctx.spawn(shop.work, "added")
        return "planned"

    @shop.agent.workflow(deadline=seconds(10))
    def flow() -> Node[str]:
        return shop.node("last", plan.node())

    shop.broken = {"slow"}
    cluster.work(shop.agent)
    handle = await failed(flow)
    with pytest.raises(FailedPreconditionError, match="were dropped"):
        await handle.redrive()
    shop.broken.clear()
    assert await (await handle.fork("last")).result() == "last(added())"


async def test_every_refusal_on_a_failed_workflow_leads_to_its_resume(
    cluster: LocalCluster, shop: Shop
) -> None:
    @shop.agent.workflow()
    def flow() -> Node[str]:
        return shop.node("a")

    shop.broken = {"a"}
    cluster.work(shop.agent)
    handle = await failed(flow, id="it's an id")
    task_id = (await handle.info()).node("a").task_ids[0]
    shop.broken.clear()
    for request in (handle.resume, lambda: handle.skip("a"), lambda: handle.signal("s")):
        with pytest.raises(CoordError, match="coord workflow explain"):
            await request()
    with pytest.raises(CoordError) as refused:
        await cluster.client.tasks.retry(task_id)
    assert await follow_advice(cluster, str(refused.value)) == ["explain"]
    assert await follow_advice(cluster, (await handle.explain()).summary) == ["redrive"]
    assert await handle.result() == "a()"


async def test_a_purged_task_prevents_a_resume(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.workflow()
    def flow() -> Node[str]:
        return shop.node("a")

    shop.broken = {"a"}
    cluster.work(shop.agent)
    handle = await failed(flow)
    await cluster.client.queues.delete("q", force=True)
    with pytest.raises(FailedPreconditionError, match="was purged") as refused:
        await handle.redrive()
    await cluster.advance(1)
    assert await follow_advice(cluster, str(refused.value)) == ["fork"]
    with pytest.raises(WorkflowFailedError):
        await handle.result()


@pytest.mark.parametrize("early", [False, True])
async def test_signals_reach_children(cluster: LocalCluster, shop: Shop, early: bool) -> None:
    @shop.agent.workflow()
    def inner() -> Any:
        return wait_for("go").after(shop.node("a"))

    @shop.agent.workflow()
    def middle() -> Any:
        return inner.node()

    @shop.agent.workflow()
    def flow() -> Any:
        return middle.node()

    cluster.work(shop.agent)
    handle = await flow.start()
    await cluster.advance(0 if early else 10)
    await handle.signal("go", 7)
    assert await handle.result() == 7


async def test_a_parent_keeps_the_signals_that_it_waits_for(
    cluster: LocalCluster, shop: Shop
) -> None:
    @shop.agent.workflow()
    def inner() -> Any:
        return wait_for("go")

    @shop.agent.workflow()
    def flow() -> Any:
        return wait_for("go").after(inner.node())

    handle = await flow.start(id="w")
    await handle.signal("go", "parent")
    await cluster.client.workflows.signal("w/inner", "go", "child")
    assert await handle.result() == "parent"


async def test_handlers_finish_first_and_run_again(cluster: LocalCluster, shop: Shop) -> None:
    ends = []

    @shop.agent.task()
    async def clean(end: WorkflowEnd) -> None:
        await asyncio.sleep(3 if shop.broken else 60)
        ends.append((end.id, str(end.state), shop.runs["a"]))

    @shop.agent.workflow(on_exit=clean)
    def flow() -> Node[str]:
        return shop.node("a")

    shop.broken = {"a"}
    cluster.work(shop.agent)
    handle = await failed(flow, id="w")
    assert await handle.redrive() == 1  # waits for the handler
    shop.broken.clear()
    await cluster.advance(100)
    assert await (await handle.fork("a", id="f")).result() == "a()"
    await cluster.advance(100)
    assert ends == [("w", "failed", 1), ("w", "completed", 2), ("f", "completed", 3)]


async def test_a_handler_without_a_worker_holds_a_resume(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.task(queue="unserved")
    async def clean(end: WorkflowEnd) -> None: ...

    @shop.agent.workflow(on_failure=clean)
    def flow() -> Node[str]:
        return shop.node("a")

    shop.broken = {"a"}
    cluster.work(shop.agent, queues=["q"])
    handle = await failed(flow)
    with pytest.raises(FailedPreconditionError, match="once the handlers"):
        await handle.retry("a")
    await cluster.client.tasks.cancel((await handle.info()).handlers[0].task_ids[0])
    assert await handle.retry("a") is NodeState.OPEN


async def test_a_loop_over_a_workflow_continues(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.task()
    async def count(number: int) -> Result[int]:
        shop.runs[number] += 1
        if shop.broken and number == 1:
            raise PermanentError("down")
        return Result(number + 1, facts={"enough": number == 2})

    @shop.agent.workflow()
    def inner(number: int) -> Node[int]:
        return count.node(number)

    @shop.agent.workflow()
    def flow() -> Node[int]:
        rounds = inner.node(0)
        return rounds.loop(until=rounds.facts["enough"], max_iterations=9)

    shop.broken = {"1"}
    cluster.work(shop.agent)
    handle = await failed(flow)
    shop.broken.clear()
    await handle.redrive()
    assert (await handle.result(), shop.runs) == (3, {0: 1, 1: 2, 2: 1})


@pytest.mark.slow
@pytest.mark.parametrize("how", ["redrive", "fork", "cancel"])
async def test_a_resume_and_a_fork_wait_for_the_key(
    cluster: LocalCluster, shop: Shop, how: str
) -> None:
    @shop.agent.workflow()
    def inner() -> Node[str]:
        return shop.node("a")

    @shop.agent.workflow(concurrency=Concurrency(key("customer"), strategy="ordered"))
    def flow(customer: str) -> Any:
        return wait_for("go").after(inner.node(), shop.node("b"))

    shop.broken = {"a", "b"}
    cluster.work(shop.agent)
    first = await failed(flow, "ann")
    shop.broken.clear()
    second = await flow.start("ann")
    await cluster.advance(10)
    runs = shop.runs.copy()
    if how == "fork":
        first = await first.fork("b")
    else:
        await first.redrive()
    await first.signal("go", 1)
    await cluster.advance(10)
    assert ((await first.info()).queued, shop.runs) == (True, runs)
    if how == "cancel":
        await first.cancel()
        await cluster.advance(20)
        assert await first.status() is WorkflowState.CANCELLED
    else:
        await second.signal("go")
        assert await first.result() == 1


async def test_a_workflow_that_blocks_its_key_resumes_in_place(
    cluster: LocalCluster, shop: Shop
) -> None:
    @shop.agent.workflow(concurrency=Concurrency(key("customer"), strategy="ordered_blocking"))
    def flow(customer: str, name: str) -> Node[str]:
        return shop.work.node(name)

    shop.broken = {"a"}
    cluster.work(shop.agent)
    first, second = await failed(flow, "ann", "a"), await flow.start("ann", "b")
    shop.broken.clear()
    await first.redrive()
    assert (await first.result(), shop.runs["b"]) == ("a()", 0)
    assert await second.result() == "b()"
