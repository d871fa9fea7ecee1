"""The speed of `coord.testing.explore` on a run of ten steps. This needs no cluster."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping
from typing import Any

from agentnode import Agent, Context, TaskContext
from bench.harness.bench import Bench, Metrics
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System
from coord.testing import LocalCluster, explore

NAME = "explore"
ASYNC = "ten steps, async handler"
PLAIN = "ten steps, plain handler"
STEPS = 10
SECONDS = 10


def _increment(number: int) -> int:
    return number + 1


async def _in_coroutine(ctx: Context, total: int) -> int:
    for _ in range(STEPS):
        total = await ctx.step(_increment, total)
    return total


def _in_thread(ctx: TaskContext, total: int) -> int:
    for _ in range(STEPS):
        total = ctx.step(_increment, total)
    return total


async def measure(seconds: float) -> Mapping[str, Metrics]:
    """Search each of two correct programs for this time."""
    rows = {}
    for row, handler in ((ASYNC, _in_coroutine), (PLAIN, _in_thread)):
        agent = Agent()
        count: Any = agent.task(name="count")(handler)

        async def scenario(cluster: LocalCluster, agent: Agent = agent, count: Any = count) -> None:
            cluster.work(agent)
            assert await (await count.submit(0)).result() == STEPS

        began_s, began_cpu_s = time.perf_counter(), time.process_time()
        schedules = await explore(scenario, seconds=seconds)
        rows[row] = {
            "per_second": schedules / (time.perf_counter() - began_s),
            "cpu_ms": (time.process_time() - began_cpu_s) * 1_000 / schedules,
        }
    return rows


def _explore(bench: Bench, system: System) -> Mapping[str, Metrics]:
    # Virtual time needs asyncio's own event loop, whatever policy is installed.
    with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:
        return runner.run(measure(SECONDS))


SCENARIO = Scenario(
    NAME,
    "Schedules of faults that `explore` tries",
    "per_second",
    "schedules/s",
    ("cpu_ms",),
    (Point(NAME, _explore, frozenset(), own=True, only=frozenset({"coord"}), once=True),),
)
