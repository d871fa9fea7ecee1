"""One key of a budget can have its own amount."""

import pytest

from agentnode import Agent, Context
from coord.client import Budget, InvalidArgumentError, NotFoundError, TaskState
from tests.support.dashboard import dashboard
from tests.support.deployments import checked_cluster

DAILY = Budget(10, 86_400_000)


async def start(cluster):
    """Return a function that submits a task for a tenant."""
    agent = Agent()

    @agent.task()
    async def spend(ctx: Context, inside: int) -> None:
        if inside:
            async with ctx.limit("usd", inside):
                pass

    await cluster.client.limits.set("usd", budget=DAILY, by="tenant")
    cluster.work(agent)

    async def submit(tenant, cost=0, inside=0):
        limits = {"usd": cost} if cost else {}
        return (
            await spend.options(labels={"tenant": tenant}, limits=limits).submit(inside)
        ).task_id

    return submit


async def done(cluster, *ids):
    await cluster.advance(seconds=1)
    return [(await cluster.client.tasks.get(one)).state is TaskState.COMPLETED for one in ids]


async def test_an_override_wakes_only_its_tenant_even_above_the_default():
    async with checked_cluster() as cluster:
        submit, limits = await start(cluster), cluster.client.limits
        ids = [await submit("big", 40), await submit("big", 40), await submit("small", 40)]
        assert [one.key for one in await limits.keys("usd", blocked=True)] == ["big", "small"]
        await limits.set_key_budget("usd", "big", 50)
        assert await done(cluster, *ids) == [True, False, False]
        assert "out of 50" in (await cluster.client.tasks.explain(ids[1])).summary
        assert "a budget of 10" in (await cluster.client.tasks.explain(ids[2])).summary
        await limits.set_key_budget("usd", "big", 80)
        assert await done(cluster, *ids) == [True, True, False]
        await limits.set_key_budget("usd", "big", None)
        key = await limits.get_key("usd", "big")
        assert (key.spent, key.budget, key.overridden, key.blocked) == (80, 10, False, True)


async def test_zero_makes_tasks_and_handlers_wait():
    async with checked_cluster() as cluster:
        submit, limits = await start(cluster), cluster.client.limits
        await limits.set_key_budget("usd", "a", 0)
        ids = [await submit("a", 1), await submit("a", inside=1), await submit("b", 1)]
        assert await done(cluster, *ids) == [False, False, True]
        await limits.set_key_budget("usd", "a", 99)
        assert all(await done(cluster, *ids, await submit("a", inside=50)))
        assert (await cluster.client.tasks.get(ids[1])).attempt == 1


async def test_an_override_lasts_as_long_as_its_limit():
    async with checked_cluster() as cluster:
        submit, limits = await start(cluster), cluster.client.limits
        await limits.set_key_budget("usd", "a", 30)
        await limits.set("usd", budget=Budget(5, 60_000), by="tenant")
        ids = [await submit("a", 30), await submit("a", 30)]
        assert await done(cluster, *ids) == [True, False]
        await cluster.advance(seconds=130)
        assert all(await done(cluster, *ids))
        for settings in ({"budget": DAILY}, {"slots": 1, "by": "tenant"}):
            with pytest.raises(InvalidArgumentError, match="must remain a budget by 'tenant'"):
                await limits.set("usd", **settings)
        assert [(one.spent, one.budget) for one in await limits.keys("usd")] == [(0, 30)]
        await limits.delete("usd")
        await limits.set("usd", budget=DAILY, by="tenant")
        assert (await limits.get_key("usd", "a")).budget == 10


async def test_only_a_budget_by_label_takes_overrides(cluster):
    limits = cluster.client.limits
    with pytest.raises(NotFoundError):
        await limits.set_key_budget("usd", "a", 1)
    for settings, why in ({"budget": DAILY}, "no keys"), ({"slots": 1, "by": "x"}, "no budget"):
        await limits.set("usd", **settings)
        with pytest.raises(InvalidArgumentError, match=why):
            await limits.set_key_budget("usd", "a", 1)


@pytest.mark.slow
async def test_the_dashboard_finds_and_unblocks_a_tenant_among_many():
    async with dashboard() as d:
        submit, limits = await start(d.cluster), d.cluster.client.limits
        for number in range(260):
            await limits.set_key_budget("usd", f"t{number}", 20)
        await limits.set_key_budget("usd", "z<b>", 0)
        task_id = await submit("z<b>", 5)
        page = await d.get((await d.get("limits")).link("blocked keys"))
        assert page.texts("tbody td")[:2] == ["z<b>", "blocked"]
        await d.press(page, "Set budget", budget="2")
        await d.press(await d.get("task", id=task_id), "Raise budget", budget="6")
        assert all(await done(d.cluster, task_id))
        assert (await limits.get("usd")).budget == DAILY
        assert "No blocked keys" in (await d.get("limit", name="usd", show="blocked")).text
        await d.press(await d.get("limit", name="usd", search="t7"), "Set budget", budget="")
        assert not (await limits.get_key("usd", "t7")).overridden


async def test_spending_survives_changes_of_an_override_and_resets_each_period():
    async with checked_cluster() as cluster:
        submit, limits = await start(cluster), cluster.client.limits
        await limits.set_key_budget("usd", "ann", 20)
        ids = [await submit("ann", 10) for _ in range(4)]
        assert sum(await done(cluster, *ids)) == 2
        await limits.set_key_budget("usd", "ann", None)
        await limits.set_key_budget("usd", "ann", 20)
        assert sum(await done(cluster, *ids)) == 2
        await cluster.advance(days=1, seconds=5)
        assert (await cluster.client.queues.get("default")).completed_total == 4
