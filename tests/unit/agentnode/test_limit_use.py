"""`ctx.limit`: a handler holds a named limit for a part of its work, and always releases it."""

from __future__ import annotations

from typing import Any

import pytest

from agentnode import Agent, Context, Retry, ServiceFault, TaskContext
from coord.client import TaskFailedError
from coord.testing import LocalCluster
from tests.support.agentnode import unavailable
from tests.support.waiting import eventually


@pytest.mark.parametrize(
    ("error", "told"), [(None, True), (ServiceFault("overloaded"), False), (ValueError("x"), None)]
)
async def test_the_breaker_hears_how_it_went(
    cluster: LocalCluster,
    monkeypatch: pytest.MonkeyPatch,
    error: Exception | None,
    told: bool | None,
) -> None:
    agent, limits = Agent(), cluster.client.limits
    take, give_back = type(limits).take, type(limits).give_back
    outages, returned = [unavailable()], []

    async def take_after_an_outage(*args: Any, **named: Any) -> bool:
        if outages:
            raise outages.pop()
        return await take(*args, **named)

    async def noting(*args: Any, **named: Any) -> None:
        await give_back(*args, **named)
        returned.append(named["succeeded"])

    monkeypatch.setattr(type(limits), "take", take_after_an_outage)
    monkeypatch.setattr(type(limits), "give_back", noting)

    @agent.task(retry=Retry(1))
    async def waits(ctx: Context) -> None:
        async with ctx.limit("api"):
            if error is not None:
                raise error

    @agent.task(retry=Retry(1))
    def blocks(ctx: TaskContext) -> None:
        with ctx.limit("api"):
            if error is not None:
                raise error

    await limits.set("api", slots=1)
    cluster.work(agent)
    await cluster.client.tasks.wait([(await one.submit()).task_id for one in (waits, blocks)])
    assert returned == [told, told]
    assert (await limits.get("api")).in_use == 0


async def test_a_refused_limit_fails_the_attempt(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> None:
        async with ctx.limit("api"):
            raise AssertionError("it was refused")

    cluster.work(agent)
    with pytest.raises(TaskFailedError, match=r"NotFoundError: .*api"):
        await (await work.submit()).result()


async def test_a_cancelled_attempt_waits_no_longer(cluster: LocalCluster) -> None:
    agent, seen = Agent(), []

    @agent.task()
    def work(ctx: TaskContext) -> None:
        try:
            with ctx.limit("api"):
                seen.append("waiting")
                with ctx.limit("api"):
                    seen.append("has two slots of one")
        finally:
            seen.append("ended")

    await cluster.client.limits.set("api", slots=1)
    cluster.work(agent)
    handle = await work.submit()
    await eventually(lambda: seen)
    await cluster.settle()
    assert seen == ["waiting"]
    await handle.cancel()
    await eventually(lambda: seen == ["waiting", "ended"])
