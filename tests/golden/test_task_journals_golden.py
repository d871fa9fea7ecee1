"""Tasks that 4f3888b9 left suspended or half done resume without repeating what is recorded."""

import asyncio
import json
from functools import partial
from pathlib import Path

import pytest

from agentnode import Agent, Context, WaitTimeoutError
from coord.client import TaskState
from tests.support import half_done_handlers as handlers

FOLDER = Path(__file__).parent / "task_journals_level7"


async def restored(cluster, function, signals=(), wait_ms=None, without=None):
    """Submit a task, and give it the journal and the pending wait of its golden file."""
    golden = json.loads((FOLDER / f"{function.name}.json").read_text())
    handle, client = await function.submit(), cluster.client
    (task,) = await client.tasks.claim(["default"])
    for state, key, text, signal in golden["journal"]:
        if without and key.startswith(without):
            continue
        if state == "STEP":
            await client.journal.record(task, key, text.encode())
        elif state == "EFFECT_DONE":
            await client.journal.begin(task, key)
            await client.journal.end(task, key, text.encode())
        elif state in ("WAITED", "TIMED_OUT"):
            if signal:
                await handle.signal(signal, text.encode())
            await client.tasks.suspend(task, key, [signal or "none"], wait_ms=0)
    if golden["wait"]:
        await client.tasks.suspend(task, golden["wait"], signals, wait_ms=wait_ms)
    else:
        await client.tasks.fail(task, "ConnectionError", retry_after_ms=0)
    handlers.RAN.clear()
    return handle


def old(*numbers):
    return [f"old {number}" for number in numbers]


async def test_a_task_with_a_lambda_that_has_no_key_parks(cluster):
    handle = await restored(cluster, handlers.approval, ["go"])
    await handle.signal("go", "second")
    cluster.work(handlers.agent)
    await cluster.advance(60)
    assert "has no key" in (await handle.info()).parked
    assert handlers.RAN == []


async def test_a_task_that_waited_for_a_signal(cluster):
    """This is the same task, without that lambda and its entry."""
    agent, draw = Agent(), handlers.draw

    @agent.task()
    async def approval(ctx: Context) -> list:
        seen = [await ctx.step(draw, handlers.Prompt("news"))]
        seen += [await ctx.step(partial(draw, b"\xff"), {1, 2})]
        seen += [await ctx.step(draw) for _ in range(3)]
        seen += await asyncio.gather(ctx.step(draw, "left"), ctx.step(draw, "right"))
        seen += [await ctx.step(draw, object(), key="named")]
        seen += [await ctx.once(draw, key="mail"), await ctx.wait("go")]
        with pytest.raises(WaitTimeoutError):
            await ctx.wait("never", timeout_ms=10)
        return [*seen, await ctx.wait("go")]

    handle = await restored(cluster, approval, ["go"], without="<lambda>")
    await handle.signal("go", "second")
    cluster.work(agent)
    assert await handle.result() == [*old(*range(1, 8), 9, 10), "first", "second"]
    assert handlers.RAN == []


async def test_a_task_that_slept_keeps_its_deadline(cluster):
    handle = await restored(cluster, handlers.nap, wait_ms=3_600_000)
    cluster.work(handlers.agent)
    await cluster.advance(minutes=61)
    assert await handle.status() is TaskState.COMPLETED
    assert (await handle.result(), handlers.RAN) == (old(1, 2, 3), [])


async def test_a_task_that_failed_inside_a_step(cluster):
    handle = await restored(cluster, handlers.nested)
    cluster.work(handlers.agent)
    assert (await handle.result(), handlers.RAN) == (old(1, 2, 3), [])
