"""What children cost their parent: journal entries, and entries in the cluster's log."""

from __future__ import annotations

import asyncio
import contextlib
import random

import pytest

from agentnode import Agent, Context, PermanentError
from agentnode.handler import child_calls
from coord.client import TaskFailedError, TaskSpec
from coord.core.base.limits import LIMITS
from coord.testing import LocalCluster, crash_everywhere
from tests.support.strict import claiming_as_last_release

agent = Agent()
TOOL = TaskSpec("tools", type="tool")


@pytest.fixture
async def cluster():
    async with LocalCluster() as running:
        running.work(agent)
        yield running


@pytest.fixture
def small_journal(monkeypatch):
    monkeypatch.setattr(child_calls, "MAX_JOURNAL_ENTRIES", 20)


def test_workers_know_the_limit_of_the_cluster():
    assert LIMITS.max_journal_entries == child_calls.MAX_JOURNAL_ENTRIES


@agent.task()
async def double(number: int) -> int:
    return 2 * number


@agent.task()
async def fan_out(ctx: Context, count: int) -> int:
    return sum(await asyncio.gather(*[ctx.call(TOOL, number) for number in range(count)]))


@pytest.mark.slow
async def test_a_gather_that_the_journal_cannot_hold_starts_no_child(cluster):
    with pytest.raises(TaskFailedError, match=r"child 'tool' was not started.*10,005 entries"):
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


async def test_a_run_of_an_earlier_release_is_not_refused(small_journal):
    async with LocalCluster() as cluster:
        with claiming_as_last_release():
            cluster.work(agent)
            assert await (await until_refused.submit(0)).result(timeout_ms=600_000) == 6


async def log_length(cluster):
    return (await cluster.client.cluster.status()).members[0].applied_index


async def claim_tools(cluster, count):
    await cluster.advance(minutes=1)
    tasks = await cluster.client.tasks.claim(["tools"], max_tasks=count)
    assert len(tasks) == count
    return tasks


@pytest.mark.slow
async def test_a_gather_starts_and_collects_its_children_in_batches(cluster):
    parent, count = await fan_out.submit(300), 300
    await cluster.advance(1)
    assert await log_length(cluster) < 30
    tasks = await claim_tools(cluster, count)
    before = await log_length(cluster)
    await cluster.client.tasks.complete_many([(one, one.payload) for one in tasks])
    assert await parent.result() == sum(range(count))
    assert await log_length(cluster) - before < 10
    assert len(await cluster.client.journal.read(parent.task_id)) == 5 * count


@agent.task()
async def in_turn(ctx: Context, count: int) -> list[int]:
    return [await ctx.call(double, number) for number in range(count)]


@pytest.mark.parametrize(("keep_alive", "entries"), [(False, 4), (True, 3)])
async def test_the_log_entries_of_a_child_in_turn(keep_alive, entries):
    """Its submit and claim, its result, and its collection are sequential. The step that records
    its ID is written while it runs, or in a long run with its collection."""
    lengths = []
    async with LocalCluster(keep_alive=keep_alive) as cluster:
        cluster.work(agent)
        for count in 1, 1, 11:
            parent = await in_turn.submit(count)
            assert await parent.result() == [*range(0, 2 * count, 2)]
            lengths.append(await log_length(cluster))
        assert len(await cluster.client.journal.read(parent.task_id)) == 5 * 11
    assert (lengths[2] - lengths[1]) - (lengths[1] - lengths[0]) <= entries * 10


@agent.task()
async def quick_and_then_slow(ctx: Context, timeout_s: int | None) -> int:
    await ctx.call(double, 1)
    async with asyncio.timeout(timeout_s):  # it keeps the task from suspending
        return await ctx.call(TOOL, 7)


@pytest.mark.parametrize("timeout_s", [None, 600])
async def test_a_slow_child_is_recorded_soon_although_a_quick_one_was_expected(timeout_s):
    async with LocalCluster(keep_alive=True) as cluster:
        client = cluster.client
        cluster.work(agent)
        parent = await quick_and_then_slow.submit(timeout_s)
        await cluster.advance(0.1)
        (task,) = await client.tasks.claim(["tools"])
        outcomes = [one.outcome for one in await client.journal.read(parent.task_id)]
        assert f'"{task.task_id}"'.encode() in outcomes
        await client.tasks.complete(task, task.payload)
        assert await parent.result() == 7


@agent.task()
async def both_ways(ctx: Context) -> list[int]:
    first = await ctx.call(double, 1)
    return [first, *await asyncio.gather(ctx.call(double, 2), ctx.call(double, 2))]


