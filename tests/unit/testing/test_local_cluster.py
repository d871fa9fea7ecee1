"""The cluster in memory: its clock, its workers and their crashes."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import AsyncIterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from agentnode import (
    Agent,
    Context,
    Registry,
    Retry,
    TaskContext,
    days,
    gather,
    minutes,
)
from coord.client import Client, TaskFailedError, TaskState, UnauthenticatedError
from coord.common import clock
from coord.core.batch import Batch
from coord.core.machine import Machine
from coord.testing import LocalCluster, StuckTestError, crash_everywhere
from tests.support.observers import Ledger


async def test_a_long_wait_takes_its_time_on_the_clock_only(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task()
    async def wait(ctx: Context) -> str:
        await ctx.sleep(days(3))
        return "done"

    cluster.work(agent)
    start = cluster.now
    handle = await wait.submit()
    await cluster.advance(days=3, seconds=-1)
    assert await handle.status() is TaskState.SUSPENDED
    await cluster.advance(1)
    assert await handle.status() is TaskState.COMPLETED
    assert cluster.now - start == timedelta(days=3)


async def test_what_is_due_happens_in_its_order(cluster: LocalCluster) -> None:
    agent, order = Agent(), []

    @agent.task()
    async def note(minute: int) -> None:
        order.append((minute, cluster.now))

    cluster.work(agent)
    start = cluster.now
    for minute in (3, 1, 2):
        await note.options(delay_ms=minutes(minute)).submit(minute)
    await cluster.advance(minutes=3)
    assert order == [(minute, start + timedelta(minutes=minute)) for minute in (1, 2, 3)]


async def test_a_lease_ends_when_its_worker_is_killed(cluster: LocalCluster) -> None:
    agent, begun = Agent(), []

    @agent.task()
    async def long(ctx: Context) -> int:
        begun.append(cluster.now)
        await asyncio.sleep(60)
        return await ctx.step(lambda: ctx.attempt, key="attempt")

    workers = cluster.work(agent)
    handle = await long.submit()
    await cluster.advance(30)  # heartbeats keep the lease
    workers.kill()
    assert await handle.result() == 2
    gap_s = (begun[1] - begun[0]).total_seconds()
    assert 30 + 5 < gap_s < 30 + 20


async def test_a_crash_unwinds_async_generators(cluster: LocalCluster) -> None:
    agent, left = Agent(), []

    async def events(depth: int) -> AsyncIterator[None]:
        try:
            yield await (anext(events(depth - 1)) if depth else cluster.crash())
        finally:
            left.append(depth)
            await asyncio.sleep(1)
            left.append("after an await")

    @agent.task()
    async def stream(ctx: Context) -> list[int | str]:
        try:
            return left.copy() if cluster.crashes else [await anext(events(1))]
        finally:
            left.append("handler")

    cluster.work(agent)
    assert await (await stream.submit()).result() == [0, 1, "handler"]


async def test_a_killed_handler_gets_no_further_turn(cluster: LocalCluster) -> None:
    agent, said = Agent(), []

    async def child() -> None:
        await asyncio.sleep(1)
        said.append("child")

    @agent.task()
    async def stubborn(ctx: Context) -> None:
        if cluster.crashes:
            return
        helper = asyncio.create_task(child())
        try:
            await cluster.crash()
        except BaseException as error:
            said.append(type(error).__name__)
            raise
        finally:
            said.append("finally")
            try:
                await helper
                said.append("after an await")
            finally:
                await helper

    cluster.work(agent)
    await (await stubborn.submit()).result()
    assert said == ["GeneratorExit", "finally"]
    assert cluster.crashes == ["where the handler requested it"]


async def test_only_handlers_crash_their_workers(cluster: LocalCluster) -> None:
    with pytest.raises(RuntimeError, match="only a handler"):
        await cluster.crash()


async def test_the_locks_of_a_crashed_worker_are_released(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task()
    async def hold(ctx: Context) -> int:
        async with cluster.client.locks.lock("one", wait_ms=minutes(1)) as grant:
            if not cluster.crashes:
                await cluster.crash()
            return grant.fencing_token

    cluster.work(agent)
    assert await (await hold.submit()).result() > 0
    assert await cluster.client.locks.get("one") is None


async def test_a_client_of_the_test_survives_the_handlers_that_use_it() -> None:
    async def test(cluster: LocalCluster) -> None:
        agent, client, starts = Agent(), cluster.client, []

        @agent.task()
        async def write(ctx: Context) -> None:
            starts.append(ctx.task_id)
            await client.kv.put("key", b"%d" % len(starts))

        cluster.work(agent)
        await (await write.submit()).result()
        entry = await client.kv.get("key")
        assert entry is not None
        again = "before the cluster recorded the result of write" in cluster.crashes
        assert entry.value == (b"2" if again else b"1")

    assert await crash_everywhere(test) == 2


@pytest.mark.slow
async def test_a_plain_function_crashes_where_it_talks_to_the_cluster() -> None:
    async def test(cluster: LocalCluster) -> None:
        agent, calls = Agent(), Ledger()

        def act(number: int) -> int:
            calls.append(number)
            return number

        @agent.task()
        def plain(ctx: TaskContext) -> int:
            first = ctx.step(act, 1)
            ctx.sleep(days(1))
            return first + ctx.step(act, 2)

        cluster.work(agent)
        assert await (await plain.submit()).result() == 3
        assert calls in ([1, 2], [1, 1, 2], [1, 2, 2])
        assert len(calls) == 2 or "before the cluster recorded the outcome of step" in str(
            cluster.crashes
        )

    assert await crash_everywhere(test) == 10


async def test_time_stands_still_while_threads_compute(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task()
    def compute() -> str:
        time.sleep(0.05)
        return threading.current_thread().name

    cluster.work(agent)
    start = cluster.now
    handle = await compute.submit()
    assert await handle.result() == f"task-{handle.task_id}"
    await asyncio.to_thread(time.sleep, 0.05)
    assert cluster.now == start


async def test_a_broken_handler_is_caught_with_the_point_of_the_crash() -> None:
    async def test(cluster: LocalCluster) -> None:
        agent, sent = Agent(), []

        @agent.task()
        async def send(ctx: Context) -> None:
            sent.append("mail")  # outside of ctx.once
            await ctx.sleep(minutes(5))

        cluster.work(agent)
        await (await send.submit()).result()
        assert sent == ["mail"]

    with pytest.raises(AssertionError) as caught:
        await crash_everywhere(test, seed=5)
    # Even without a crash: the handler begins again after the wait.
    assert not hasattr(caught.value, "__notes__")


async def test_a_result_that_is_not_idempotent_is_caught() -> None:
    async def test(cluster: LocalCluster) -> None:
        agent, total = Agent(), [0]

        @agent.task()
        async def add(amount: int) -> None:
            total[0] += amount

        cluster.work(agent)
        await (await add.submit(5)).result()
        assert total == [5]

    with pytest.raises(AssertionError) as caught:
        await crash_everywhere(test, seed=5)
    assert caught.value.__notes__ == [
        "A worker crashed before the cluster recorded the result of add: "
        "LocalCluster(seed=5, crash_at=0)"
    ]


async def test_a_test_without_workers_has_no_points() -> None:
    async def test(cluster: LocalCluster) -> None:
        await cluster.client.kv.put("key", b"value")

    with pytest.raises(ValueError, match="no worker did anything"):
        await crash_everywhere(test)


async def letters() -> AsyncIterator[str]:
    try:
        for letter in "ab":
            await asyncio.sleep(1)
            yield letter
    finally:
        await asyncio.sleep(0)


async def history(seed: int) -> tuple[Any, ...]:
    """Return what has happened in a busy cluster with random crashes, after a check of its end."""
    async with LocalCluster(seed=seed, crash_permille=150) as cluster:
        agent, events = Agent(), []

        @agent.task(retry=Retry(50), limits={"api": 1})
        async def square(ctx: Context, number: int) -> int:
            events.append((number, cluster.now))
            async with asyncio.TaskGroup() as group:
                group.create_task(asyncio.sleep(number))
                group.create_task(ctx.step(abs, -number))
            return await ctx.once(pow, number, 2, key="square", repeatable=True)

        @agent.task(retry=Retry(50))
        async def sum_up(ctx: Context, count: int) -> int:
            async for letter in letters():
                ctx.emit(letter)
            handles = [
                await square.options(idempotency_key=f"{ctx.task_id}/{number}").submit(number)
                for number in range(count)
            ]
            async with ctx.limit("other"):
                return sum(await gather(*handles))

        client = cluster.client
        await client.limits.set("api", slots=2)
        await client.limits.set("other", slots=1)
        cluster.work(agent, workers=3, slots=4)
        assert await gather(*await sum_up.map([2, 3, 4])) == [1, 5, 14]
        await cluster.advance(minutes=1)
        assert len(await client.tasks.list()) == 3 + 9
        assert [limit.in_use for limit in await client.limits.list()] == [0, 0]
        return events, cluster.points, cluster.crashes, cluster.now


@pytest.mark.slow
async def test_the_same_seed_gives_the_same_history() -> None:
    first, again, other = await history(1), await history(1), await history(2)
    assert first == again
    assert first[2]
    assert first != other


async def test_a_registry_has_workers_that_leave_in_order(cluster: LocalCluster) -> None:
    registry = Registry()

    @registry.task("shout")
    async def shout(text: str) -> str:
        await asyncio.sleep(5)
        return text.upper()

    async with cluster.work(registry, queues=["loud"], workers=2, labels={"zone": "a"}):
        task = await cluster.client.tasks.submit("loud", b'"hey"', type="shout")
        await cluster.advance(1)
        workers = await cluster.client.workers.list()
        assert sorted(one.name for one in workers) == ["worker-1", "worker-2"]
    assert await cluster.client.tasks.result(task.task_id) == b'"HEY"'
    assert await cluster.client.workers.list() == []


async def test_the_cluster_works_again_after_a_time_without_a_leader(
    cluster: LocalCluster,
) -> None:
    agent = Agent()

    @agent.task()
    async def wait(ctx: Context) -> int:
        await asyncio.sleep(10)
        return await ctx.step(lambda: ctx.attempt, key="attempt")

    cluster.work(agent)
    handle = await wait.submit()
    await cluster.advance(5)
    await cluster.lose_leader(3)
    assert await handle.result() == 1


async def test_failures_of_handlers_come_out(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task(retry=Retry(2))
    async def fail() -> None:
        raise LookupError("nobody")

    cluster.work(agent)
    with pytest.raises(TaskFailedError, match="LookupError: nobody"):
        await (await fail.submit()).result()


async def test_time_does_not_go_back(cluster: LocalCluster) -> None:
    with pytest.raises(ValueError, match="only move forward"):
        await cluster.advance(-1)


async def test_milliseconds_are_not_taken_for_seconds(cluster: LocalCluster) -> None:
    with pytest.raises(ValueError, match=r"write advance\(days=3\)"):
        await cluster.advance(days(3))


async def test_there_is_one_cluster_at_a_time(cluster: LocalCluster) -> None:
    with pytest.raises(RuntimeError, match="close it before starting a new one"):
        async with LocalCluster():
            pass
    await cluster.client.kv.put("key", b"value")


async def test_everything_is_as_before_afterwards() -> None:
    loop = asyncio.get_running_loop()
    before = clock.now_s, loop.get_task_factory(), loop.time
    rings = asyncio.Event()
    loop.call_later(600, rings.set)
    began = loop.time()
    async with LocalCluster() as cluster:
        await cluster.advance(300)
        assert not rings.is_set()
        await cluster.advance(300)
        assert rings.is_set()
        rings.clear()
        loop.call_later(0.05, rings.set)
    assert (clock.now_s, loop.get_task_factory(), loop.time) == before
    async with asyncio.timeout(5):
        await rings.wait()
    assert loop.time() - began < 5


@pytest.mark.slow
def test_a_test_that_waits_for_ever_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("coord.testing.virtual_time._ENDLESS_MS", 30 * 86_400_000)

    async def wait() -> None:
        async with LocalCluster() as cluster:
            task = await cluster.client.tasks.submit("nobody-works-on-this", b"")
            await cluster.client.tasks.result(task.task_id, timeout_ms=days(5_000))

    line = wait.__code__.co_firstlineno + 3
    with pytest.raises(StuckTestError, match=rf"never sent.* \(\S+{Path(__file__).name}:{line}\)$"):
        asyncio.run(wait())


def test_a_bug_of_the_state_machine_fails_a_test_that_waits(monkeypatch: Any) -> None:
    def apply(machine: Machine, batch: Batch) -> None:
        raise ZeroDivisionError("a bug")

    async def wait() -> None:
        async with LocalCluster() as cluster:
            task = await cluster.client.tasks.submit("nobody-works-on-this", b"")
            monkeypatch.setattr(Machine, "apply", apply)
            await cluster.client.tasks.result(task.task_id, timeout_ms=days(5_000))

    with pytest.raises(ZeroDivisionError, match="a bug"):
        asyncio.run(wait())


def test_another_event_loop_is_refused() -> None:
    uvloop = pytest.importorskip("uvloop")

    async def start() -> None:
        async with LocalCluster():
            pass

    loop = uvloop.new_event_loop()
    try:
        with pytest.raises(RuntimeError, match="without uvloop"):
            loop.run_until_complete(start())
    finally:
        loop.close()


async def test_clients_of_ones_own_reach_the_cluster(cluster: LocalCluster) -> None:
    async with Client(cluster.client.endpoints) as client:
        await client.kv.put("key", b"value")
        await cluster.advance(minutes=1)
        assert client.session_id
    assert await cluster.client.kv.get("key") is not None


async def test_the_token_of_a_task_ends_with_its_lease() -> None:
    agent = Agent()

    @agent.task()
    async def make_token(ctx: Context) -> str:
        token = await ctx.credential(["reader"])
        async with Client(cluster.client.endpoints, token=token, use_session=False) as client:
            assert (await client.auth.whoami()).user == "worker"
        return token

    async with LocalCluster(roles=["worker"]) as cluster:
        cluster.work(agent)
        token = await (await make_token.submit()).result()
        async with Client(cluster.client.endpoints, token=token, use_session=False) as client:
            with pytest.raises(UnauthenticatedError):
                await client.auth.whoami()


async def test_without_rules_there_are_no_tokens(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task()
    def make_token(ctx: TaskContext) -> str:
        return ctx.credential()

    cluster.work(agent)
    assert await (await make_token.submit()).result() == ""


async def test_a_lease_starts_when_an_idle_worker_gets_its_task(cluster: LocalCluster) -> None:
    async with cluster.client.tasks.work(["jobs"], lease_ttl_ms=30_000) as work:
        await work.connected()
        await asyncio.sleep(3_600)
        await cluster.client.tasks.submit("jobs", b"")
        task = await anext(work)
        assert clock.now_s() - task.claimed_at_s < 1
