"""Forks of workflows and of tasks."""

from __future__ import annotations

from contextlib import AsyncExitStack
from typing import Any

import pytest

from agentnode import Agent, Context, Node, Result, Results, approve, wait_for
from coord.client import (
    Client,
    Credentials,
    FailedPreconditionError,
    InvalidArgumentError,
    NotFoundError,
    PermissionDeniedError,
)
from coord.testing import LocalCluster
from tests.support.deployments import check_state, checked_cluster
from tests.support.outages import Shop, failed, follow_advice, shop

__all__ = ["shop"]


@pytest.fixture
async def chain(cluster: LocalCluster, shop: Shop) -> Any:
    @shop.agent.workflow()
    def chain() -> Node[str]:
        side = shop.node("side")
        return shop.node("c", shop.node("b", shop.node("a"))).after(side)

    cluster.work(shop.agent)
    return chain


async def test_a_fork_keeps_the_results_before_its_node(shop: Shop, chain: Any) -> None:
    source = await chain.start(id="w")
    assert await source.result() == "c(b(a()))"
    before = await source.info()
    fork = await source.fork("b", id="f", input={"name": "other", "before": "x"})
    assert await fork.result() == "c(other(x))"
    assert shop.effects == {"side": 1, "a": 1, "b": 1, "other": 1, "c": 2}
    assert await source.info() == before
    found = await fork.info()
    assert (found.forked_from, found.forked_at) == ("w", "b")
    assert (await source.fork("b", id="f")).existed
    with pytest.raises(FailedPreconditionError, match="fork point"):
        await source.fork("c", id="f")


async def test_a_fork_of_a_fork_outlives_its_sources(
    cluster: LocalCluster, shop: Shop, chain: Any
) -> None:
    source = await chain.start()
    await source.result()
    await cluster.advance(hours=23)
    first = await source.fork("b", input={"name": "other"})
    await cluster.advance(hours=2)
    with pytest.raises(NotFoundError):
        await source.fork("b")
    assert await (await first.fork("c")).result() == "c(other())"
    assert shop.runs["other"] == 1
    assert await (await first.fork("b")).result() == "c(other())"
    assert await (await first.fork("a")).result() == "c(b(a()))"
    assert shop.runs["side"] == 1


async def test_a_purged_result_is_not_taken_for_empty(cluster: LocalCluster, chain: Any) -> None:
    source = await chain.start()
    await source.result()
    await cluster.client.queues.delete("q", force=True)
    await cluster.advance(1)
    with pytest.raises(FailedPreconditionError, match=r"result of node '.*' was purged"):
        await source.fork("c")


async def test_a_fork_takes_a_newer_definition(shop: Shop, chain: Any) -> None:
    @Agent(queue="q").workflow(name="chain")
    def newer() -> Node[str]:
        return shop.node("c", shop.node("check", shop.node("b", shop.node("a"))))

    shop.broken = {"c"}
    source = await failed(chain)
    shop.broken.clear()
    assert await (await source.fork("c", definition=newer)).result() == "c(check(b(a())))"
    assert (shop.runs["a"], shop.runs["b"]) == (1, 1)
    with pytest.raises(FailedPreconditionError, match="new definition has no node 'side'"):
        await source.fork("side", definition=newer)


async def test_a_fork_inherits_items_lists_facts_and_signals(
    cluster: LocalCluster, shop: Shop
) -> None:
    @shop.agent.task()
    async def plan(ctx: Context) -> Result[None]:
        shop.runs["plan"] += 1
        return Result(None, items=["x", "y"], facts={"go": True})

    @shop.agent.task()
    async def grow(ctx: Context) -> str:
        ctx.spawn(shop.work, "added")
        return "planned"

    @shop.agent.task()
    async def join(found: Results[str], grown: str) -> str:
        return " ".join([*await found.all(), grown])

    @shop.agent.workflow()
    def flow() -> Node[str]:
        planned = plan.node()
        each = shop.work.map(planned.items)
        return (
            join.node(each, grow.node()).when(planned.facts["go"]).after(wait_for("go").after(each))
        )

    cluster.work(shop.agent)
    source = await flow.start()
    for _ in range(2):
        await source.signal("go")
    assert await source.result() == "x() y() added()"
    assert await (await source.fork("join")).result() == "x() y() added()"
    assert shop.runs == {"plan": 1, "x": 1, "y": 1, "added": 1}
    assert await (await source.fork("work")).result() == "x() y() added()"
    assert shop.runs == {"plan": 1, "x": 2, "y": 2, "added": 1}
    with pytest.raises(FailedPreconditionError, match="cannot be replaced"):
        await source.fork("work", input=1)
    with pytest.raises(FailedPreconditionError, match="added by a task") as refused:
        await source.fork("grow/work")
    assert await follow_advice(cluster, str(refused.value)) == ["fork"]


@pytest.mark.parametrize(("node", "is_new"), [("b", False), ("a", True)])
async def test_a_fork_knows_the_signals_of_the_waits_that_it_inherits(
    cluster: LocalCluster, shop: Shop, node: str, is_new: bool
) -> None:
    @shop.agent.workflow()
    def instalments() -> Node[Any]:
        return wait_for("paid").after(shop.node("b").after(wait_for("paid").after(shop.node("a"))))

    async with cluster.work(shop.agent):
        source = await instalments.start()
        await source.signal("paid", signal_id="first")
        await source.signal("paid", signal_id="second")
        await source.result()
    fork = await (await source.fork(node)).fork(node)
    assert await fork.signal("paid", signal_id="first") is is_new
    assert await fork.signal("paid", signal_id="second")
    check_state(cluster)


