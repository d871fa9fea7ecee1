"""`ctx.retrying(..., timeout_ms=...)` limits each try of a step."""

import asyncio
import os
import threading
from contextlib import nullcontext, suppress
from types import SimpleNamespace

import psutil
import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context, Retry, TaskCancelledError, TaskContext, current_context, hours
from coord.client import TaskState

pytestmark = pytest.mark.slow

TWICE = Retry(2, backoff_initial_ms=1)
outside = SimpleNamespace()


@pytest.fixture
def agent():
    outside.log, outside.release, outside.ended = [], threading.Event(), threading.Event()
    yield Agent()
    outside.release.set()


@pytest.fixture
async def hung_threads(monkeypatch):
    """Virtual time waits for every thread, so that no try times out because the machine is slow.
    Only `outside.hang` lets it pass."""
    loop, patience = asyncio.get_running_loop(), "coord.testing.virtual_time._THREAD_PATIENCE_S"
    monkeypatch.setattr(patience, 30)

    def pass_the_timeout() -> None:
        monkeypatch.setattr(patience, 0)
        loop.call_later(1, monkeypatch.setattr, patience, 30)

    def hang() -> None:
        loop.call_soon_threadsafe(pass_the_timeout)
        outside.release.wait()

    outside.hang = hang


async def ask(hangs: int) -> str:
    outside.log.append(current_context().idempotency_key)
    await asyncio.sleep(3_600 if len(outside.log) <= hangs else 29)
    return "answer"


@pytest.mark.parametrize(
    ("hangs", "result"), [(2, "answer"), (3, "step 'ask' timed out after 30000 ms")]
)
async def test_each_try_has_its_own_time_and_the_outcome_replays(cluster, agent, hangs, result):
    @agent.task()
    async def work(ctx: Context, hangs: int) -> str:
        try:
            with ctx.retrying(Retry(3), timeout_ms=30_000):
                answer = await ctx.step(ask, hangs)
        except TimeoutError as error:
            answer = str(error)
        await ctx.sleep(hours(1))
        return answer

    cluster.work(agent)
    handle = await work.submit(hangs)
    assert await handle.result() == result
    assert (outside.log, (await handle.info()).attempt) == (outside.log[:1] * 3, 1)


@pytest.mark.parametrize("outer_s", [10, 30])
async def test_a_timeout_of_the_handler_ends_all_tries(cluster, agent, outer_s):
    @agent.task()
    async def work(ctx: Context, outer_s: int) -> str:
        try:
            async with asyncio.timeout(outer_s):
                with ctx.retrying(Retry(3), timeout_ms=30_000):
                    return await ctx.step(ask, 1)
        except TimeoutError:
            await ctx.sleep(hours(1))
            return "gave up"

    cluster.work(agent)
    assert (await (await work.submit(outer_s)).result(), len(outside.log)) == ("gave up", 1)


async def test_inner_steps_do_not_count_toward_the_timeout_of_their_caller(cluster, agent):
    async def converse() -> list[str]:
        return [await current_context().step(ask, 1) for _ in range(2)]

    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> list[str]:
        with ctx.retrying(TWICE, timeout_ms=30_000):
            return await ctx.step(converse)

    cluster.work(agent)
    assert (await (await work.submit()).result(), len(outside.log)) == (["answer"] * 2, 3)


async def hang_after_a_call() -> str:
    await current_context().step(ask, 0)
    await asyncio.sleep(29)
    outside.log.append("in time")
    await asyncio.sleep(2)
    return "late"


async def swallow_the_cancellation() -> str:
    with suppress(asyncio.CancelledError):
        await ask(2)
    return "partial"


@pytest.mark.parametrize("step", [hang_after_a_call, swallow_the_cancellation])
async def test_a_step_does_not_escape_its_timeout(cluster, agent, step):
    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> str:
        try:
            with ctx.retrying(TWICE, timeout_ms=30_000):
                return await ctx.step(step)
        except TimeoutError:
            await ctx.sleep(60_000)
            return "timed out"

    cluster.work(agent)
    assert (await (await work.submit()).result(), len(outside.log)) == ("timed out", 2)


async def test_a_thread_times_out_after_a_durable_call(cluster, agent, hung_threads):
    def hang() -> None:
        current_context().now()
        outside.hang()

    @agent.task(retry=Retry(1))
    def work(ctx: TaskContext) -> str:
        with pytest.raises(TimeoutError) as caught, ctx.retrying(TWICE, timeout_ms=900):
            ctx.step(hang)
        return caught.value.__notes__[0]

    cluster.work(agent)
    assert "did not try this step again" in await (await work.submit()).result()


