"""What children cost their parent: journal entries, and entries in the cluster's log."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace

import pytest

from agentnode import Agent, Context, PermanentError
from agentnode.handler import child_calls
from coord.client import TaskFailedError, TaskSpec
from coord.testing import LocalCluster

agent = Agent()
TOOL = TaskSpec("tools", type="tool")


@pytest.fixture
async def cluster():
    async with LocalCluster() as running:
        running.work(agent)
        yield running


@pytest.fixture
def small_journal(monkeypatch):
    monkeypatch.setattr(child_calls, "LIMITS", replace(child_calls.LIMITS, max_journal_entries=20))


@agent.task()
async def double(number: int) -> int:
    return 2 * number


@agent.task()
async def fan_out(ctx: Context, count: int) -> int:
    return sum(await asyncio.gather(*[ctx.call(TOOL, number) for number in range(count)]))


@pytest.mark.slow
async def test_a_gather_that_the_journal_cannot_hold_starts_no_child(cluster):
    with pytest.raises(TaskFailedError, match="child 'tool' was not started.*10,005 entries"):
        await (await fan_out.submit(2_001)).result()
    assert not (await cluster.client.tasks.search(type="tool")).tasks


@agent.task()
async def until_refused(ctx: Context, steps: int) -> int:
    for number in range(steps):
        await ctx.step(abs, number)
    called = 0
    with contextlib.suppress(PermanentError):
        while called < 6:
            await ctx.call(double, called)
            called += 1
    await ctx.sleep(60_000)
    return called


@pytest.mark.parametrize(("steps", "called"), [(0, 4), (5, 3), (6, 2)])
async def test_other_entries_count_and_the_refusal_replays(cluster, small_journal, steps, called):
    assert await (await until_refused.submit(steps)).result(timeout_ms=600_000) == called
    assert len((await cluster.client.tasks.search(type="double")).tasks) == called
