"""A costly task or `ctx.limit` block gets its turn, although cheap ones keep waiting."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from agentnode import Agent, Context, Rate
from coord.testing import LocalCluster

pytestmark = pytest.mark.slow

LIMITS: dict[str, dict[str, Any]] = {
    "rate": {"rate": Rate(20, period_ms=1_000)},
    "slots": {"slots": 8},
    "rate by key": {"rate": Rate(20, period_ms=1_000), "by": "user"},
    "slots by key": {"slots": 8, "by": "user"},
}
CHEAP = 60


class Scene:
    """Two queues whose tasks note when they get their capacity."""

    def __init__(self, cluster: LocalCluster) -> None:
        self.started: list[str] = []
        self.tasks: dict[str, Any] = {}
        for queue in "qr":
            agent = Agent(queue=queue)
            self.tasks[queue] = agent.task(name="work")(self._handler())
            cluster.work(agent, slots=CHEAP + 1, resources={"gpu": 8})

    def _handler(self) -> Any:
        async def use(name: str) -> None:
            self.started.append(name)
            await asyncio.sleep(0.2 + len(self.started) % 7 * 0.03)

        async def work(ctx: Context, name: str, block: int) -> None:
            if not block:
                return await use(name)
            async with ctx.limit("l", block):
                return await use(name)

        return work

    async def submit(self, name: str, queue: str, how: str, cost: int, **options: Any) -> Any:
        options |= {"task": {"limits": {"l": cost}}, "gpu": {"resources": {"gpu": cost}}}.get(
            how, {}
        )
        return await self.tasks[queue].options(**options).submit(name, cost * (how == "block"))

    async def overtakers(self, cheap: str, costly: str, queue: str) -> int:
        handles = [await self.submit("cheap", "q", cheap, 1) for _ in range(CHEAP)]
        await asyncio.sleep(0.3)
        before = len(self.started)
        assert 0 < before < CHEAP // 2
        await (await self.submit("costly", queue, costly, 8, priority=100)).result()
        for handle in handles:
            await handle.result()
        return self.started.index("costly") - before


@pytest.mark.parametrize("limit", LIMITS)
@pytest.mark.parametrize(
    ("cheap", "costly", "queue"),
    [("task", "task", "q"), ("task", "task", "r"), ("task", "block", "r"), ("block", "task", "r")],
)
async def test_under_a_limit(limit: str, cheap: str, costly: str, queue: str) -> None:
    async with LocalCluster() as cluster:
        await cluster.client.limits.set("l", **LIMITS[limit])
        assert await Scene(cluster).overtakers(cheap, costly, queue) <= 2


async def test_with_resources() -> None:
    async with LocalCluster() as cluster:
        assert await Scene(cluster).overtakers("gpu", "gpu", "q") <= 2


@pytest.mark.parametrize(
    "limit", [{"slots": 1}, {"rate": Rate(2, period_ms=1_000)}], ids=["slots", "rate"]
)
async def test_a_block_does_not_starve_behind_tasks_of_the_same_cost(limit: dict[str, Any]) -> None:
    async with LocalCluster() as cluster:
        await cluster.client.limits.set("l", **limit)
        scene = Scene(cluster)
        for _ in range(20):
            await scene.submit("task", "q", "task", 1)
        await asyncio.sleep(1.1)
        before = len(scene.started)
        for _ in range(3):
            await (await scene.submit("block", "r", "block", 1)).result()
        assert scene.started[before:].count("task") <= 4


async def test_the_others_continue_when_the_first_in_line_is_cancelled() -> None:
    async with LocalCluster() as cluster:
        await cluster.client.limits.set("l", slots=8)
        agent = Agent(queue="long")

        @agent.task(limits={"l": 1})
        async def hold() -> None:
            await asyncio.sleep(600)

        cluster.work(agent)
        scene, holder = Scene(cluster), await hold.submit()
        await asyncio.sleep(1)
        costly = await scene.submit("costly", "r", "task", 8, priority=1)
        cheap = await scene.submit("cheap", "q", "task", 1)
        summary = (await cluster.client.tasks.explain(cheap.task_id)).summary
        assert f"limit 'l' is reserved for {costly.task_id}" in summary
        await asyncio.sleep(5)
        assert scene.started == []
        await costly.cancel()
        await asyncio.sleep(1)
        assert scene.started == ["cheap"]
        await holder.cancel()
