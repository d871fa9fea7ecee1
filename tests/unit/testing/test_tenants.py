"""Tasks with different values of the label `tenant` share no cached result and no burst."""

import asyncio

import pytest

from agentnode import Agent, Context, Debounce, gather, hours, key
from coord.core.base.levels import TENANT_LABEL_LEVEL
from tests.support.deployments import check_state, checked_cluster


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


def for_tenant(function, tenant, **labels):
    return function.options(labels={"tenant": tenant, **labels} if tenant else labels)


async def is_hit(handle) -> bool:
    await handle.result()
    return bool((await handle.info()).cached_from)


def searching(cluster):
    agent = Agent()

    @agent.task(cache_ms=hours(1))
    async def search(text: str) -> str:
        await asyncio.sleep(10)
        return text

    cluster.work(agent, slots=2)
    return search


def indexing(cluster):
    agent = Agent()

    @agent.task(debounce=Debounce(key("page"), quiet_ms=5_000), labels={"tenant": key("tenant")})
    async def index(tenant: str, page: str, edit: int) -> str:
        return f"{tenant} {edit}"

    cluster.work(agent)
    return index


async def test_a_worker_that_reports_no_reads_gives_each_tenant_its_own_result(cluster):
    """A program under `agentnode exec` gets the labels in the same way."""
    tasks, results = cluster.client.tasks, []
    for tenant in "acme", "globex":
        handle = await tasks.submit("q", b"report", cache_ms=hours(1), labels={"tenant": tenant})
        for claim in await tasks.claim(["q"], wait_ms=0):
            await tasks.complete(claim, claim.labels["tenant"].encode())
        results.append(await tasks.result(handle.task_id))
    assert results == [b"acme", b"globex"]


async def test_only_the_tenant_label_separates_results_and_a_clear_covers_all(cluster):
    search = searching(cluster)
    for _ in range(2):
        hits = [
            await is_hit(await for_tenant(search, tenant, request=str(number)).submit("a"))
            for number, tenant in enumerate(["acme", "globex", ""] * 2)
        ]
        assert hits == [False] * 3 + [True] * 3
        await search.invalidate("a")


async def test_a_clear_covers_a_tenants_task_that_has_started(cluster):
    search = searching(cluster)
    first = await for_tenant(search, "acme").submit("a")
    await cluster.advance(1)
    await search.invalidate("a")
    await first.result()
    assert not await is_hit(await for_tenant(search, "acme").submit("a"))


async def test_a_task_waits_only_for_equal_tasks_of_its_tenant(cluster):
    search, began = searching(cluster), cluster.now
    handles = [await for_tenant(search, one).submit("a") for one in ("acme", "acme", "globex")]
    assert [await is_hit(one) for one in handles] == [False, True, False]
    assert (cluster.now - began).total_seconds() < 20


@pytest.mark.parametrize(("labels", "count"), [({}, 2), ({"tenant": ""}, 1)])
async def test_an_inherited_tenant_counts_unless_it_is_overridden(cluster, labels, count):
    agent, runs = Agent(), []

    @agent.task(cache_ms=hours(1), labels=labels)
    async def child() -> None:
        runs.append(1)

    @agent.task(labels={"tenant": key("tenant")})
    async def parent(ctx: Context, tenant: str) -> None:
        await ctx.call(child)

    cluster.work(agent)
    for tenant in "acme", "globex", "acme":
        await (await parent.submit(tenant)).result()
    assert len(runs) == count


async def test_each_tenant_has_its_own_burst(cluster):
    index = indexing(cluster)
    handles = [
        await index.options(labels={"request": str(edit)}).submit(tenant, "faq", edit)
        for edit, tenant in enumerate(["acme", "globex"] * 2)
    ]
    check_state(cluster)
    assert await gather(*handles) == ["acme 2", "globex 3"] * 2


async def test_below_its_level_the_label_separates_nothing(monkeypatch):
    """Nodes of an earlier release apply the same commands."""
    monkeypatch.setattr("coord.testing.cluster.HIGHEST_LEVEL", TENANT_LABEL_LEVEL - 1)
    async with checked_cluster() as cluster:
        index = indexing(cluster)
        handles = [await index.submit(one, "faq", 1) for one in ("acme", "globex")]
        assert await gather(*handles) == ["globex 1"] * 2
    async with checked_cluster() as cluster:
        search = searching(cluster)
        hits = [await is_hit(await for_tenant(search, one).submit("a")) for one in "ab"]
        assert hits == [False, True]
