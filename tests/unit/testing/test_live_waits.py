"""Handlers that are kept alive through short waits."""

import asyncio
import random
import weakref

import pytest

from agentnode import Agent, Context, TaskContext, WaitTimeoutError
from agentnode.base import live_waits
from agentnode.replay.execution import collecting
from coord.client import Client, TaskState
from coord.testing import LocalCluster, explore
from tests.support.deployments import checked_cluster
from tests.support.planted_faults import reconnect_by_restart

pytestmark = pytest.mark.slow

ROUNDS = 5


class Log(list):
    """Handlers reach it through a weak reference, so it is no part of their data."""


def application(**options):
    """Return an agent, its task, and a log of the handlers' starts and the steps' turns."""
    agent, log = Agent(queue="q"), Log()
    outside = weakref.ref(log)

    async def work(seconds: float) -> None:
        outside().append("begin")
        await asyncio.sleep(seconds)
        outside().append("end")

    @agent.task()
    async def child() -> int:
        await asyncio.sleep(0.02)
        return 1

    @agent.task()
    async def busy(seconds: float) -> None:
        await work(seconds)

    @agent.task(**options)
    async def run(ctx: Context, shape: str, rounds: int = ROUNDS, step_s: float = 0) -> int:
        outside().append("start")
        total = 0
        for _ in range(rounds):
            if shape == "child":
                total += await ctx.call(child)
            elif shape == "signal":
                total += await ctx.wait("go", returns=int)
            elif shape == "timed signal":
                try:
                    total += await ctx.wait("go", returns=int, timeout_ms=600)
                except WaitTimeoutError:
                    total -= 1
            elif shape == "message":
                total += await ctx.receive("box", returns=int)
            elif shape == "branches":
                total += (await asyncio.gather(ctx.sleep(300), ctx.wait("go", returns=int)))[1]
            else:
                await ctx.sleep(60_000 if shape == "long sleep" else 500)
                total += 1
            await ctx.step(work, step_s)
        return total

    return agent, run, busy, log


async def feed(cluster, task_id, shape):
    if shape == "message":
        await cluster.client.mailboxes.send("box", b"1")
    elif shape in ("signal", "timed signal", "branches"):
        await cluster.client.tasks.signal(task_id, "go", b"1")


async def state_of(cluster, handle):
    await cluster.settle()
    return (await cluster.client.tasks.get(handle.task_id)).state


SHAPES = ["sleep", "child", "signal", "timed signal", "message", "branches"]


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("keep_alive", [False, True])
async def test_short_waits_need_no_replay_and_no_slot(shape, keep_alive):
    agent, run, _, log = application()
    async with checked_cluster(keep_alive=keep_alive) as cluster:
        cluster.work(agent, slots=1)
        began, handle = cluster.now, await run.submit(shape)
        for _ in range(ROUNDS):
            await cluster.advance(0.5)
            await feed(cluster, handle.task_id, shape)
        assert await handle.result() == ROUNDS
        assert (cluster.now - began).total_seconds() < ROUNDS * 0.5 + 0.2
        assert log.count("start") == 1 if keep_alive else log.count("start") > ROUNDS


@pytest.mark.parametrize(("shape", "alive_s"), [("long sleep", 0), ("signal", 1), ("message", 1)])
async def test_a_long_wait_suspends(shape, alive_s):
    agent, run, _, log = application()
    async with checked_cluster(keep_alive=True) as cluster:
        cluster.work(agent)
        handle = await run.submit(shape, 1)
        assert await state_of(cluster, handle) is (
            TaskState.CLAIMED if alive_s else TaskState.SUSPENDED
        )
        await cluster.advance(1.1)
        assert await state_of(cluster, handle) is TaskState.SUSPENDED
        await feed(cluster, handle.task_id, shape)
        assert (await handle.result(), log.count("start")) == (1, 2)


