"""A run waits out a provider's outage, and circuit breakers count it."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.extras import needs_extra

needs_extra("model-tests", "langgraph", "openai-agents", "pydantic-ai")

import openai
import pydantic_ai
from pydantic_ai.capabilities import ModelFallback
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from agentnode import Agent, Context, Retry, TaskContext, TaskFailedError
from coord.client import Breaker, LimitBudget
from coord.integrations.pydantic_ai import CoordDurability
from coord.testing import LocalCluster
from tests.support.model_ways import GPT, WAYS
from tests.support.provider_formats import TEXT
from tests.support.scripted_provider import Provider

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:Model '.*' is deprecated")]

DOWN = [503, "refuse"] * 4  # for about two minutes
QUICK = ("openai", "gemini_blocking", "pydantic_anthropic", "openai_agents", "langgraph_openai")
RUNS: list[None] = []


@pytest.fixture
async def cluster():
    async with LocalCluster() as cluster:
        await cluster.client.limits.set("tokens", budget=LimitBudget(10**12))
        yield cluster


async def start(cluster, handler, **options):
    agent = Agent()
    task = agent.task(name="work", **{"retry": Retry(1), **options})(handler)
    cluster.work(agent)
    return await task.submit()


async def state_after(cluster, handle, seconds):
    await cluster.advance(seconds)
    return (await handle.status()).name


@pytest.mark.parametrize(
    "way", [one if one in QUICK else pytest.param(one, marks=pytest.mark.long) for one in WAYS]
)
async def test_a_run_waits_without_a_worker(cluster, way):
    provider = Provider(*DOWN, "ok")
    ways = provider.ways()

    async def work(ctx: Context):
        return await ways.ask(ctx, way, "Hi")

    handle = await start(cluster, work)
    assert await state_after(cluster, handle, 30) == "SUSPENDED"
    assert (await handle.result(), len(provider.requests)) == (TEXT, len(DOWN) + 1)


@pytest.mark.parametrize("where", ["effect", "after a billed request", "beside another request"])
async def test_a_request_is_sent_again_in_place_if_its_step_cannot_start_over(cluster, where):
    provider = Provider(*(() if where == "effect" else ["ok"]), *DOWN, "ok")
    ways = provider.ways()
    RUNS.clear()

    async def ask():
        RUNS.append(None)
        if where == "beside another request":
            return (await asyncio.gather(ways.openai("1"), ways.openai("2")))[1]
        if where != "effect":
            await ways.openai("1")
        return await ways.openai("2")

    async def work(ctx: Context):
        call = ctx.once if where == "effect" else ctx.step
        return await call(lambda: ask(), key="ask")  # noqa: PLW0108

    handle = await start(cluster, work)
    assert await state_after(cluster, handle, 30) == "CLAIMED"
    assert (await handle.result(), len(RUNS)) == (TEXT, 1)
    assert len(provider.requests) == len(DOWN) + (1 if where == "effect" else 2)


async def test_a_plain_handler_waits_in_place_and_informs_its_breaker(cluster):
    limits, ways = cluster.client.limits, Provider(*DOWN[:4], "ok").ways()
    await limits.set("api", breaker=Breaker(500, min_calls=3, open_ms=600_000))

    def work(ctx: TaskContext):
        with ctx.limit("api"):
            return ctx.once(lambda: ways.openai_blocking("Hi"), key="ask")

    assert await (await start(cluster, work)).result() == TEXT
    assert (await limits.get("api")).breaker_state == "open"


@pytest.mark.parametrize("kind", ["step", "once"])
async def test_the_handler_sees_the_clients_error_after_ten_minutes(cluster, kind):
    ways, began = Provider(503).ways(retries=1), cluster.now

    async def work(ctx: Context):
        try:
            return await getattr(ctx, kind)(lambda: ways.openai("Hi"), key="ask")
        except openai.InternalServerError:
            return "gave up"

    assert await (await start(cluster, work)).result() == "gave up"
    assert 600 <= (cluster.now - began).total_seconds() < 660


@pytest.mark.parametrize(
    ("script", "tries", "requests"),
    [
        ([500], 0, 1),
        ([502], 0, 1),
        (["timeout"], 0, 1),
        ([503], 1, 1),
        ([503, 503, 503, 500], 2, 5),
        ([529, 529, 400], 0, 3),
    ],
)
async def test_which_requests_are_repeated(cluster, script, tries, requests):
    provider = Provider(*script)
    ways = provider.ways()

    async def work(ctx: Context):
        if not tries:
            return await ways.ask(ctx, "openai", "Hi")
        with ctx.retrying(Retry(tries)):
            return await ways.ask(ctx, "openai", "Hi")

    with pytest.raises(TaskFailedError):
        await (await start(cluster, work)).result()
    assert len(provider.requests) == requests


async def test_ten_tries_outlast_four_minutes_of_other_server_errors(cluster):
    ways, began = Provider(*[500, 502, 504] * 3, "ok").ways(), cluster.now

    async def work(ctx: Context):
        async with ctx.lock("repository"):
            with ctx.retrying(Retry(10)):
                return await ways.ask(ctx, "openai", "Hi")

    handle = await start(cluster, work)
    assert await state_after(cluster, handle, 200) == "SUSPENDED"
    assert (await cluster.client.locks.get("repository")).task_id == handle.task_id
    assert await handle.result() == TEXT
    assert (cluster.now - began).total_seconds() >= 240


@pytest.mark.parametrize("way", ["gemini", "pydantic_openai"])
@pytest.mark.parametrize(
    ("message", "is_spent"),
    [
        ("Your project has exceeded its monthly spending cap.", True),
        ("Your prepayment credits are depleted.", True),
        ("You exceeded your current quota, please check your plan and billing details.", False),
    ],
)
async def test_a_spent_account_is_an_ordinary_failure(cluster, way, message, is_spent):
    ways = Provider(429, "ok", message=message).ways()

    async def work(ctx: Context):
        return await ways.ask(ctx, way, "Hi")

    handle = await start(cluster, work, retention_ms=10**7)
    assert await state_after(cluster, handle, 800) == ("DEAD" if is_spent else "COMPLETED")


async def test_a_fallback_model_answers_immediately(cluster):
    providers, began = (Provider(503), Provider()), cluster.now
    models = [
        OpenAIChatModel(GPT, provider=OpenAIProvider(openai_client=one.openai()))
        for one in providers
    ]
    writer = pydantic_ai.Agent(FallbackModel(*models), name="a", capabilities=[CoordDurability()])

    async def work(ctx: Context):
        return (await writer.run("Hi")).output

    assert await (await start(cluster, work)).result() == TEXT
    assert (cluster.now - began).total_seconds() < 1


@pytest.mark.parametrize("failures", [0, 3])
async def test_only_the_last_model_of_a_fallback_chain_waits(cluster, failures):
    providers = Provider(503), Provider(*[503] * failures, "ok")
    first, last = (
        OpenAIChatModel(GPT, provider=OpenAIProvider(openai_client=one.openai()))
        for one in providers
    )
    capabilities = [ModelFallback(last), CoordDurability(models={"last": last})]
    writer = pydantic_ai.Agent(first, name="a", capabilities=capabilities)

    async def work(ctx: Context):
        text = (await writer.run("Hi")).output
        await ctx.sleep(60_000)
        return text

    assert await (await start(cluster, work)).result() == TEXT
    assert [len(one.requests) for one in providers] == [1, failures + 1]


@pytest.mark.parametrize(
    ("kind", "holder"),
    [
        ("step", "task"),
        ("step", "block"),
        ("once", "task"),
    ],
)
async def test_an_outage_opens_only_the_breakers_around_it(cluster, kind, holder):
    limits, ways = cluster.client.limits, Provider(503).ways()
    for name in "api", "other":
        await limits.set(name, breaker=Breaker(300, min_calls=3, open_ms=600_000))

    async def work(ctx: Context):
        async with ctx.limit("other"):
            await ctx.now()
        async with ctx.limit("api"):
            return await getattr(ctx, kind)(lambda: ways.openai("Hi"), key="ask")

    needs = {"limits": {"api": 1}} if holder == "task" else {}
    await start(cluster, work, retry=Retry(5), **needs)
    await cluster.advance(30)
    assert [(await limits.get(one)).breaker_state for one in ("api", "other")] == ["open", "closed"]


async def test_runs_resume_through_the_probe_of_a_keyed_breaker(cluster):
    provider, agent = Provider(*[503] * 18, "ok"), Agent()
    ways, limits = provider.ways(), cluster.client.limits
    await limits.set("api", breaker=Breaker(500, min_calls=5, open_ms=30_000), by="tenant")

    @agent.task(retry=Retry(1), limits={"api": 1})
    async def work(ctx: Context):
        return await ways.ask(ctx, "openai", "Hi")

    cluster.work(agent)
    handles = [await work.submit() for _ in range(5)]
    await cluster.advance(5)
    sent = len(provider.requests)
    await cluster.advance(24)
    assert len(provider.requests) == sent
    assert [await one.result() for one in handles] == [TEXT] * 5


async def test_a_step_with_a_task_group_waits_too(cluster):
    provider = Provider(503, "ok")
    ways = provider.ways()

    async def ask():
        async with asyncio.TaskGroup() as group:
            answer = group.create_task(ways.openai("Hi"))
        return answer.result()

    async def work(ctx: Context):
        return await ctx.step(lambda: ask(), key="ask")  # noqa: PLW0108

    assert await (await start(cluster, work)).result() == TEXT
