"""An ordinary program on a cluster that is full: new work is rejected, running work finishes."""

from __future__ import annotations

import asyncio

import pytest

from agentnode import Agent, Context, Retry
from coord.client import Client, ResourceExhaustedError, TaskState
from coord.node.runtime import state_quota
from coord.testing import LocalCluster

MIB = 1 << 20
agent = Agent()
calls: list[int] = []


@pytest.fixture(autouse=True)
def _no_calls() -> None:
    calls.clear()


async def think(step: int) -> str:
    calls.append(step)
    await asyncio.sleep(1)
    return f"{step}" * 32_000


@agent.task(retry=Retry(1))
async def count(text: str) -> int:
    return len(text)


@agent.workflow()
def counting(text: str):
    return count.node(text)


@agent.task(retry=Retry(1))
async def research(ctx: Context) -> int:
    texts = [await ctx.step(think, step) for step in range(5)]
    submitted = await count.options(idempotency_key=ctx.task_id).submit(texts[0])
    called = await ctx.call(count, texts[1]) + await ctx.call(counting, texts[2])
    return called + await submitted.result()


@agent.task(retry=Retry(1))
async def remember(ctx: Context) -> str:
    async def put() -> None:
        await ctx.client.kv.put("note", "kept")

    await ctx.step(think, 0)
    await ctx.step(put)
    return "done"


async def fill(cluster: LocalCluster) -> None:
    """Take the memory to a fifth above its quota."""
    await cluster.client.cluster.set_quota(MIB)
    for key in "ab":
        await cluster.client.kv.put(f"ballast/{key}", b"x" * 630_000)


async def free(cluster: LocalCluster) -> None:
    await cluster.client.cluster.set_quota(0)


@pytest.mark.slow
async def test_new_work_is_rejected_while_running_tasks_finish() -> None:
    async with LocalCluster() as cluster:
        cluster.work(agent, slots=8)
        handles = [await research.submit() for _ in range(4)]
        known = await count.options(idempotency_key="k").submit("abc")
        await counting.start("abc", id="known")
        await fill(cluster)
        for new in research.submit(), counting.start("abc"):
            with pytest.raises(ResourceExhaustedError, match="bytes of memory") as refusal:
                await new
            assert refusal.value.metadata.items() >= {("scope", "cluster"), ("resource", "memory")}
        assert (await count.options(idempotency_key="k").submit("abc")).task_id == known.task_id
        assert (await counting.start("abc", id="known")).existed
        assert [await one.result() for one in handles] == [96_000] * 4
        memory, disk = (await cluster.client.cluster.status()).usage
        assert (memory.alarm, memory.exhausted, disk.alarm) == (True, False, False)
        assert "keys" in dict(memory.used_by)


@pytest.mark.slow
@pytest.mark.parametrize("full_after_s", [0.5, 4.5])
async def test_without_a_reserve_a_task_waits_and_keeps_its_only_attempt(
    monkeypatch: pytest.MonkeyPatch, full_after_s: float
) -> None:
    monkeypatch.setattr(state_quota, "MIN_RESERVE_BYTES", 0)
    async with LocalCluster() as cluster:
        cluster.work(agent)
        handle = await research.submit()
        await cluster.advance(full_after_s)
        await fill(cluster)
        await cluster.advance(40)
        assert (await cluster.client.tasks.get(handle.task_id)).state is TaskState.CLAIMED
        assert (await cluster.client.cluster.quota()).usage[0].exhausted
        await free(cluster)
        assert await handle.result() == 96_000
        assert calls == [0, 1, 2, 3, 4]


async def test_a_refusal_that_the_handler_does_not_catch_costs_no_attempt() -> None:
    async with LocalCluster() as cluster:
        handle = await remember.submit()
        await fill(cluster)
        cluster.work(agent)
        await cluster.advance(60)
        assert not (await cluster.client.tasks.get(handle.task_id)).finished
        await free(cluster)
        assert await handle.result() == "done"
        assert calls == [0]


async def test_a_new_client_can_free_space_when_the_reserve_is_used_up(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(state_quota, "MIN_RESERVE_BYTES", 0)
    async with LocalCluster() as cluster:
        await count.submit("abc")
        await fill(cluster)
        async with Client() as operator:
            assert await operator.queues.delete("default", force=True) == 1
            for key in "ab":
                await operator.kv.delete(f"ballast/{key}")
            await operator.kv.compact((await operator.cluster.status()).revision)
            assert not (await operator.cluster.quota()).alarm