@pytest.mark.parametrize(
    ("options", "state"),
    [
        ({"concurrency_key": "k", "concurrency_limit": 2}, TaskState.SUSPENDED),
        ({"concurrency_key": "k", "concurrency_limit": 1}, TaskState.CLAIMED),  # it is exclusive
        ({"limits": {"api": 1}}, TaskState.SUSPENDED),
        ({"resources": {"gpu": 1}}, TaskState.SUSPENDED),
        ({"fairness_key": "tenant"}, TaskState.CLAIMED),
    ],
)
async def test_a_run_suspends_if_that_frees_something(options, state):
    agent, run, _, _ = application()
    async with checked_cluster(keep_alive=True) as cluster:
        await cluster.client.limits.set("api", slots=1)
        cluster.work(agent, resources={"gpu": 1})
        handle = await run.options(**options).submit("sleep")
        assert await state_of(cluster, handle) is state
        assert await handle.result() == ROUNDS


async def test_a_child_that_shares_its_parents_key_is_not_delayed():
    agent = Agent(queue="q")

    @agent.task(concurrency_key="k", concurrency_limit=1)
    async def run(ctx: Context, depth: int) -> int:
        return depth and await ctx.call(run, depth - 1) + 1

    async with checked_cluster(keep_alive=True) as cluster:
        cluster.work(agent)
        began = cluster.now
        assert await (await run.submit(2)).result() == 2
        assert (cluster.now - began).total_seconds() < 0.1


@pytest.mark.parametrize("how", ["stop", "drain", "pause task", "pause queue"])
async def test_drains_and_pauses_suspend_immediately_and_keep_the_deadline(how):
    agent, run, _, log = application()
    async with checked_cluster(keep_alive=True) as cluster:
        client, workers = cluster.client, cluster.work(agent)
        began, handle = cluster.now, await run.submit("sleep", 1)
        await cluster.advance(0.2)
        task = await client.tasks.get(handle.task_id)
        assert task.state is TaskState.CLAIMED
        if how == "stop":
            await workers.stop()
        elif how == "drain":
            await client.workers.drain(task.session_id)
        else:
            await (client.tasks.pause(task.task_id) if "task" in how else client.queues.pause("q"))
        assert await state_of(cluster, handle) is TaskState.SUSPENDED
        await client.tasks.resume(task.task_id)
        await client.queues.resume("q")
        cluster.work(agent, name="other")
        assert (await handle.result(), log.count("start")) == (1, 2)
        assert 0.5 <= (cluster.now - began).total_seconds() < 0.6


@pytest.mark.parametrize("option", ["attempt_timeout_ms", "progress_timeout_ms"])
async def test_waiting_uses_up_no_timeout(option):
    agent, run, _, log = application(max_attempts=1, **{option: 300})
    async with checked_cluster(keep_alive=True) as cluster:
        cluster.work(agent)
        assert await (await run.submit("sleep", ROUNDS, 0.2)).result() == ROUNDS
        assert log.count("start") == 1
        slow = await run.submit("sleep", 1, 5)
        await cluster.advance(0.9)
        assert await state_of(cluster, slow) is TaskState.DEAD


@pytest.mark.parametrize("shape", SHAPES)
async def test_a_worker_that_is_lost_during_a_wait_costs_no_attempt(shape):
    agent, run, _, _ = application(max_attempts=1, max_lost_leases=1)
    async with checked_cluster(keep_alive=True) as cluster:
        workers = cluster.work(agent)
        handle = await run.submit(shape, 1)
        await cluster.advance(0.01 if shape == "child" else 0.1)
        assert await state_of(cluster, handle) is TaskState.CLAIMED
        workers.kill()
        await feed(cluster, handle.task_id, shape)  # in time, although it is read much later
        cluster.work(agent, name="other")
        assert await handle.result() == 1
        task = await cluster.client.tasks.get(handle.task_id)
        assert (task.attempt, task.lost_leases) == (1, 0)


async def test_a_worker_that_is_lost_after_a_wait_is_counted():
    agent, run, _, _ = application(max_lost_leases=1)
    async with checked_cluster(keep_alive=True) as cluster:
        workers = cluster.work(agent)
        handle = await run.submit("sleep", 1, 5)
        await cluster.advance(1)
        workers.kill()
        await cluster.advance(60)
        assert await state_of(cluster, handle) is TaskState.DEAD


