"""Durable output: every reader ends with the text of the result."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, suppress
from typing import Any

import pytest

from agentnode import Agent, Context, PermanentError, Retry, TaskContext
from agentnode.replay.execution import output
from coord.client import (
    NotFoundError,
    OutputChunk,
    OutputEnd,
    OutputGap,
    OutputReset,
    TaskFailedError,
)
from coord.testing import LocalCluster, crash_everywhere
from tests.support.web import events_in, web_client

agent = Agent()


async def model(ctx: Context, words: str, *, fails: bool = False) -> str:
    for word in words.split():
        ctx.emit(f"{word} ")
        await asyncio.sleep(0.3)
    if fails:
        raise ConnectionError("cut off")
    return words + " "


@agent.task(durable_output=True, retry=Retry(2))
async def speak(ctx: Context, kind: str) -> str:
    async def say(words: str) -> str:
        if kind == "retry" and words == "c d" and ctx.attempt == 1:
            return await model(ctx, "wrong words", fails=True)
        return await model(ctx, words)

    async def nested() -> str:
        return await model(ctx, "[") + await ctx.step(say, "c d") + await model(ctx, "]")

    text = await model(ctx, "<") + await ctx.step(say, "a b")
    await ctx.sleep(1_000)
    text += await ctx.step(nested)
    await ctx.sleep(1_000)
    return text + await ctx.once(say, "e", key="e", repeatable=True) + await model(ctx, ">")


@agent.task(durable_output=True)
async def brief(ctx: Context) -> str:
    text = await ctx.step(model, ctx, "a b", key="first")
    await ctx.sleep(1_000)
    return text + await model(ctx, "c")


async def events_of(cluster: LocalCluster, task_id: str, after: Any = None) -> list[Any]:
    return [event async for event in cluster.client.tasks.stream(task_id, after=after)]


async def reconnecting(cluster: LocalCluster, task_id: str) -> list[Any]:
    """Read one event for each connection, as a browser with a bad network does."""
    events: list[Any] = []
    after = None
    while not events or not isinstance(events[-1], OutputEnd):
        async with aclosing(cluster.client.tasks.stream(task_id, after=after)) as stream:
            events.append(event := await anext(stream))
        if isinstance(event, OutputChunk | OutputReset):
            after = (event.fencing_token, getattr(event, "number", 0))
        await asyncio.sleep(0.4)
    return events


def text_of(events: list[Any]) -> str:
    text = ""
    for event in events:
        if isinstance(event, OutputChunk):
            text += event.value
        elif isinstance(event, OutputReset):
            text = ""
        elif isinstance(event, OutputGap):
            text += "[gap]"
    return text


def resets(events: list[Any]) -> int:
    return sum(isinstance(event, OutputReset) for event in events)


async def late_text(cluster: LocalCluster, task_id: str) -> str:
    await cluster.lose_leader()
    events = await events_of(cluster, task_id)
    assert not resets(events)
    return text_of(events)


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "replaced"), [("waits", 0), ("retry", 1)])
async def test_every_reader_gets_the_full_text(cluster, kind: str, replaced: int) -> None:
    cluster.work(agent)
    task_id = (handle := await speak.submit(kind)).task_id
    early, flaky = await asyncio.gather(events_of(cluster, task_id), reconnecting(cluster, task_id))
    assert await handle.result() == "< a b [ c d ] e > "
    assert text_of(early) == text_of(flaky) == await late_text(cluster, task_id)
    assert (text_of(early), resets(early)) == (await handle.result(), replaced)


@pytest.mark.parametrize("size", ["short", pytest.param("long", marks=pytest.mark.long)])
@pytest.mark.slow
async def test_a_crash_at_any_point_loses_and_doubles_nothing(size: str) -> None:
    async def scenario(cluster: LocalCluster) -> None:
        cluster.work(agent)
        handle = await (speak.submit("waits") if size == "long" else brief.submit())
        text = text_of(await events_of(cluster, handle.task_id))
        assert text == await handle.result() == await late_text(cluster, handle.task_id)

    assert await crash_everywhere(scenario) >= 10


async def test_failovers_while_the_task_streams_and_waits(cluster) -> None:
    cluster.work(agent)
    handle = await speak.submit("waits")
    readers = []
    for _ in range(6):
        readers.append(asyncio.create_task(events_of(cluster, handle.task_id)))
        await cluster.advance(0.4)
        await cluster.lose_leader(0.3)
    for events in await asyncio.gather(*readers):
        assert (text_of(events), resets(events)) == (await handle.result(), 0)


async def test_server_sent_events_and_the_dashboard(cluster) -> None:
    cluster.work(agent)
    handle = await speak.submit("retry")
    text, path = await handle.result(), f"/events/tasks/{handle.task_id}"
    await cluster.lose_leader()
    async with web_client(cluster.client.endpoints) as http:
        *chunks, _ = events_in((await http.get(path)).text)
        assert "".join(data["value"] for _, _, data in chunks) == text
        resumed = await http.get(path, headers={"Last-Event-ID": chunks[1][1]})
        assert events_in(resumed.text)[:-1] == chunks[2:]
        shown = await http.get("/task/output", params={"id": handle.task_id})
        assert "".join(data for _, _, data in events_in(shown.text)[:-1]) == text


async def test_output_outside_steps_is_that_of_the_last_run(cluster) -> None:
    own, runs = Agent(), []

    @own.task(durable_output=True)
    async def drift(ctx: Context, lines: list[str]) -> None:
        runs.append(None)
        first, *rest = lines[len(runs) - 1].split("|")
        ctx.emit(first)
        await ctx.step(lambda: ctx.emit("step"), key="step")
        for word in rest:
            ctx.emit(word)
        await ctx.sleep(1_000)

    cluster.work(own)
    for lines, text in (["a", "b"], "bstep"), (["a|gone", "a"], "astep"):
        runs.clear()
        task_id = (await drift.submit(lines)).task_id
        events = await events_of(cluster, task_id)
        assert (text_of(events), resets(events)) == (text, 1)
        assert await late_text(cluster, task_id) == text


async def test_concurrent_caught_and_cancelled_steps_keep_their_chunks(cluster) -> None:
    own = Agent()

    @own.task(durable_output=True)
    async def mixed(ctx: Context) -> None:
        async def say(words: str) -> str:
            return await model(ctx, words, fails=words == "failed")

        await asyncio.gather(ctx.step(say, "a1 a2"), ctx.step(say, "b1 b2"))
        with suppress(ConnectionError):
            await ctx.step(say, "failed")
        with suppress(TimeoutError):
            async with asyncio.timeout(0.1):
                await ctx.step(say, "cancelled never")
        await ctx.sleep(1_000)
        ctx.emit("end")

    cluster.work(own)
    task_id = (await mixed.submit()).task_id
    events = await events_of(cluster, task_id)
    assert (text_of(events), resets(events)) == ("a1 b1 a2 b2 failed cancelled end", 0)
    assert await late_text(cluster, task_id) == text_of(events)


async def test_a_handler_in_threads(cluster) -> None:
    own = Agent()

    @own.task(durable_output=True)
    def threaded(ctx: TaskContext) -> None:
        def in_pool() -> None:
            with ThreadPoolExecutor(1) as pool:
                pool.submit(ctx.emit, "pool ").result()

        ctx.step(in_pool)
        ctx.sleep(1_000)
        ctx.emit("end")

    cluster.work(own)
    task_id = (await threaded.submit()).task_id
    assert text_of(await events_of(cluster, task_id)) == "pool end"
    assert await late_text(cluster, task_id) == "pool end"


async def test_tokens_are_live_and_cost_few_entries(cluster) -> None:
    own, seen = Agent(), []

    @own.task(durable_output=True)
    async def tokens(ctx: Context) -> None:
        for number in range(60):
            ctx.emit(number)
            await asyncio.sleep(0.1)
            assert seen[-1] == number

    cluster.work(own)
    handle = await tokens.submit()
    async for event in handle.stream():
        seen += [event.value] if isinstance(event, OutputChunk) else []
    await handle.result()
    assert len(await cluster.client.journal.read(handle.task_id)) <= 4


async def test_a_burst_beyond_all_buffers_and_the_limit(cluster, monkeypatch) -> None:
    monkeypatch.setattr(output, "MAX_OUTPUT_BYTES", 2 << 20)
    own = Agent()

    @own.task(durable_output=True)
    async def flood(ctx: Context) -> None:
        ctx.emit("first")
        await asyncio.sleep(1)
        for number in range(100):
            ctx.emit(f"{number:40000}")

    cluster.work(own)
    handle = await flood.submit()
    text = "first" + "".join(f"{number:40000}" for number in range(52))
    assert text_of(await events_of(cluster, handle.task_id)) == text
    with pytest.raises(TaskFailedError, match="durable output would exceed 2 MiB"):
        await handle.result()
    assert (await handle.info()).attempt == 1
    assert await late_text(cluster, handle.task_id) == text


async def test_an_operator_retries_a_dead_task(cluster) -> None:
    own, broken = Agent(), [True]

    @own.task(durable_output=True)
    async def fragile(ctx: Context) -> None:
        async def second() -> None:
            ctx.emit("bad" if broken else "good")
            if broken:
                raise PermanentError("broken")

        await ctx.step(lambda: ctx.emit("kept "), key="first")
        await ctx.step(second)

    cluster.work(own)
    task_id = (await fragile.submit()).task_id
    before = await events_of(cluster, task_id)
    assert text_of(before) == await late_text(cluster, task_id) == "kept bad"
    broken.clear()
    await cluster.client.tasks.retry(task_id)
    assert text_of(before + await events_of(cluster, task_id, before[-2])) == "kept good"


async def test_a_cancelled_task_reports_what_may_be_missing(cluster) -> None:
    cluster.work(agent)
    handle = await speak.submit("waits")
    await cluster.advance(0.5)
    await handle.cancel("stop")
    assert text_of(await events_of(cluster, handle.task_id)) == "< a "
    assert await late_text(cluster, handle.task_id) == "< [gap]"


async def test_a_fork_has_the_output_of_its_steps_and_a_purge_removes_it(cluster) -> None:
    cluster.work(agent)
    handle = await speak.submit("waits")
    text = await handle.result()
    entries = await cluster.client.journal.read(handle.task_id)
    fork = await handle.fork(after=next(one.number for one in entries if "say" in one.key))
    assert text_of(await events_of(cluster, fork.task_id)) == text
    await cluster.advance(minutes=11)
    with pytest.raises(NotFoundError):
        await events_of(cluster, handle.task_id)


async def test_a_silent_task_has_no_gap_and_a_plain_one_no_entries(cluster) -> None:
    own = Agent()

    @own.task(durable_output=True)
    async def silent() -> None: ...

    @own.task()
    async def plain(ctx: Context) -> None:
        ctx.emit("preview")

    cluster.work(own)
    handles = await silent.submit(), await plain.submit()
    await cluster.advance(1)
    assert [await late_text(cluster, one.task_id) for one in handles] == ["", "[gap]"]
    assert not await cluster.client.journal.read(handles[1].task_id)
    with pytest.raises(TypeError, match=r"use @agent.task\(durable_output=True\)"):
        plain.options(durable_output=True)


async def test_an_agent_keeps_its_newest_output_across_restarts(cluster) -> None:
    own = Agent()

    @own.mailbox("chat", durable_output=True)
    async def chat(ctx: Context, turn: int = 0) -> None:
        for _ in range(5):
            ctx.emit(f"{turn:60000}")
        await ctx.sleep(100)
        if turn < 5:
            ctx.restart(turn + 1)
        await ctx.receive()

    cluster.work(own)
    await cluster.settle()
    await cluster.client.mailboxes.send("chat", "hello")
    (task,) = await cluster.client.tasks.list("default")
    events = await events_of(cluster, task.task_id)
    text = "".join(f"{turn:60000}" * 5 for turn in range(6))
    assert (text_of(events) == text, resets(events)) == (True, 0)
    await cluster.lose_leader()
    gap, *rest = await events_of(cluster, task.task_id)
    assert (gap, text_of(rest) == text[600_000:]) == (OutputGap(10), True)
    reset, *resumed = await events_of(cluster, task.task_id, events[0])
    assert (type(reset), resumed == [gap, *rest]) == (OutputReset, True)


async def test_a_reader_finds_a_chunk_that_a_dead_worker_stored_but_did_not_send(
    cluster: LocalCluster,
) -> None:
    own, is_stored = Agent(), asyncio.Event()

    @own.task(durable_output=True)
    async def ask(ctx: Context) -> None:
        await ctx.step(model, ctx, "sent", key="sent")
        if not is_stored.is_set():
            await asyncio.sleep(5)
            ctx._run.output._cut_in = -1  # from here on, this attempt sends no chunk
        await ctx.step(model, ctx, "unsent", key="unsent")
        is_stored.set()
        await asyncio.sleep(5)
        await ctx.wait("answer")

    workers = cluster.work(own)
    async with aclosing(cluster.client.tasks.stream((await ask.submit()).task_id)) as stream:
        assert (await anext(stream)).value == "sent "
        await is_stored.wait()
        workers.kill()
        assert (await asyncio.wait_for(anext(stream), 60)).value == "unsent "
