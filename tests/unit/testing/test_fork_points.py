"""A fork of a task continues correctly from every entry of its journal."""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from typing import Any

import pytest

from agentnode import Agent, Context, Node, Retry, TaskContext, WaitTimeoutError
from coord.client import Budget, InvalidArgumentError, TaskFailedError
from coord.testing import LocalCluster
from tests.support.deployments import check_state

agent = Agent()
runs: Counter[str] = Counter()
program = agent.task(retry=Retry(1), retention_ms=7 * 86_400_000)
LARGE = random.Random(0).randbytes(1_100_000)


@agent.task(retry=Retry(1))
async def echo(text: str, seconds: float = 0) -> str:
    runs[text] += 1
    await asyncio.sleep(seconds if text != "straggler" or runs[text] == 1 else 0)
    if text == "bad":
        raise ValueError(text)
    return text


@agent.task()
async def download() -> bytes:
    return LARGE


@agent.workflow()
def pipeline() -> Node[str]:
    return echo.node("flow", 5)


@agent.mailbox("oracle")
async def oracle(ctx: Context) -> None:
    await ctx.reply(await ctx.receive_message(), "yes")
    ctx.restart()


@program
async def children(ctx: Context) -> Any:
    both = await asyncio.gather(ctx.call(echo, "a", 2), ctx.call(echo, "b"))
    return [*both, await ctx.call(pipeline)]


@program
def blocking(ctx: TaskContext) -> Any:
    return [ctx.call(echo, "a"), ctx.request("oracle", "?")]


@program
async def hedged(ctx: Context) -> Any:
    return await ctx.call(echo.options(hedge_after_ms=1_000), "straggler", 20)


@program
async def race(ctx: Context) -> Any:
    calls = [asyncio.ensure_future(ctx.call(echo, f"{n} s", n)) for n in (1, 20)]
    done, (loser,) = await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
    loser.cancel()
    await ctx.sleep(1)
    return done.pop().result()


@program
async def failing(ctx: Context) -> Any:
    try:
        return await ctx.call(echo.options(retention_ms=1_000), "bad")
    except TaskFailedError as error:
        return error.state


@program
async def large(ctx: Context) -> Any:
    return await ctx.call(download) == LARGE


@program
async def requests(ctx: Context) -> Any:
    answers = await asyncio.gather(ctx.request("oracle", 1), ctx.request("oracle", 2))
    with pytest.raises(WaitTimeoutError):
        await ctx.request("silent", 3, timeout_ms=1_000)
    return answers


@program
async def assorted(ctx: Context, turn: int = 0) -> Any:
    if not turn:
        ctx.restart(1)
    board = ctx.board.named("notes")
    await board.set("word", await ctx.once(str.upper, "a", key="shout"))
    await ctx.sleep(1)
    ctx.emit("halfway")
    return [turn, await board.get("word"), await ctx.wait("go")]


async def forks_of(cluster: LocalCluster, source: Any, first: int = 0) -> list[Any]:
    length = len(await cluster.client.journal.read(source.task_id))
    return [await source.fork(after=after) for after in range(first, length + 1)]


@pytest.mark.slow
@pytest.mark.parametrize("hours", [pytest.param(0, marks=pytest.mark.long), 30])
@pytest.mark.parametrize(
    ("function", "expected"),
    [
        (children, ["a", "b", "flow"]),
        (blocking, ["a", "yes"]),
        (hedged, "straggler"),
        (race, "1 s"),
        (failing, "DEAD"),
        (large, True),
        (requests, ["yes", "yes"]),
        (assorted, [1, "A", 7]),
    ],
)
async def test_every_fork_and_its_forks_give_the_result(
    cluster: LocalCluster, function: Any, expected: Any, hours: int
) -> None:
    async def finish(handles: list[Any]) -> None:
        for handle in handles if function is assorted else ():
            await handle.signal("go", 7)
        async with cluster.work(agent, slots=64):
            ends = [one.result(timeout_ms=60_000) for one in handles]
            assert await asyncio.gather(*ends, return_exceptions=True) == [expected] * len(ends)

    runs.clear()
    source = await function.submit()
    await finish([source])
    await cluster.advance(hours=hours)
    forks = await forks_of(cluster, source)
    await finish(forks)
    await finish(await forks_of(cluster, forks[2], 1))
    check_state(cluster)


@program
async def delegate(ctx: Context) -> Any:
    text = await ctx.step(str.upper, "a")
    return await asyncio.gather(ctx.call(echo, text, 10), ctx.call(pipeline))


@pytest.mark.slow
async def test_cancelling_a_fork_or_its_source_spares_the_other(cluster: LocalCluster) -> None:
    cluster.work(agent)
    source = await delegate.submit()
    await cluster.advance(1)
    kept, dropped = await source.fork(after=1), await source.fork(after=1)
    await cluster.advance(1)
    await dropped.cancel()
    await cluster.advance(1)
    assert not (await cluster.client.tasks.get(source.task_id)).finished
    await source.cancel()
    await cluster.advance(60)
    for fork in [kept, *await forks_of(cluster, source)]:
        assert await fork.result(timeout_ms=60_000) == ["A", "flow"]