async def test_a_sync_handler_is_kept_alive_until_its_workflow_is_paused():
    agent, starts = Agent(queue="q"), Log()
    outside = weakref.ref(starts)

    @agent.task()
    def run(ctx: TaskContext) -> int:
        outside().append("start")
        ctx.sleep(100)
        return ctx.wait("go", returns=int)

    @agent.workflow()
    def flow():
        return run.node()

    async with checked_cluster(keep_alive=True) as cluster:
        client = cluster.client
        cluster.work(agent, slots=1)
        handle = await flow.start()
        await cluster.advance(0.5)
        (task,) = await client.tasks.list("q")
        assert (task.state, len(starts)) == (TaskState.CLAIMED, 1)
        await client.workflows.pause(handle.workflow_id)
        await client.tasks.signal(task.task_id, "go", b"7")
        assert await state_of(cluster, task) is TaskState.SUSPENDED
        await client.workflows.resume(handle.workflow_id)
        assert (await handle.result(), len(starts)) == (7, 2)


async def test_a_waiting_run_can_be_cancelled():
    agent, run, _, log = application()
    async with checked_cluster(keep_alive=True) as cluster:
        cluster.work(agent, slots=1)
        handle = await run.submit("message", 1)
        await cluster.advance(0.1)
        await cluster.client.tasks.cancel(handle.task_id)
        await feed(cluster, handle.task_id, "message")
        assert await (await run.submit("message", 1)).result() == 1
        assert log.count("begin") == 1


@pytest.mark.parametrize("step_s", [0.01, 2])
async def test_a_worker_runs_no_more_than_its_slots(step_s):
    agent, run, busy, log = application()
    async with checked_cluster(keep_alive=True) as cluster:
        cluster.work(agent, slots=1)
        handles = [await run.submit("sleep", 2, step_s) for _ in range(4)]
        await cluster.advance(0.505)
        handles += [await busy.submit(step_s) for _ in range(2)]
        assert [await one.result() for one in handles] == [2, 2, 2, 2, None, None]
        assert [one for one in log if one != "start"] == ["begin", "end"] * 10


@pytest.mark.parametrize(("name", "most"), [("MAX_RUNS", 2), ("MAX_BYTES", 300_000)])
async def test_the_memory_for_waiting_runs_is_bounded(monkeypatch, name, most):
    monkeypatch.setattr(live_waits, name, most)
    agent = Agent(queue="q")

    async def fetch() -> bytes:
        return random.randbytes(100_000)

    @agent.task()
    async def run(ctx: Context) -> None:
        await ctx.step(fetch)
        await ctx.sleep(500)

    async with checked_cluster(keep_alive=True) as cluster:
        cluster.work(agent)
        handles = [await run.submit() for _ in range(4)]
        await cluster.advance(0.1)
        states = [await state_of(cluster, one) for one in handles]
        assert sorted(states) == [TaskState.CLAIMED] * 2 + [TaskState.SUSPENDED] * 2


@pytest.mark.parametrize("option", ["attempt_timeout_ms", "progress_timeout_ms"])
async def test_waiting_for_quick_children_uses_up_no_timeout(option):
    agent = Agent(queue="q")

    @agent.task()
    async def child(number: int) -> None:
        await asyncio.sleep(0.015 if number else 0)

    @agent.task(max_attempts=1, **{option: 50})
    async def run(ctx: Context) -> None:
        for number in range(6):
            await ctx.call(child, number)

    async with checked_cluster(keep_alive=True) as cluster:
        cluster.work(agent)
        await (await run.submit()).result()


def mixed():
    agent = Agent(queue="q")

    @agent.task()
    async def child(number: int) -> int:
        await asyncio.sleep(0.05 if number else 0)
        return number

    @agent.task()
    async def run(ctx: Context) -> list[int]:
        await ctx.sleep(10)
        assert [await ctx.call(child, 0), await ctx.call(child, 0)] == [0, 0]  # quick ones
        found = [await ctx.step(abs, await ctx.call(child, 1))]
        found.append(await ctx.wait("go", returns=int))
        found.append(await ctx.receive("box", returns=int))
        return [*found, *await asyncio.gather(ctx.call(child, 4), ctx.call(child, 5))]

    async def scenario(cluster: LocalCluster) -> None:
        cluster.work(agent, slots=2)
        handle = await run.submit()
        await cluster.advance(0.5)
        await cluster.client.tasks.signal(handle.task_id, "go", b"2")
        await cluster.advance(0.5)
        await cluster.client.mailboxes.send("box", b"3")
        assert await handle.result() == [1, 2, 3, 4, 5]

    return scenario