async def test_a_step_that_cannot_be_limited_gets_a_warning(cluster, agent):
    @agent.task()
    async def work(ctx: Context) -> None:
        with ctx.retrying(TWICE, timeout_ms=30_000):
            await ctx.now()
            await ctx.uuid()
            await work.find("none")
            await ctx.step(abs, -1)

    with capture_logs() as logs:
        cluster.work(agent)
        await (await work.submit()).result()
    assert "timeout_ms cannot limit step 'abs'" in str(logs)


@pytest.mark.parametrize("value", [0, -1, "30", True, float("nan")])
async def test_an_invalid_timeout_is_refused(value):
    @Agent().task()
    async def work(ctx: Context) -> None:
        ctx.retrying(TWICE, timeout_ms=value)

    with pytest.raises(ValueError, match="timeout_ms must be a positive duration"):
        await work()


def block_once() -> str:
    outside.log.append("begin")
    if len(outside.log) > 1:
        return "second"
    outside.hang()
    try:
        current_context().emit("late")
    except TimeoutError, TaskCancelledError:
        outside.log.append("refused")
    outside.ended.set()
    return "first"


def guard_of(ctx, name):
    return {"lock": lambda: ctx.lock("a"), "workspace": ctx.workspace, "none": nullcontext}[name]()


async def in_coroutine(ctx: Context, guard: str) -> str:
    async with guard_of(ctx, guard):
        with ctx.retrying(TWICE, timeout_ms=1_000):
            answer = await ctx.step(asyncio.to_thread, block_once)
    await ctx.wait("end")
    return answer


def in_thread(ctx: TaskContext, guard: str) -> str:
    with guard_of(ctx, guard), ctx.retrying(TWICE, timeout_ms=1_000):
        answer = ctx.step(block_once)
    ctx.wait("end")
    return answer


@pytest.mark.parametrize("handler", [in_coroutine, in_thread])
@pytest.mark.parametrize("guard", ["none", "lock", "workspace"])
async def test_a_thread_overlaps_the_next_try_only_outside_locks_and_workspaces(
    cluster, agent, hung_threads, handler, guard
):
    work = agent.task(retry=Retry(1))(handler)
    cluster.work(agent)
    handle = await work.submit(guard)
    await cluster.advance(seconds=4)
    assert outside.log == ["begin"] * (2 if guard == "none" else 1)
    assert await handle.status() is (TaskState.SUSPENDED if guard == "none" else TaskState.CLAIMED)
    outside.release.set()
    await asyncio.to_thread(outside.ended.wait)
    await handle.signal("end")
    assert await handle.result() == "second"
    assert sorted(outside.log) == ["begin", "begin", "refused"]


async def test_nested_steps_of_a_plain_handler_replay(cluster, agent, hung_threads):
    def inner(number: int) -> int:
        outside.log.append(number)
        if outside.log == [1, 2]:
            raise ConnectionError
        return number

    def outer() -> int:
        return current_context().step(inner, 1) + current_context().step(inner, 2)

    @agent.task(retry=Retry(1))
    def work(ctx: TaskContext) -> int:
        with ctx.retrying(Retry(2, backoff_initial_ms=20_000), timeout_ms=10_000):
            total = ctx.step(outer) + ctx.step(inner, 3)
        ctx.sleep(hours(1))
        return total

    cluster.work(agent)
    assert (await (await work.submit()).result(), outside.log) == (6, [1, 2, 2, 3])


async def test_the_command_of_a_plain_handler_ends_with_its_try(
    cluster, agent, hung_threads, tmp_path
):
    os.mkfifo(fifo := tmp_path / "pid")

    def wait_for_command() -> None:
        outside.pid = int(fifo.read_text())
        outside.hang()

    @agent.task(retry=Retry(1))
    def work(ctx: TaskContext, directory: str) -> bool:
        with pytest.raises(TimeoutError), ctx.retrying(Retry(1), timeout_ms=1_000):
            ctx.exec("echo $$ > pid; exec sleep 600", cwd=directory)
        return psutil.pid_exists(outside.pid)

    threading.Thread(target=wait_for_command, daemon=True).start()
    cluster.work(agent)
    assert not await (await work.submit(str(tmp_path))).result()