async def test_checkpoints_charges_messages_and_approvals(cluster: LocalCluster) -> None:
    own, client = Agent(), cluster.client

    @own.task()
    async def review(ctx: Context) -> Any:
        def spend(number: int) -> int:
            runs["spend"] += 1
            ctx.charge("tokens", 1)
            return number

        async def spend_twice() -> list[int]:
            done = ctx.checkpoint_json([])
            while len(done) < 2:
                done.append(await ctx.step(spend, len(done)))
                ctx.save_checkpoint(done)
            return done

        done = await ctx.step(spend_twice)
        return await ctx.approve("ok", [*done, await ctx.receive("inbox")])

    async def finish(handles: list[Any]) -> None:
        for _ in handles:
            await client.mailboxes.send("inbox", "hi")
        await cluster.advance(30)
        for handle in handles:
            if not (await client.tasks.get(handle.task_id)).finished:
                await handle.decide("ok")
            assert await handle.result(timeout_ms=60_000) == [0, 1, "hi"]

    runs.clear()
    await client.limits.set("tokens", budget=Budget(100))
    cluster.work(own)
    source = await review.submit()
    await finish([source])
    await finish(await forks_of(cluster, source))
    assert (await client.limits.get("tokens")).spent == runs["spend"]


async def test_a_request_without_a_reply_is_refused(cluster: LocalCluster) -> None:
    own = Agent()

    @own.task()
    async def ask(ctx: Context) -> Any:
        return await ctx.request("oracle", "?")

    cluster.work(own)
    source = await ask.submit()
    await cluster.advance(1)
    with pytest.raises(InvalidArgumentError, match=r"no reply yet.* fork after entry 0"):
        await source.fork(after=1)


async def test_a_new_payload_replaces_the_input_of_a_restart(cluster: LocalCluster) -> None:
    cluster.work(agent)
    source = await assorted.submit()
    await cluster.advance(5)
    made = await cluster.client.tasks.fork(
        source.task_id, after=1, payload=assorted.spec(5).payload
    )
    fork = assorted.handle(made.task_id)
    await fork.signal("go", 7)
    assert await fork.result() == [5, "A", 7]


@pytest.mark.slow
@pytest.mark.parametrize("keep", [True, False])
@pytest.mark.parametrize("is_read", [True, False])
async def test_a_copied_signal_does_not_approve_another_text(
    cluster: LocalCluster, is_read: bool, keep: bool
) -> None:
    own, tasks = Agent(), cluster.client.tasks

    @own.task()
    async def letter(ctx: Context, text: str) -> str:
        return f"{await ctx.step(str.upper, text)} by {await ctx.wait('ok')}"

    cluster.work(own)
    source = await letter.submit("old")
    await cluster.advance(5)
    await source.signal("ok", "ann")
    await source.result()
    after = len(await cluster.client.journal.read(source.task_id)) - (not is_read)
    made = await tasks.fork(source.task_id, after=after, payload=letter.spec("new").payload)
    await cluster.advance(30)
    assert (await tasks.explain(made.task_id)).reasons == ("PARKED",)
    await tasks.resolve(made.task_id, keep=keep, rerun=not keep)
    fork = letter.handle(made.task_id)
    if not keep:
        await cluster.advance(5)
        await fork.signal("ok", "bob")
    assert await fork.result(timeout_ms=60_000) == ("OLD by ann" if keep else "NEW by bob")


@pytest.mark.slow
@pytest.mark.parametrize("hours", [0, 30])
@pytest.mark.parametrize("is_workflow", [False, True])
async def test_a_fork_gets_a_result_that_its_source_never_read(
    cluster: LocalCluster, is_workflow: bool, hours: int
) -> None:
    own, reads = Agent(), False

    @own.task(queue="own", retry=Retry(1), retention_ms=7 * 86_400_000)
    async def starter(ctx: Context) -> Any:
        child = await (ctx.start(pipeline) if is_workflow else ctx.start(echo, "flow", 5))
        return await child.result() if reads else None

    runs.clear()
    async with cluster.work(agent), cluster.work(own):
        source = await starter.submit()
        await cluster.advance(10)
    await cluster.advance(hours=hours)
    cluster.work(agent)
    cluster.work(own)
    await (await source.fork(after=2)).result()
    await cluster.advance(10)
    assert runs["flow"] == 1
    reads = True
    fork = await source.fork(after=2)
    assert await fork.result(timeout_ms=60_000) == "flow"
    assert runs["flow"] == (2 if hours else 1)
    for again in await forks_of(cluster, fork, 2):
        assert await again.result(timeout_ms=60_000) == "flow"
    check_state(cluster)