async def test_a_live_run_survives_a_crash_at_every_point():
    scenario = mixed()
    async with checked_cluster(keep_alive=True) as cluster:
        await scenario(cluster)
    for point in range(len(cluster.points)):
        async with checked_cluster(keep_alive=True, crash_at=point) as crashing:
            await scenario(crashing)


@pytest.mark.slow
async def test_explore_finds_nothing_in_a_run_with_every_kind_of_wait():
    await explore(mixed(), seconds=30)


async def test_explore_repeats_a_run_with_live_handlers():
    with pytest.raises(AssertionError) as found:
        await explore(reconnect_by_restart, seed="0 keep_alive")
    assert "workers keep handlers alive" in found.value.__notes__[0]


async def test_a_run_is_kept_alive_once_its_journal_is_long():
    agent, run, _, log = application()
    async with checked_cluster(keep_alive=True) as cluster:
        workers = cluster.work(agent)
        await cluster.settle()
        workers._fleet.processes[0]._worker._live_waits.min_entries = live_waits.MIN_ENTRIES
        assert await (await run.submit("sleep", 40)).result() == 40
        assert log.count("start") == 10  # the first, and one after each of nine sleeps


async def test_a_late_report_of_progress_starts_no_timeout_during_a_wait():
    agent = Agent(queue="q")

    @agent.task(max_attempts=1, progress_timeout_ms=300)
    async def run(ctx: Context) -> int:
        for number in range(3):
            ctx.report_progress(number / 3)
            await ctx.sleep(900)
        return 1

    async with checked_cluster(keep_alive=True) as cluster:
        cluster.work(agent)
        assert await (await run.submit()).result() == 1


async def test_a_worker_with_a_waiting_run_still_reserves_for_a_costly_task():
    agent, other = Agent(queue="a"), Agent(queue="b")

    @agent.task()
    async def poll(ctx: Context) -> None:
        for _ in range(200):
            await ctx.sleep(500)

    @agent.task(limits={"l": 4}, priority=100)
    async def costly() -> None: ...

    @other.task(limits={"l": 1})
    async def cheap(seconds: float) -> None:
        await asyncio.sleep(seconds)

    async with checked_cluster(keep_alive=True) as cluster:
        await cluster.client.limits.set("l", slots=4)
        cluster.work(agent, slots=1)
        cluster.work(other, slots=8, name="other")
        await poll.submit()
        for number in range(60):
            await cheap.submit(1 + number % 7 * 0.13)
        await cluster.advance(1)
        await (await costly.submit()).result(timeout_ms=3_000)


def chat():
    """Return a scenario whose waits end without a request. It returns the run's journal."""
    agent = Agent(queue="q")

    @agent.task()
    async def run(ctx: Context) -> list[str]:
        await ctx.sleep(10)
        await ctx.step(len, "a")
        found = [await ctx.wait("go")]
        await ctx.step(len, "b")
        found += [await ctx.wait("go"), await ctx.wait("go")]
        found += await asyncio.gather(ctx.wait("go"), ctx.wait("other"))
        await ctx.sleep(10)
        return found

    async def scenario(cluster: LocalCluster) -> list[tuple[object, ...]]:
        cluster.work(agent)
        handle, texts = await run.submit(), ["1", "2" * 2_000, "3", "4", "5"]
        for name, text in zip(["go"] * 4 + ["other"], texts, strict=True):
            await cluster.advance(0.2)
            await handle.signal(name, text)
        assert await handle.result() == texts
        entries = await cluster.client.journal.read(handle.task_id)
        return [(one.key, one.state, one.outcome) for one in entries if one.fencing_token]

    return scenario


async def test_the_end_of_a_wait_shares_a_write_with_the_next_step():
    async with checked_cluster() as cluster:
        suspended = await chat()(cluster)
    async with checked_cluster(keep_alive=True) as cluster:
        assert await chat()(cluster) == suspended
    shared = [one for one in cluster.points if one.startswith("before") and " and " in one]
    assert ["'len:" in one for one in shared].count(True) == 2
    for point in range(len(cluster.points)):
        async with checked_cluster(keep_alive=True, crash_at=point) as crashing:
            await chat()(crashing)


