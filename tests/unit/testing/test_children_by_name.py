"""`ctx.call` with a `TaskSpec`: a child whose handler is in another program."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from pydantic import BaseModel

from agentnode import Agent, Context, Retry, TaskContext
from coord.client import TaskFailedError, TaskSpec
from coord.testing import LocalCluster

SEARCH = TaskSpec("tools", type="search")


@pytest.fixture
async def cluster():
    async with LocalCluster() as running:
        yield running


class Query(BaseModel):
    query: str


def tools(calls: list[str], queue: str = "tools") -> Agent:
    agent = Agent(queue=queue)

    @agent.task(retry=Retry(1))
    async def search(query: str, limit: int = 1) -> list[str]:
        calls.append(query)
        if query == "bad":
            raise ValueError("no such thing")
        return [f"{queue}:{query}"] * limit

    @agent.task()
    async def reverse(data: bytes) -> bytes:
        return data[::-1]

    return agent


async def test_arguments_results_and_declared_options(cluster: LocalCluster) -> None:
    planner, calls = Agent(), []

    @planner.task()
    async def plan(ctx: Context) -> list[Any]:
        found = await asyncio.gather(
            ctx.call(SEARCH, query="a", limit=2),
            ctx.call(SEARCH, Query(query="b")),
            ctx.call(TaskSpec("tools", b'{"query": "c"}', type="search")),
            ctx.call(TaskSpec("others", type="search"), query="a", limit=2),
        )
        assert await ctx.call(TaskSpec("tools", type="reverse"), b"\xff\x00") == b"\x00\xff"
        with pytest.raises(TaskFailedError, match="no such thing"):
            await ctx.call(SEARCH, query="bad")
        return found

    for agent in tools(calls), tools(calls, "others"), planner:
        cluster.work(agent)
    await cluster.settle()
    found = await (await plan.submit()).result()
    assert found == [["tools:a"] * 2, ["tools:b"], ["tools:c"], ["others:a"] * 2]
    assert sorted(calls) == ["a", "a", "b", "bad", "c"]  # the declared single attempt


async def test_a_plain_handler_calls_one_too(cluster: LocalCluster) -> None:
    planner = Agent()

    @planner.task()
    def plan(ctx: TaskContext) -> list[str]:
        return ctx.call(SEARCH, query="a") + ctx.start(SEARCH, query="b").result()

    cluster.work(tools([]))
    cluster.work(planner)
    assert await (await plan.submit()).result() == ["tools:a", "tools:b"]


def first_deploy() -> Agent:
    agent = Agent()

    @agent.task()
    async def plan(ctx: Context) -> list[str]:
        found = await ctx.call(SEARCH, query="a")
        await ctx.wait("go")
        return found

    return agent


def with_a_step() -> Agent:
    agent = Agent()

    @agent.task()
    async def plan(ctx: Context) -> list[str]:
        await ctx.step(len, "new")
        found = await ctx.call(SEARCH, query="a")
        await ctx.wait("go")
        return found

    return agent


def with_another_query() -> Agent:
    agent = Agent()

    @agent.task()
    async def plan(ctx: Context) -> list[str]:
        found = await ctx.call(SEARCH, query="b")
        await ctx.wait("go")
        return found

    return agent


@pytest.mark.slow
@pytest.mark.parametrize("deploy", [with_a_step, with_another_query])
async def test_a_deploy_does_not_repeat_the_child(cluster: LocalCluster, deploy) -> None:
    calls, tasks = [], cluster.client.tasks
    cluster.work(tools(calls))
    workers = cluster.work(first_deploy())
    task_id = (await tasks.submit("default", type="plan")).task_id
    await cluster.advance(1)
    await workers.stop()
    cluster.work(deploy())
    await tasks.signal(task_id, "go")
    await cluster.advance(1)
    assert (await tasks.get(task_id)).parked
    await tasks.resolve(task_id, keep=True)
    assert (await tasks.result(task_id), calls) == (b'["tools:a"]', ["a"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("spec", "args", "kwargs", "said"),
    [
        (TaskSpec("tools"), (), {}, "a child needs a type"),
        (SEARCH, (1, 2), {}, "has one payload"),
        (SEARCH, (1,), {"limit": 2}, "has one payload"),
        (TaskSpec("tools", b"1", type="search"), (1,), {}, "has one payload"),
        (SEARCH, (object(),), {}, "cannot be sent as JSON"),
        (TaskSpec("tools", type="search", idempotency_key="k"), (), {}, "remove idempotency_key"),
    ],
)
async def test_a_call_that_cannot_be_sent_says_why(cluster, spec, args, kwargs, said) -> None:
    planner = Agent()

    @planner.task(retry=Retry(1))
    async def plan(ctx: Context) -> None:
        await ctx.call(spec, *args, **kwargs)

    cluster.work(planner)
    with pytest.raises(TaskFailedError, match=said):
        await (await plan.submit()).result()
