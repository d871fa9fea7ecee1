"""A result that depends on its run is not cached, and the task says why."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any

import pytest

from agentnode import Agent, Context, Result, TaskContext, gather, hours, wait_for
from agentnode.errors import WaitTimeoutError
from coord.client import WorkflowState
from tests.support.deployments import check_state, checked_cluster
from tests.support.observers import fail_until


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


async def label_in_an_earlier_attempt(ctx: Context) -> Any:
    user = await ctx.step(lambda: ctx.labels["user"], key="read")
    await ctx.step(fail_until, 2)
    return user


async def label_in_a_checkpoint(ctx: Context) -> Any:
    def resume() -> Any:
        if not ctx.checkpoint:
            ctx.save_checkpoint(ctx.labels["user"])
            raise ConnectionError("once")
        return ctx.checkpoint_json()

    return await ctx.step(resume)


async def no_answer(waiting: Any) -> None:
    with contextlib.suppress(WaitTimeoutError):
        await waiting


async def harmless(ctx: Context) -> str:
    ctx.logger.info("working", task=ctx.task_id, flow=ctx.workflow_id)
    ctx.emit("thinking")
    await ctx.sleep(1_000, key="pause")
    await ctx.step(lambda: ctx.logger.info("working", number=ctx.attempt), key="log")
    return await ctx.step(str.upper, "a")


BODIES = {
    "harmless": (harmless, ""),
    "attempt": (label_in_an_earlier_attempt, "read ctx.labels"),
    "checkpoint": (label_in_a_checkpoint, "read ctx.labels"),
    "id": (lambda ctx: asyncio.sleep(0, f"out/{ctx.task_id}.pdf"), "returned its own task ID"),
    "board": (lambda ctx: ctx.board.named("b").set("k", 1), "used a board"),
    "send": (lambda ctx: no_answer(ctx.send("audit", 1, key="k")), "sent or received"),
    "publish": (lambda ctx: no_answer(ctx.publish("audit", 1)), "sent or received"),
    "commit": (lambda ctx: asyncio.sleep(0, Result(1, sends=[("audit", 1)])), "sent or received"),
    "signal": (lambda ctx: no_answer(ctx.wait("veto", timeout_ms=0)), "waited for"),
    "receive": (lambda ctx: no_answer(ctx.receive("box", timeout_ms=0)), "waited for"),
    "approval": (lambda ctx: no_answer(ctx.approve("ok", 1, timeout_ms=500)), "waited for"),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", BODIES)
async def test_what_a_task_or_its_descendant_does_decides(cluster, name: str) -> None:
    agent, (body, why) = Agent(), BODIES[name]

    @agent.task(durable_output=True)
    async def work(ctx: Context, depth: int) -> Any:
        return await (ctx.call(work, depth - 1) if depth else body(ctx))

    cluster.work(agent)
    for depth in 0, 2:
        for user in "ann", "bob":
            handle = await work.options(cache_ms=hours(1), labels={"user": user}).submit(depth)
            result = await handle.result()
        info = await handle.info()
        assert result != "ann"
        assert (bool(info.cached_from), bool(info.not_cached)) == (not why, bool(why))
        assert why in info.not_cached
        assert ("descendant" in info.not_cached) == bool(why and depth)


async def test_a_plain_function_in_a_called_workflow_reads_the_workflow_id(cluster) -> None:
    agent = Agent()

    @agent.task(cache_ms=hours(1))
    def name(ctx: TaskContext) -> str:
        return str(ctx.workflow_id)

    @agent.workflow()
    def flow():
        return name.node()

    @agent.task(cache_ms=hours(1))
    async def caller(ctx: Context) -> Any:
        return await ctx.call(flow)

    cluster.work(agent)
    assert len({await (await caller.submit()).result() for _ in range(2)}) == 2


async def test_children_that_are_not_awaited_or_take_signals(cluster) -> None:
    agent = Agent()

    @agent.task()
    async def slow() -> None:
        await asyncio.sleep(5)

    @agent.workflow()
    def plain():
        return slow.node()

    @agent.workflow()
    def gated():
        return slow.node().after(wait_for("go"))

    @agent.task(cache_ms=hours(1))
    async def parent(ctx: Context, how: str) -> None:
        if how in {"plain", "gated"}:
            await ctx.call(plain if how == "plain" else gated)
        else:
            await (
                ctx.start(slow) if how == "start" else slow.options(idempotency_key="s").submit()
            )

    cluster.work(agent)
    handles = await parent.map(["plain", "gated", "start", "submit"])
    await cluster.advance(10)
    (waiting,) = await cluster.client.workflows.list(state=WorkflowState.RUNNING)
    await cluster.client.workflows.signal(waiting.workflow_id, "go")
    await gather(*handles)
    reasons = [(await one.info()).not_cached.split()[1:2] for one in handles]
    assert reasons == [[], ["waited"], ["started"], ["started"]]


async def test_equal_tasks_do_not_wait_for_a_result_that_will_not_be_shared(cluster) -> None:
    agent = Agent()

    @agent.task(cache_ms=hours(1))
    async def ask(ctx: Context, question: str) -> int:
        return await ctx.wait("answer")

    cluster.work(agent)
    handles = list(await ask.map(["q"] * 3))
    await cluster.advance(1)
    handles.append(await ask.submit("q"))
    check_state(cluster)
    for number, handle in reversed(list(enumerate(handles))):
        await handle.signal("answer", number)
        assert await handle.result(timeout_ms=5_000) == number