def delegation(ledger: Log, size: int = 1, **options):
    """Each step enters how many collections the journal has when it begins."""
    agent, outside = Agent(queue="q"), weakref.ref(ledger)

    @agent.task()
    async def child(takes_s: float) -> str:
        await asyncio.sleep(takes_s)
        return "x" * size

    async def look(client: Client, task_id: str) -> None:
        entries = await client.journal.read(task_id)
        outside().append(sum(" outcome " in one.key for one in entries))

    @agent.task(**options)
    async def run(ctx: Context) -> int:
        for takes_s in 0, 0, 0.05:
            await ctx.call(child, takes_s)
            await ctx.step(look, ctx.client, ctx.task_id)
        await ctx.call(child, 0)
        await ctx.once(look, ctx.client, ctx.task_id, key="look")
        return len(await ctx.call(child, 0) + await ctx.call(child, 0.05))

    async def scenario(cluster: LocalCluster) -> None:
        cluster.work(agent)
        handle = await run.submit()
        assert await handle.result() == 2 * size
        assert (await cluster.client.queues.get("q")).submitted_total == 7
        entries = await cluster.client.journal.read(handle.task_id)
        assert sum(" outcome " in one.key for one in entries) == 6

    return scenario


@pytest.mark.parametrize(
    ("size", "options", "collected"),
    [
        (1, {}, [0, 1, 2, 4]),
        (10_000, {}, [0, 2, 3, 4]),  # the journal could be nearly full
        (1, {"max_lost_leases": 1}, [0, 1, 3, 4]),  # a loss during a live wait is not counted
    ],
)
async def test_a_step_may_begin_before_a_child_is_collected(size, options, collected, monkeypatch):
    monkeypatch.setattr(collecting, "_EARLY_BYTES", 15_000)
    ledger = Log()
    async with checked_cluster(keep_alive=True) as cluster:
        await delegation(ledger, size, **options)(cluster)
    assert ledger == collected


@pytest.mark.parametrize("shape", ["sleep", "child", "signal"])
async def test_no_entry_follows_one_that_was_given_up_in_an_outage(shape):
    """The worker gives up its lease, but cluster time stands still, so its token stays valid."""
    for outage_s in range(12, 40, 3):
        agent, run, _, log = application()
        async with checked_cluster(keep_alive=True) as cluster:
            cluster.work(agent)
            handle = await run.submit(shape, 1, 0.05)
            await cluster.advance(0.01)
            await feed(cluster, handle.task_id, shape)
            while "begin" not in log:  # noqa: ASYNC110 - virtual time
                await asyncio.sleep(0.0005)
            await cluster.lose_leader(outage_s)
            await cluster.advance(60)
            assert await handle.result(timeout_ms=600_000) == 1


async def test_a_late_hint_does_not_deliver_a_signal_again(monkeypatch):
    pushed, keeping = [None], live_waits.LiveWaits.keeping

    def with_late_hint(self, held, wait):
        if pushed[-1] is not None:
            wait.notify(False, pushed.pop().signal)
        else:
            pushed.append(wait)
        return keeping(self, held, wait)

    monkeypatch.setattr(live_waits.LiveWaits, "keeping", with_late_hint)
    async with checked_cluster(keep_alive=True) as cluster:
        await chat()(cluster)


@pytest.mark.parametrize(("allowed", "after_s"), [(1, 0), (2, 0.1)])
async def test_a_worker_that_is_lost_soon_after_a_signal_is_counted(allowed, after_s):
    agent, run, _, log = application(max_lost_leases=allowed)
    async with checked_cluster(keep_alive=True) as cluster:
        workers = cluster.work(agent)
        handle = await run.submit("signal", 1, 5)
        await cluster.advance(0.1)
        await feed(cluster, handle.task_id, "signal")
        while "begin" not in log:  # noqa: ASYNC110 - virtual time
            await asyncio.sleep(0.0005)
        await asyncio.sleep(after_s)
        workers.kill()
        await cluster.advance(60)
        assert (await cluster.client.tasks.get(handle.task_id)).lost_leases == 1
