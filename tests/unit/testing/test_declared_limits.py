"""A task's rate and a workflow's budget follow the code, unless an operator has set them."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from agentnode import Agent, Context, WorkflowBudget
from agentnode.base import prerequisites
from coord.client import Breaker, LimitBudget, Rate
from tests.support.deployments import check_state, checked_cluster
from tests.support.old_rules import found_at

pytestmark = pytest.mark.usefixtures("named_program")

RATE, BUDGET = "default/ask", "answer/budget"


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


def build(amount: int, version: str = "", **budget) -> SimpleNamespace:
    """Return an application whose rate and budget are `amount`. A run spends 10 three times."""
    agent = Agent(version=version)

    @agent.task(rate=Rate(amount))
    async def ask(ctx: Context, count: int) -> int:
        ctx.charge(BUDGET, 10)
        return count + 1

    @agent.workflow(budget=WorkflowBudget(amount, **budget))
    def answer():
        return ask.node(ask.node(ask.node(0)))

    return SimpleNamespace(agent=agent, answer=answer)


async def start(cluster, amount: int, version: str = "", **options):
    workers = cluster.work(build(amount, version).agent, **options)
    await cluster.advance(1)
    return workers


async def stop(cluster, workers) -> None:
    await workers.stop()
    await cluster.advance(1)


async def submit(cluster, amount: int) -> None:
    """Declare the limits, as a newly started web server does."""
    app = build(amount)
    async with app.agent.connect() as client:
        await app.answer.define_limits(client)


async def set_by_hand(cluster, amount: int, **parts) -> None:
    limits = cluster.client.limits
    await limits.set(RATE, rate=Rate(amount), **parts)
    await limits.set(BUDGET, budget=LimitBudget(amount), by="workflow:answer", **parts)


async def amounts(cluster) -> tuple[int, int]:
    check_state(cluster)
    limits = cluster.client.limits
    return (await limits.get(RATE)).rate.count, (await limits.get(BUDGET)).budget.amount


async def test_old_processes_do_not_undo_a_rolling_deploy(cluster):
    old = await start(cluster, 10)
    await start(cluster, 20)
    assert await amounts(cluster) == (20, 20)
    await stop(cluster, old)
    await start(cluster, 10)
    assert await amounts(cluster) == (20, 20)
    for amount in 10, 5:
        await submit(cluster, amount)
        assert await amounts(cluster) == (20, 20)


async def test_an_aborted_deploy_and_a_rollback_restore_the_earlier_values(cluster):
    old = await start(cluster, 10)
    await stop(cluster, await start(cluster, 20))
    assert await amounts(cluster) == (10, 10)
    await stop(cluster, old)
    new = await start(cluster, 20)
    assert await amounts(cluster) == (20, 20)
    await start(cluster, 10)
    await stop(cluster, new)
    assert await amounts(cluster) == (10, 10)


async def test_without_workers_a_submitter_decides_unless_its_release_is_old(cluster, monkeypatch):
    for amount in 10, 20, 10:
        await submit(cluster, amount)
        assert await amounts(cluster) == (amount, amount)
    monkeypatch.setattr(prerequisites, "_is_outdated", True)
    await submit(cluster, 5)
    assert await amounts(cluster) == (10, 10)


async def test_an_operator_decides_until_they_set_the_declared_value(cluster):
    await stop(cluster, await start(cluster, 10))
    await stop(cluster, await start(cluster, 20))
    await set_by_hand(cluster, 10)
    for amount in 10, 30:
        await stop(cluster, await start(cluster, amount))
        await submit(cluster, amount)
        assert await amounts(cluster) == (10, 10)
    assert (await cluster.client.limits.get(BUDGET)).origin == "operator"
    await set_by_hand(cluster, 30, breaker=Breaker(500, 10, 1_000))
    await start(cluster, 40)
    assert await amounts(cluster) == (40, 40)
    for name in RATE, BUDGET:
        limit = await cluster.client.limits.get(name)
        assert (limit.origin, limit.breaker) == ("declaration", Breaker(500, 10, 1_000))


async def test_what_an_operator_has_created_stays(cluster):
    await set_by_hand(cluster, 10)
    await stop(cluster, await start(cluster, 10))
    await start(cluster, 20)
    assert await amounts(cluster) == (10, 10)


@pytest.mark.parametrize(("before", "after"), [("", ""), ("", "month"), ("month", "")])
async def test_a_changed_budget_keeps_what_was_spent(cluster, before, after):
    old = build(10, per=before)
    async with cluster.work(old.agent):
        run = await old.answer.start()
        await cluster.advance(minutes=1)
    async with cluster.work(build(20, per=after).agent):
        await cluster.advance(minutes=1)
    check_state(cluster)
    assert [one.spent for one in await cluster.client.limits.keys(BUDGET)] == [20]
    assert (await cluster.client.limits.get(BUDGET)).budget == LimitBudget(20, per=after)
    assert (await run.status()).name == "RUNNING"
    cluster.work(build(30, per=after).agent)
    assert await run.result() == 3


async def test_a_worker_without_the_right_cannot_restore_a_value():
    async with checked_cluster(roles=["worker"]) as secured:
        await submit(secured, 10)
        await submit(secured, 20)
        await start(secured, 10)
        assert await amounts(secured) == (20, 20)


async def test_versions_apply_their_values_while_they_are_current(cluster):
    await start(cluster, 10, "1")
    await cluster.client.deployments.set("1")
    await start(cluster, 20, "2")
    await submit(cluster, 20)
    assert await amounts(cluster) == (10, 10)
    for version, amount in ("2", 20), ("1", 10):
        await cluster.client.deployments.set(version)
        assert await amounts(cluster) == (amount, amount)


@pytest.mark.parametrize(("by_hand", "expected"), [(False, 20), (True, 7)])
async def test_limits_from_level_14_follow_the_code_if_they_equal_it(
    monkeypatch, by_hand, expected
):
    found_at(monkeypatch, 14)
    async with checked_cluster() as cluster:
        await stop(cluster, await start(cluster, 10))
        if by_hand:
            await set_by_hand(cluster, 7)
        await cluster.client.cluster.raise_level()
        await stop(cluster, await start(cluster, 10))
        await start(cluster, 20)
        assert await amounts(cluster) == (expected, expected)


async def test_a_budget_from_level_14_stays_soft_until_it_is_edited(monkeypatch):
    found_at(monkeypatch, 14)
    async with checked_cluster() as cluster:
        await stop(cluster, await start(cluster, 10))
        await cluster.client.cluster.raise_level()
        for amount, hard in (10, False), (10, False), (20, None):
            await stop(cluster, await start(cluster, amount))
            limit = await cluster.client.limits.get(BUDGET)
            assert (limit.budget, limit.origin) == (LimitBudget(amount, hard=hard), "declaration")


async def test_at_level_14_an_edit_changes_the_rate_but_not_the_budget(monkeypatch):
    found_at(monkeypatch, 14)
    async with checked_cluster() as cluster:
        await stop(cluster, await start(cluster, 10))
        await start(cluster, 20)
        assert await amounts(cluster) == (20, 10)