async def test_a_node_of_a_child_is_forked_at_the_child(
    cluster: LocalCluster, shop: Shop, chain: Any
) -> None:
    @shop.agent.workflow()
    def outer() -> Node[str]:
        return chain.node()

    source = await outer.start()
    with pytest.raises(FailedPreconditionError, match="belongs to a child") as refused:
        await source.fork("chain/b")
    assert await follow_advice(cluster, str(refused.value)) == ["fork"]


async def test_a_blocking_task_of_a_failed_run_is_not_advised_a_retry(
    cluster: LocalCluster, shop: Shop
) -> None:
    work = shop.work.options(concurrency_key="k", concurrency_strategy="ordered_blocking")
    shop.broken.add("a")
    cluster.work(shop.agent)
    source = await failed(shop.agent.workflow(name="flow")(lambda: work.node("a")), id="run")
    shop.broken.clear()
    fork = await source.fork("work")
    (waiting,) = (await fork.explain()).nodes
    (dead,) = (await source.info()).node("work").task_ids
    assert f"'run' can be resumed, or run `coord task cancel {dead}`" in waiting.reason
    assert "task retry" not in waiting.reason
    await cluster.client.tasks.cancel(dead)
    assert await fork.result() == "a()"


async def test_a_fork_repeats_what_was_undone_and_undoes_only_its_own(
    cluster: LocalCluster, shop: Shop
) -> None:
    @shop.agent.task()
    async def refund(payment: str) -> None:
        shop.effects["refund"] += 1

    @shop.agent.workflow()
    def saga() -> Node[str]:
        return shop.node("ship", shop.node("pay", shop.node("quote")).compensate(refund))

    shop.broken = {"ship"}
    cluster.work(shop.agent)
    source = await failed(saga)
    shop.broken.clear()
    paid = await source.fork("ship")
    assert await paid.result() == "ship(pay(quote()))"
    assert shop.effects == {"quote": 1, "pay": 2, "refund": 1, "ship": 2}
    shop.broken = {"ship"}
    last = await paid.fork("ship")
    await cluster.advance(10)
    assert (str(await last.status()), shop.effects["refund"]) == ("failed", 1)


async def test_a_task_fork_keeps_the_start_of_the_journal(
    cluster: LocalCluster, shop: Shop
) -> None:
    @shop.agent.task()
    async def steps(ctx: Context, names: str) -> str:
        for name in names:
            await ctx.once(shop.effect, name, key=name)
        return names

    cluster.work(shop.agent)
    source = await steps.submit("abc")
    await source.result()
    fork = await source.fork(after=2, idempotency_key="k")
    assert await fork.result() == "abc"
    assert shop.effects == {"a": 1, "b": 1, "c": 2}
    assert (await source.fork(after=2, idempotency_key="k")).task_id == fork.task_id
    assert await (await fork.fork(after=0)).result() == "abc"
    assert shop.effects == {"a": 2, "b": 2, "c": 3}
    with pytest.raises(InvalidArgumentError, match="only 3 entries"):
        await source.fork(after=4)
    await cluster.advance(hours=2)
    with pytest.raises(NotFoundError):
        await source.fork(after=1)


async def test_a_task_forks_at_any_entry(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.task()
    async def parent(ctx: Context) -> str:
        return f"{await ctx.call(shop.work, 'child')} {await ctx.wait('go')}"

    cluster.work(shop.agent)
    source = await parent.submit()
    await cluster.advance(0.5)
    with pytest.raises(InvalidArgumentError, match="still running"):
        await source.fork(after=1)
    await source.signal("go", "early")
    expected = await source.result()
    entries = await cluster.client.journal.read(source.task_id)
    for entry in entries:
        fork = await source.fork(after=entry.number)
        await fork.signal("go", "early")
        assert await fork.result(timeout_ms=60_000) == expected
    assert shop.runs == {"child": 1}


async def test_a_task_without_its_payload_needs_one(
    cluster: LocalCluster, shop: Shop, chain: Any
) -> None:
    @shop.agent.task()
    async def double(number: int) -> int:
        return 2 * number

    cluster.work(shop.agent)
    source, tasks = await double.submit(2), cluster.client.tasks
    await source.result()
    with pytest.raises(InvalidArgumentError, match="pass the payload again"):
        await source.fork(after=0)
    fork = await tasks.fork(source.task_id, after=0, payload=b"5")
    assert await tasks.result(fork.task_id) == b"10"
    flow = await chain.start()
    with pytest.raises(InvalidArgumentError, match="belongs to workflow"):
        await tasks.fork((await flow.info()).node("a").task_ids[0], after=0)


async def test_a_fork_does_not_let_the_starter_approve() -> None:
    agent = Agent()
    review = agent.workflow(name="review")(lambda: approve("boss"))

    @agent.workflow()
    def flow() -> Node[Any]:
        return review.node()

    async with checked_cluster(roles=["worker"]) as cluster, AsyncExitStack() as stack:
        users = []
        for name, role in ("ann", "submitter"), ("bob", "admin"):
            await cluster.client.auth.put_user(name, [role, "worker"])
            token = await cluster.client.auth.create_token(name)
            client = await stack.enter_async_context(Client(credentials=Credentials(token.text)))
            users.append(client.workflows)
        ann, bob = users
        await ann.start(flow, workflow_id="run")
        with pytest.raises(PermissionDeniedError):
            await ann.fork("run", "review")
        await bob.fork("run", "review", new_id="same")
        await bob.fork("same", "review", new_id="changed", definition=flow)
        for user, run in (ann, "same"), (ann, "changed"), (bob, "changed"):
            with pytest.raises(PermissionDeniedError, match="another user must decide"):
                await user.decide(f"{run}/review", "boss", approve=True)
        await bob.decide("same/review", "boss", approve=True)
