"""A cached result belongs to its function's source, and to the baggage if the run has read that."""

import asyncio
import json
from contextvars import ContextVar

import pytest

from agentnode import Agent, Context, gather, hours
from coord.core.base.levels import CACHE_SCOPES_LEVEL
from tests.support.deployments import check_state, checked_cluster

tenant = ContextVar("tenant", default="")


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


def carrying(kind="attempt", name="search"):
    """Return middleware that sends the tenant, and reads it around one operation."""

    def carry(op):
        if op.kind == "submit" and not op.task_id and tenant.get():
            op.baggage["tenant"] = tenant.get()
        elif (op.kind, op.name) == (kind, name):
            tenant.set(json.loads(json.dumps(op.baggage)).get("tenant", ""))
        yield

    return [carry]


async def answers(function, *tenants):
    """Return the result for each tenant in turn, and whether it came from the cache."""
    found = []
    for name in tenants:
        tenant.set(name)
        handle = await function.submit()
        found.append((await handle.result(), bool((await handle.info()).cached_from)))
    return found


def whose() -> str:
    return tenant.get()


@pytest.mark.parametrize("reader", [("attempt", "search"), ("step", "whose")])
async def test_each_baggage_has_its_own_result(cluster, reader):
    agent = Agent(middleware=carrying(*reader))

    @agent.task(cache_ms=hours(1))
    async def search(ctx: Context) -> str:
        return await ctx.step(whose)

    cluster.work(agent)
    names = "", "acme", "globex"
    found = await answers(search, *names, *names)
    assert found == [(name, is_hit) for is_hit in (False, True) for name in names]
    check_state(cluster)
    await search.invalidate()
    assert await answers(search, *names) == [(name, False) for name in names]


async def test_tasks_that_wait_for_an_equal_one_get_their_own_result(cluster):
    agent, handles = Agent(middleware=carrying()), []
    search = agent.task(name="search", cache_ms=hours(1))(whose)
    for name in "acme", "globex", "acme":
        tenant.set(name)
        handles.append(await search.submit())
    cluster.work(agent)
    assert await gather(*handles) == ["acme", "globex", "acme"]
    assert [(await one.info()).not_cached for one in handles] == ["", "", ""]


async def test_baggage_that_is_not_read_is_ignored(cluster):
    agent = Agent(middleware=carrying(name="other"))

    @agent.task(cache_ms=hours(1))
    async def search() -> str:
        return "shared"

    cluster.work(agent)
    assert await answers(search, "acme", "globex") == [("shared", False), ("shared", True)]


@pytest.mark.parametrize("is_node", [False, True])
@pytest.mark.parametrize("is_hit", [False, True])
async def test_a_caller_depends_on_the_baggage_that_a_descendant_has_read(cluster, is_node, is_hit):
    agent = Agent(middleware=carrying())
    search = agent.task(name="search", cache_ms=hours(1) * is_hit)(whose)

    @agent.workflow()
    def flow():
        return search.node()

    @agent.task(cache_ms=hours(1))
    async def caller(ctx: Context) -> str:
        return await ctx.call(flow if is_node else search)

    cluster.work(agent)
    await answers(caller.options(cache_ms=0), "acme")
    found = await answers(caller, "acme", "globex", "acme")
    assert found == [("acme", False), ("globex", False), ("acme", True)]


async def test_another_read_still_keeps_the_result_out(cluster):
    agent = Agent(middleware=carrying())
    search = agent.task(name="search")(whose)

    @agent.task(name="labelled")
    async def labelled(ctx: Context) -> str:
        return ctx.labels["user"]

    @agent.task(cache_ms=hours(1), labels={"user": "ann"})
    async def caller(ctx: Context) -> str:
        return await ctx.call(search) + await ctx.call(labelled) + await ctx.call(search)

    cluster.work(agent)
    assert await answers(caller, "a", "a") == [("aanna", False)] * 2


async def test_below_its_level_a_result_that_has_read_baggage_is_not_cached(monkeypatch):
    monkeypatch.setattr("coord.testing.cluster.HIGHEST_LEVEL", CACHE_SCOPES_LEVEL - 1)
    agent = Agent(middleware=carrying())
    search = agent.task(name="search", cache_ms=hours(1))(whose)
    async with checked_cluster() as cluster:
        cluster.work(agent)
        assert await answers(search, "acme", "acme") == [("acme", False)] * 2


def release(*, is_edited=False, has_other_task=False, version=""):
    agent = Agent(version=version)
    if has_other_task:
        agent.task(name="other")(whose)
    if is_edited:

        async def greet() -> str:
            return "a b"
    else:

        async def greet() -> str:
            return "ab"

    return agent, agent.task(cache_ms=hours(1))(greet)


@pytest.mark.parametrize("version", ["", "1"])
async def test_only_an_edit_of_the_function_invalidates_its_results(cluster, version):
    async def deploy(**change):
        agent, greet = release(version=version, **change)
        async with cluster.work(agent):
            await cluster.settle()
            return await answers(greet, "", "")

    assert await deploy() == [("ab", False), ("ab", True)]
    assert await deploy(has_other_task=True) == [("ab", True)] * 2
    assert await deploy(is_edited=True) == [("a b", False), ("a b", True)]
    check_state(cluster)
    assert await deploy() == [("ab", False), ("ab", True)]


async def test_a_result_that_the_old_code_stores_during_a_deploy_is_not_served(cluster):
    old, new = Agent(), Agent()

    @old.task(name="price", cache_ms=hours(1))
    async def slow() -> str:
        await asyncio.sleep(10)
        return "old"

    @new.task(name="price", cache_ms=hours(1))
    async def fixed() -> str:
        return "new"

    async with cluster.work(old):
        running = await slow.submit()
        await cluster.advance(1)
        cluster.work(new)
        assert await running.result() == "old"
    assert await answers(fixed, "") == [("new", False)]
