"""Resumes and forks together with versions, gathered lists and called children."""

from __future__ import annotations

from typing import Any

import pytest

from agentnode import Context, Result
from coord.client import FailedPreconditionError, WorkflowState
from coord.testing import LocalCluster
from tests.support.deployments import checked_cluster, release
from tests.support.outages import Shop, failed, shop

__all__ = ["shop"]


@pytest.fixture
async def cluster() -> Any:
    async with checked_cluster() as running:
        yield running


async def test_a_resume_and_a_fork_keep_the_version(cluster: LocalCluster) -> None:
    one, two = release("1"), release("2")
    cluster.work(one.agent)
    cluster.work(two.agent)
    await cluster.settle()
    source, broken = await one.flow.start(), await one.flow.start()
    await cluster.client.tasks.cancel((await broken.info()).node("stamp").task_ids[0])
    await cluster.settle()
    await cluster.client.deployments.set("2")
    await source.signal("go")
    assert await source.result() == ["1"] * 3
    assert await (await source.fork("inner")).result() == ["1"] * 3
    assert await (await source.fork("inner", definition=two.flow)).result() == ["1", "1", "2"]

    assert (await broken.info()).state is WorkflowState.FAILED
    await broken.redrive()
    await broken.signal("go")
    assert await broken.result() == ["1"] * 3


async def test_flattened_lists_survive_a_resume_and_a_fork(
    cluster: LocalCluster, shop: Shop
) -> None:
    @shop.agent.task()
    async def split(name: str) -> Result[None]:
        shop.runs[name] += 1
        return Result(None, items=[f"{name}1", f"{name}2"])

    @shop.agent.workflow()
    def flow() -> Any:
        return shop.work.map(split.map(["a", "b"]).items.flatten(), window=1)

    cluster.work(shop.agent)
    shop.broken = {"b1"}
    source = await failed(flow)
    shop.broken.clear()
    await source.redrive()
    wanted = ["a1()", "a2()", "b1()", "b2()"]
    assert list(await source.result()) == wanted
    assert (shop.runs["a1"], shop.runs["b1"]) == (1, 2)
    fork = await source.fork("work")
    assert list(await (await fork.fork("work")).result()) == wanted
    assert shop.runs["a"] == shop.runs["b"] == 1


async def test_unusable_lists_prevent_a_resume(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.workflow()
    def flow(names: Any) -> Any:
        return shop.work.map(names)

    cluster.work(shop.agent)
    source = await failed(flow, 7)
    with pytest.raises(FailedPreconditionError, match="same unusable lists"):
        await source.redrive()


async def test_a_dead_called_child_is_retried_first(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.task()
    async def caller(ctx: Context) -> str:
        return await ctx.call(shop.work, "child")

    @shop.agent.workflow()
    def flow() -> Any:
        return caller.node()

    cluster.work(shop.agent)
    shop.broken = {"child"}
    source = await failed(flow)
    shop.broken.clear()
    (child,) = [one for one in await cluster.client.tasks.list("q") if one.type == "work"]
    await cluster.client.tasks.retry(child.task_id)
    await source.redrive()
    assert await source.result() == "child()"
    assert shop.effects["child"] == 1