@pytest.mark.slow
async def test_each_child_is_created_once_wherever_a_worker_crashes():
    async def test(cluster):
        cluster.work(agent)
        assert await (await both_ways.submit()).result(timeout_ms=3_600_000) == [2, 4, 4]
        (queue,) = await cluster.client.queues.list()
        assert queue.submitted_total == 4

    assert await crash_everywhere(test) >= 10


@pytest.mark.slow
async def test_a_fork_continues_from_any_entry(cluster):
    source = await both_ways.submit()
    await source.result()
    for after in range(len(await cluster.client.journal.read(source.task_id)) + 1):
        fork = await cluster.client.tasks.fork(source.task_id, after=after)
        assert await cluster.client.tasks.result(fork.task_id, 600_000) == b"[2,4,4]"


@agent.task()
async def in_order(ctx: Context, count: int) -> list[int]:
    ended = []

    async def call(number):
        with contextlib.suppress(TaskFailedError):
            ended.append(await ctx.call(TOOL, number))

    await asyncio.gather(*map(call, range(count)))
    await ctx.step(str, ended)  # a replay with another order would park
    await ctx.sleep(60_000)
    return ended


async def test_a_batch_keeps_the_order_of_the_ends_around_a_failure(cluster):
    parent, client = await in_order.submit(5), cluster.client
    tasks = await claim_tools(cluster, 5)
    await client.queues.pause("default")
    for number in 3, 0, 2, 4, 1:
        if number == 2:
            await client.tasks.fail(tasks[number], "no", retryable=False)
        else:
            await client.tasks.complete(tasks[number], b"%d" % number)
    await client.queues.resume("default")
    assert await parent.result(timeout_ms=600_000) == [3, 0, 4, 1]


@agent.task()
async def races_and_then_awaits(ctx: Context) -> list[int]:
    handles = [await ctx.start(TOOL, number) for number in range(3)]
    racing = [asyncio.ensure_future(one.result()) for one in handles]
    done, pending = await asyncio.wait(racing, return_when=asyncio.FIRST_COMPLETED)
    for one in pending:
        one.cancel()
    await asyncio.wait(pending)
    results = [done.pop().result(), *[await one.result() for one in handles]]
    await ctx.sleep(60_000)
    return results


async def test_the_losers_of_a_race_in_one_batch_can_still_be_awaited(cluster):
    parent = await races_and_then_awaits.submit()
    tasks = await claim_tools(cluster, 3)
    await cluster.client.tasks.complete_many([(one, one.payload) for one in reversed(tasks)])
    assert await parent.result(timeout_ms=600_000) == [2, 0, 1, 2]


@agent.task()
async def gives_up_and_then_awaits(ctx: Context, iterations: int) -> int:
    child = await ctx.start(double, 4)
    await ctx.sleep(60_000)

    async def cancels():
        for _ in range(iterations):
            await asyncio.sleep(0)
        await ctx.step(abs, 0)
        waiting.cancel()

    waiting = asyncio.ensure_future(child.result())
    await asyncio.gather(waiting, cancels(), return_exceptions=True)
    result = await child.result()
    await ctx.sleep(60_000)
    return result


@pytest.mark.slow
async def test_a_wait_that_is_cancelled_at_any_moment_does_not_lose_its_signal(cluster):
    for iterations in range(0, 60, 2):
        parent = await gives_up_and_then_awaits.submit(iterations)
        assert await parent.result(timeout_ms=600_000) == 8


@agent.task()
async def text(length: int) -> str:
    return random.Random(length).randbytes(length // 2).hex()


@agent.task()
async def measures(ctx: Context, lengths: list[int]) -> list[int]:
    handles = [await ctx.start(text, one) for one in lengths]
    await ctx.sleep(60_000)
    return [*map(len, await asyncio.gather(*[one.result() for one in handles]))]


@pytest.mark.slow
async def test_results_that_do_not_fit_one_response_are_collected(cluster):
    lengths = [*range(900_000, 900_020, 2), 2_000_000, 2]
    assert await (await measures.submit(lengths)).result(timeout_ms=600_000) == lengths


async def test_children_that_are_never_awaited_need_fewer_entries(cluster, monkeypatch):
    monkeypatch.setattr(child_calls, "MAX_JOURNAL_ENTRIES", 60)
    agent = Agent(queue="q")

    @agent.task()
    async def tool(number: int) -> None: ...

    @agent.task()
    async def start_all(ctx: Context, awaits: bool) -> int:
        for number in range(100):
            try:
                child = await ctx.start(tool, number)
            except PermanentError:
                return number
            if awaits:
                await child.result()
        return 100

    cluster.work(agent)
    assert [await (await start_all.submit(one)).result() for one in (False, True)] == [20, 12]
