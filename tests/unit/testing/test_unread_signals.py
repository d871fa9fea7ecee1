"""A run that ends without reading a signal or a decision says so, and no other run does."""

import asyncio

import pytest

from agentnode import Agent, Context, PermanentError
from tests.support.dashboard import dashboard
from tests.support.pages import Shell

agent = Agent()


@agent.task()
async def turn(ctx: Context, then: str = "return") -> None:
    await ctx.step(asyncio.sleep, 10)
    if then == "fail":
        raise PermanentError("no")
    if then.startswith("restart "):
        await ctx.restart(then.removeprefix("restart "))
    if "read" in then:
        await ctx.wait("prompt")
    if "sleep" in then:
        await ctx.sleep(60_000)


@agent.task()
async def asks(ctx: Context) -> None:
    await ctx.approve("diff", "the diff")


@agent.task()
async def races(ctx: Context) -> None:
    """The cluster signals the end of a child for which the handler has stopped waiting."""
    child = await ctx.start(turn)
    await asyncio.wait([waiting := asyncio.ensure_future(child.result())], timeout=1)
    waiting.cancel()
    await ctx.step(asyncio.sleep, 30)


async def unread(cluster, handle) -> str:
    why = await cluster.client.tasks.explain(handle.task_id)
    said = why.summary.partition("it ended without reading ")[2].removesuffix(".")
    assert ("UNREAD_SIGNAL" in why.reasons) == bool(said)
    return said


@pytest.mark.parametrize(
    ("then", "sent", "expected"),
    [
        ("return", 1, "signal 'prompt'"),
        ("fail", 2, "2 signals 'prompt'"),
        ("sleep", 1, "signal 'prompt'"),
        ("restart return", 1, "signal 'prompt'"),
        ("read", 2, "signal 'prompt'"),
        ("read", 1, ""),
        ("read and sleep", 1, ""),
        ("restart read", 1, ""),
    ],
)
async def test_signals_that_arrive_during_a_step(cluster, then, sent, expected):
    cluster.work(agent)
    handle = await turn.submit(then)
    await cluster.advance(1)
    for _ in range(sent):
        await handle.signal("prompt")
    assert await unread(cluster, handle) == ""
    await cluster.advance(30)
    if "sleep" in then:
        await handle.cancel()
    await cluster.advance(300)  # its journal is sealed
    assert await unread(cluster, handle) == expected


@pytest.mark.parametrize("has_run", [False, True])
async def test_a_run_that_is_cancelled_after_a_signal_has_woken_it(cluster, has_run):
    async with cluster.work(agent):
        handle = await turn.submit("read and sleep")
        await cluster.advance(30)
        if has_run:
            await handle.signal("prompt")
            await cluster.advance(1)
    if not has_run:
        await handle.signal("prompt")
    await cluster.advance(100)  # the sleep ends, and no worker is there
    await handle.cancel()
    assert await unread(cluster, handle) == ("" if has_run else "signal 'prompt'")


async def test_a_signal_that_the_last_worker_has_read_is_not_taken_for_a_wake_up(cluster):
    async with cluster.work(agent):
        handle = await turn.submit("read and sleep")
        await cluster.advance(10)
        await handle.signal("prompt")
        await cluster.advance(5)
    await cluster.advance(100)
    await handle.cancel()
    assert await unread(cluster, handle) == ""


@pytest.mark.parametrize("is_read", [False, True])
async def test_a_decision(cluster, is_read):
    async with cluster.work(agent):
        handle = await asks.submit()
        await cluster.advance(5)
    await handle.decide("diff", approve=True)
    if is_read:
        cluster.work(agent)
        await handle.result()
    else:
        await handle.cancel()
    assert await unread(cluster, handle) == ("" if is_read else "the decision on approval 'diff'")


async def test_the_signals_of_the_cluster_are_not_reported(cluster):
    cluster.work(agent, slots=2)
    handle = await races.submit()
    await handle.result()
    entries = await cluster.client.journal.read(handle.task_id)
    assert [one.signal[:6] for one in entries if one.state.name == "SIGNAL"] == ["$task:"]
    assert await unread(cluster, handle) == ""


async def test_many_names_are_counted(cluster):
    task = await cluster.client.tasks.submit("q")
    for name in "abcdefg":
        await cluster.client.tasks.signal(task.task_id, name)
    await cluster.client.tasks.cancel(task.task_id)
    assert (await unread(cluster, task)).endswith("signal 'd', signal 'e' and 2 more")


@pytest.mark.slow
async def test_commands_and_pages_agree_for_tasks_and_workflows():
    async with dashboard() as d:
        client, run = d.cluster.client, Shell(d.cluster.client.endpoints).run
        d.cluster.work(agent)
        nodes = {"wait": {"wait": {"signals": ["prompt"]}}, "last": {"wait": {"signals": ["end"]}}}
        for sent in (1, 2):
            handle = await turn.submit("read")
            await client.workflows.start({"name": "w", "nodes": nodes}, workflow_id=f"w{sent}")
            for _ in range(sent):
                await handle.signal("prompt")
                await client.workflows.signal(f"w{sent}", "prompt")
            await client.workflows.signal(f"w{sent}", "end")
            await handle.result()
            texts = [
                await run(f"coord task explain {handle.task_id}"),
                await run(f"coord task get {handle.task_id}"),
                await run(f"coord workflow explain w{sent}"),
                (await d.get("task", id=handle.task_id)).text,
                (await d.get("workflow", id=f"w{sent}")).text,
            ]
            await d.cluster.advance(hours=1)  # the task is purged
            texts += [
                await run(f"coord task get {handle.task_id} --history"),
                (await d.get("task", id=handle.task_id)).text,
            ]
            assert ["without reading signal 'prompt'" in one for one in texts] == [sent == 2] * 7
