"""Waits alongside steps and other waits: when the task suspends, and what ends each wait."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest

from agentnode import Agent, Context, Retry, TaskContext, WaitTimeoutError
from coord.client import TaskFailedError, TaskState
from coord.testing import crash_everywhere
from tests.support.strict import Log


async def started(cluster, body, **options):
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def work(ctx: Context):
        return await body(ctx)

    cluster.work(agent, **options)
    return await work.submit()


async def race(*calls):
    tasks = [asyncio.ensure_future(call) for call in calls]
    done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    return done.pop().result()


@pytest.mark.slow
@pytest.mark.parametrize("sample", [6, pytest.param(None, marks=pytest.mark.long)])
async def test_the_task_suspends_once_its_steps_have_ended(sample):
    async def test(cluster):
        def body(ctx):
            calls = ctx.wait("a"), ctx.step(asyncio.sleep, 5, "step"), ctx.wait("a")
            return asyncio.gather(*calls, ctx.sleep(timedelta(hours=1)), return_exceptions=True)

        handle = await started(cluster, body)
        await cluster.advance(60)
        assert await handle.status() is TaskState.SUSPENDED
        await handle.signal("a", 1)
        await cluster.advance(minutes=30)
        await handle.signal("a", 2)
        await cluster.advance(minutes=28)
        assert await handle.status() is TaskState.SUSPENDED
        await cluster.advance(minutes=2)  # the restarts have not moved the deadline
        assert await handle.status() is TaskState.COMPLETED
        assert await handle.result() == [1, "step", 2, None]

    await crash_everywhere(test, sample=sample)


async def test_more_waits_than_one_request_can_name(cluster):
    handle = await started(cluster, lambda ctx: race(*(ctx.wait(f"s{n}") for n in range(40))))
    await cluster.advance(5)
    assert await handle.status() is TaskState.SUSPENDED
    await handle.signal("s39", "last")
    assert await handle.result() == "last"


@pytest.mark.slow
async def test_a_parent_does_not_restart_for_each_of_many_children(cluster):
    agent, runs = Agent(), []

    @agent.task()
    async def child(number: int) -> int:
        await asyncio.sleep(0.2)
        return number

    @agent.task()
    async def parent(ctx: Context) -> int:
        runs.append(None)
        return sum(await asyncio.gather(*(ctx.call(child, number) for number in range(40))))

    cluster.work(agent)
    assert await (await parent.submit()).result() == sum(range(40))
    assert len(runs) <= 9


async def test_a_signal_ends_a_race_with_a_running_step(cluster):
    handle = await started(
        cluster, lambda ctx: race(ctx.step(asyncio.sleep, 1_000), ctx.wait("stop"))
    )
    await cluster.advance(30)
    assert await handle.status() is TaskState.CLAIMED
    await handle.signal("stop", "stopped")
    assert await handle.result(timeout_ms=3_000) == "stopped"


async def test_the_loser_of_a_race_leaves_its_signal_to_the_next_wait(cluster):
    async def body(ctx):
        first = await race(ctx.wait("a"), ctx.wait("b"))
        await ctx.sleep(10)
        return [first, await ctx.wait("a")]

    handle = await started(cluster, body)
    await handle.signal("b", "b")
    await handle.signal("a", "a")
    assert await handle.result() == ["b", "a"]


@pytest.mark.slow
@pytest.mark.parametrize("delay_ms", [1, 50, 100])
async def test_no_signal_is_lost_to_a_wait_that_is_cancelled_as_it_ends(cluster, delay_ms):
    async def body(ctx):
        got = []
        while len(got) < 5:
            step = ctx.step(asyncio.sleep, delay_ms / 1_000)
            got += filter(None, [await race(step, ctx.wait("message"))])
        await ctx.sleep(10)
        return got

    handle = await started(cluster, body)
    for number in range(1, 6):
        await handle.signal("message", number)
        await cluster.advance(delay_ms / 1_000)
    assert await handle.result(timeout_ms=10_000) == [1, 2, 3, 4, 5]


async def test_a_signal_after_the_deadline_does_not_win_while_no_worker_is_there(cluster):
    agent = Agent()

    @agent.task()
    async def work(ctx: Context) -> list[str]:
        calls = ctx.wait("late", timeout_ms=5_000), ctx.wait("early", timeout_ms=5_000)
        found = await asyncio.gather(*calls, return_exceptions=True)
        return [*(type(one).__name__ for one in found), await ctx.wait("late")]

    handle = await work.submit()
    async with cluster.work(agent):
        await cluster.advance(1)
    await handle.signal("early", "in time")
    await cluster.advance(10)
    await handle.signal("late", "kept")
    cluster.work(agent)
    assert await handle.result() == ["WaitTimeoutError", "str", "kept"]


@pytest.mark.parametrize("sent", [False, True])
async def test_an_asyncio_timeout_around_a_wait_works_and_lends_the_slot(cluster, sent):
    agent = Agent()

    @agent.task()
    async def other() -> str:
        return "ran"

    @agent.task()
    async def work(ctx: Context) -> str:
        try:
            answer = await asyncio.wait_for(ctx.wait("answer"), 20)
        except TimeoutError:
            answer = "none"
        await ctx.sleep(10)
        return answer

    cluster.work(agent, slots=1)
    handle = await work.submit()
    assert await (await other.submit()).result(timeout_ms=1_000) == "ran"
    if sent:
        await handle.signal("answer", "yes")
    assert await handle.result(timeout_ms=21_000) == ("yes" if sent else "none")


async def test_durable_calls_do_not_run_while_the_handler_is_unwound(cluster):
    ran = []

    async def body(ctx):
        try:
            await ctx.wait("go")
        finally:  # agentnode: ignore
            await ctx.step(ran.append, "cleanup")

    handle = await started(cluster, body)
    await cluster.advance(1)
    assert (await handle.status(), ran) == (TaskState.SUSPENDED, [])
    await handle.signal("go")
    await handle.result()
    assert ran == ["cleanup"]


async def test_a_wait_inside_a_step_is_refused(cluster):
    handle = await started(cluster, lambda ctx: ctx.step(lambda: ctx.wait("go"), key="ask"))
    with pytest.raises(TaskFailedError, match="step 'ask' is still running"):
        await handle.result()


async def test_durations_up_to_a_point_in_time(cluster):
    due = cluster.now + timedelta(hours=1)

    async def body(ctx):
        await ctx.sleep(due - await ctx.now())
        with pytest.raises(WaitTimeoutError):
            await ctx.wait("paid", timeout_ms=due - await ctx.now() - timedelta(seconds=1))
        await ctx.sleep(0)
        await ctx.sleep(2_000)

    await (await started(cluster, body)).result()
    assert 2 <= (cluster.now - due).total_seconds() < 3


async def test_a_thread_waits_until_the_step_of_another_has_ended(cluster):
    agent, ran = Agent(), Log()

    @agent.task(retry=Retry(1))
    def work(ctx: TaskContext) -> list[str]:
        with ThreadPoolExecutor(2) as pool:
            step = pool.submit(ctx.step, lambda: ran.append(1) or "asked", key="ask")
            return [ctx.wait("answer"), step.result()]

    cluster.work(agent)
    handle = await work.submit()
    await cluster.advance(1)
    await handle.signal("answer", "yes")
    assert (await handle.result(), ran) == (["yes", "asked"], [1])


async def test_in_a_direct_call_the_waits_of_a_gather_end_without_any_delay():
    @Agent().task()
    async def work(ctx: Context) -> list:
        calls = ctx.sleep(7_200_000), ctx.step(str, 1), ctx.sleep(3_600_000)
        return await asyncio.gather(*calls)

    assert await asyncio.wait_for(work(), 30) == [None, "1", None]


async def test_a_branch_that_outlives_the_handler_cannot_suspend_the_task(cluster):
    agent, runs = Agent(), []

    async def loser(ctx):
        try:
            await ctx.step(asyncio.sleep, 60)
        finally:  # agentnode: ignore
            await ctx.wait("never sent")

    @agent.task(retry=Retry(1))
    async def race(ctx: Context) -> None:
        runs.append(asyncio.create_task(loser(ctx)))
        try:
            await ctx.step(int, "not a number")
        finally:
            runs[-1].cancel()

    cluster.work(agent)
    with pytest.raises(TaskFailedError, match="not a number"):
        await (await race.submit()).result(timeout_ms=600_000)
    assert len(runs) == 1


async def test_a_failure_counts_although_a_drain_follows_it(cluster):
    agent, stopping = Agent(), []

    @agent.task(retry=Retry(1))
    async def parse(ctx: Context) -> None:
        try:
            await ctx.step(int, "not a number")
        finally:
            stopping.extend(asyncio.ensure_future(workers.stop()) for _ in range(2))

    workers = cluster.work(agent)
    with pytest.raises(TaskFailedError, match="not a number"):
        await (await parse.submit()).result(timeout_ms=600_000)
    await asyncio.gather(*stopping)
