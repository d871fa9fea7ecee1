"""The law of `laws.succession` for the adapters, which the catalog's cases do not include.

An agent runs in a child that outlasts its caller's lock block, or in the cleanup of a run that has
a concurrency key. It must make no model call after the next holder has begun."""

import asyncio
import contextlib
from itertools import product
from types import SimpleNamespace

import pytest

from agentnode import Agent, Context, PermanentError, TaskFailedError
from coord.common.terminal.imports import without_collections
from tests.combination.world import Model
from tests.support.deployments import checked_cluster
from tests.support.extras import needs_extra

pytestmark = pytest.mark.slow

ADAPTERS = ("subgraph", "langgraph", "pydantic_ai", "openai_agents")
SAMPLE = {("langgraph", "lock"), ("pydantic_ai", "key"), ("openai_agents", "lock")}


async def late_calls(name: str, guard: str) -> list:
    """Return the agent's model calls that ended after the next holder had begun."""
    needs_extra("langgraph", "openai-agents", "pydantic-ai")
    with without_collections():  # or every later full collection would scan the frameworks
        from tests.combination import adapters

    agent, model = Agent(), Model(lambda: round(cluster.now.timestamp() * 1_000))
    adapter, entries = adapters.ADAPTERS[name](SimpleNamespace(model=model)), []
    options = {"concurrency_key": "k"} if guard == "key" else {}

    @agent.task()
    async def think(ctx: Context) -> None:
        await adapter.between_calls(ctx, None, None)

    @agent.task()
    async def fail() -> None:
        raise PermanentError("no capacity")

    @agent.task(**options)
    async def first(ctx: Context) -> None:
        if guard == "key":
            await ctx.on_exit(think)
            return
        with contextlib.suppress(TaskFailedError):
            async with ctx.lock("a"):
                await asyncio.gather(ctx.call(think), ctx.call(fail))

    @agent.task(**options)
    async def second(ctx: Context) -> None:
        async with ctx.lock("a"):
            entries.append(round(cluster.now.timestamp() * 1_000))

    async with checked_cluster() as cluster:
        await adapter.prepare()
        adapter.declare(None)
        cluster.work(agent)
        for task in first, second:
            await task.submit()
            await cluster.advance(10)
        await cluster.advance(minutes=4)
    assert len(model.calls) == adapters.CALLS
    return [call for call in model.calls if call.ended > entries[0]]


@pytest.mark.parametrize(
    ("name", "guard"),
    [
        pytest.param(*row, marks=() if row in SAMPLE else pytest.mark.long)
        for row in product(ADAPTERS, ("lock", "key"))
    ],
)
async def test_an_agent_has_stopped_before_the_next_holder_begins(name, guard):
    assert await late_calls(name, guard) == []


@pytest.mark.parametrize(
    ("guard", "function"),
    [
        ("lock", "agentnode.replay.calls.locks.Locks.numbers_around"),
        ("key", "coord.core.tasks.covering.keep_turns"),
    ],
)
async def test_a_holder_that_begins_too_early_is_caught(guard, function, monkeypatch):
    monkeypatch.setattr(function, lambda *_: ())
    assert await late_calls("langgraph", guard)
