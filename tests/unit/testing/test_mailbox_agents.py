"""Agents that messages start, and `ctx.restart`."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator

import pytest

from agentnode import Agent, Context, PermanentError, Retry, TaskContext
from coord.client import NewMessage, OutputChunk, TaskState
from coord.testing import LocalCluster, crash_everywhere
from tests.support.blobs import checked_state
from tests.support.observers import fail_until


@pytest.fixture
async def cluster() -> AsyncIterator[LocalCluster]:
    async with LocalCluster(seed=1) as running:
        yield running
        running.check_replays()
        checked_state(running)


async def instance(cluster: LocalCluster, mailbox: str) -> str:
    await cluster.advance(0.1)
    return (await cluster.client.mailboxes.list(mailbox))[0].task_id


async def test_each_key_has_one_instance_also_for_earlier_messages(cluster: LocalCluster) -> None:
    agent, mailboxes = Agent(), cluster.client.mailboxes

    @agent.mailbox("sum")
    def add(ctx: TaskContext, total: int = 0, *, count: int = 0) -> None:
        message = ctx.receive_message(returns=int)
        ctx.reply(message, [ctx.mailbox, total + message.value, count + 1])
        ctx.restart(total + message.value, count=count + 1)

    for name in ("sum", "sum/a", "sum/a", "summary"):
        await mailboxes.send(name, 1)
    await cluster.client.topics.publish("mailbox/sum/b", 5)
    cluster.work(agent, workers=2)
    replies = await asyncio.gather(*[mailboxes.request(f"sum{k}", 10) for k in ("", "/a", "/b")])
    assert [one.json() for one in replies] == [["sum", 11, 2], ["sum/a", 12, 3], ["sum/b", 15, 2]]
    assert len(await cluster.client.tasks.list()) == 3
    assert [(one.name, one.type) for one in await mailboxes.agents()] == [("sum", "add")]


@pytest.mark.parametrize("end", ["return", "fail", "cancel"])
async def test_a_message_that_arrives_as_the_agent_ends_starts_another(
    cluster: LocalCluster, end: str
) -> None:
    agent, seen = Agent(), []

    @agent.mailbox("m")
    async def once(ctx: Context) -> None:
        seen.append((ctx.task_id, await ctx.receive()))
        if len(seen) == 1:
            await ctx.client.mailboxes.send("m", 2, message_id="second")
            if end == "cancel":
                await ctx.client.tasks.cancel(ctx.task_id)
            if end == "fail":
                raise PermanentError

    cluster.work(agent)
    await cluster.client.mailboxes.send("m", 1)
    await cluster.advance(0.5)
    assert [value for _, value in seen] == [1, 2]
    assert seen[0][0] != seen[1][0]
    assert not checked_state(cluster).parts["mailboxes"].mailboxes


async def test_a_broken_agent_is_started_with_backoff(cluster: LocalCluster) -> None:
    agent, starts = Agent(), []

    @agent.mailbox("m")
    async def broken(ctx: Context) -> None:
        starts.append(cluster.now.second)
        if len(starts) < 5:
            raise PermanentError
        await ctx.receive()

    cluster.work(agent)
    await cluster.client.mailboxes.send("m", 1)
    await cluster.advance(50)
    assert starts == [0, 1, 3, 7, 15]


async def test_a_retried_instance_waits_for_the_current_one(cluster: LocalCluster) -> None:
    agent, seen, tasks = Agent(), {}, cluster.client.tasks

    @agent.mailbox("m")
    async def listen(ctx: Context) -> None:
        seen[ctx.task_id] = [await ctx.receive(), await ctx.receive()]

    cluster.work(agent)
    await cluster.client.mailboxes.send("m", 1)
    await tasks.cancel(first := await instance(cluster, "m"))
    await cluster.client.mailboxes.send("m", 2)
    second = await instance(cluster, "m")
    await tasks.retry(first)
    await cluster.advance(1)
    assert (await tasks.get(first)).state is TaskState.READY
    for value in (3, 4):
        await cluster.client.mailboxes.send("m", value)
    await cluster.advance(1)
    assert seen == {second: [2, 3], first: [1, 4]}


async def test_an_agent_starts_once_its_queue_has_room(cluster: LocalCluster) -> None:
    agent, client = Agent(), cluster.client

    @agent.mailbox("m")
    async def listen(ctx: Context) -> None:
        await ctx.receive()

    blocker = await client.tasks.submit("default", b"", delay_ms=3_600_000)
    await client.queues.configure("default", quota_tasks=1)
    cluster.work(agent)
    await client.mailboxes.send("m", 1)
    assert await instance(cluster, "m") == ""
    checked_state(cluster)
    await client.queues.configure("default", quota_tasks=10)
    await cluster.advance(11)
    assert (await client.mailboxes.list())[0].unread == 0
    await client.tasks.cancel(blocker.task_id)


@pytest.mark.slow
async def test_a_restart_is_atomic_wherever_a_worker_crashes() -> None:
    agent = Agent()

    @agent.mailbox("m")
    async def add(ctx: Context, seen: tuple[int, ...] = ()) -> None:
        message = await ctx.receive_message(returns=int)
        await ctx.reply(message, (*seen, message.value))
        ctx.restart((*seen, message.value))

    async def test(cluster: LocalCluster) -> None:
        cluster.work(agent, lease_ttl_ms=1_000)
        await cluster.client.mailboxes.send("m", 1)
        assert (await cluster.client.mailboxes.request("m", 2)).json() == [1, 2]
        await cluster.advance(3)
        checked_state(cluster)

    assert await crash_everywhere(test) >= 10


async def test_a_restart_keeps_signals_and_resets_attempts(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task()
    async def double(number: int) -> int:
        return 2 * number

    @agent.task(retry=Retry(2))
    async def rounds(ctx: Context, number: int) -> str:
        await ctx.step(fail_until, 2)
        if number < 8:
            ctx.restart(await ctx.call(double, number))
        return f"{number} {await ctx.wait('go')}"

    @agent.workflow()
    def flow() -> object:
        return rounds.node(double.node(1))

    cluster.work(agent)
    handle = await rounds.submit(1)
    await handle.signal("go", "early")
    assert await handle.result() == "8 early"
    run = await flow.start()
    await cluster.advance(10)
    (waiting,) = await cluster.client.tasks.list(states=[TaskState.SUSPENDED])
    await cluster.client.tasks.signal(waiting.task_id, "go", "node")
    assert await run.result() == "8 node"


async def test_a_restart_clears_the_last_error(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task()
    async def recover(ctx: Context, is_well: bool = False) -> None:
        if is_well:
            await ctx.wait("never")
        await ctx.step(fail_until, 2)
        ctx.restart(True)

    cluster.work(agent)
    handle = await recover.submit()
    await cluster.advance(10)
    task = await handle.info()
    assert (task.state, task.last_error) == (TaskState.SUSPENDED, "")


async def test_a_signal_id_counts_once_across_restarts(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task()
    async def collect(ctx: Context, seen: tuple[str, ...] = ()) -> tuple[str, ...]:
        seen = (*seen, await ctx.wait("item"))
        return seen if len(seen) == 3 else ctx.restart(seen)

    cluster.work(agent)
    handle = await collect.submit()
    for item in "aabac":
        await handle.signal("item", item, signal_id=item)
        await cluster.advance(1)
    assert await handle.result() == ("a", "b", "c")


async def test_a_restart_keeps_the_signal_that_a_cancelled_wait_took(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task()
    async def hasty(ctx: Context, patience: int = 0, seen: tuple[int, ...] = ()) -> tuple[int, ...]:
        waiting = asyncio.ensure_future(ctx.wait("n", timeout_ms=0))
        for _ in range(patience):  # each run gives up one iteration of the event loop later
            await asyncio.sleep(0)
        seen = seen if waiting.cancel() else (*seen, waiting.result())
        return seen if len(seen) == 2 else ctx.restart(patience + 1, seen)

    handle = await hasty.submit()
    for number in (1, 2):
        await handle.signal("n", number)
    cluster.work(agent)
    assert await handle.result() == (1, 2)


@pytest.mark.parametrize(
    "count", [60, pytest.param(100_000, marks=[pytest.mark.long, pytest.mark.timeout(3_600)])]
)
async def test_the_work_for_each_message_is_constant(count: int) -> None:
    agent, work, batch = Agent(), Counter[str](), 20

    @agent.mailbox("m")
    async def counter(ctx: Context, total: int = 0) -> None:
        left = len(await cluster.client.journal.read(ctx.task_id))
        work["journal"] = max(work["journal"], left)
        for _ in range(batch):
            total += await ctx.receive(returns=int)
            work["iterations"] += 1
        work["total"] = total
        ctx.restart(total)

    async with LocalCluster() as cluster:
        cluster.work(agent)
        for first in range(0, count, 10):  # so that it suspends in the middle of each batch
            ten = [NewMessage("mailbox/m", n) for n in range(first, first + 10)]
            await cluster.client.topics.publish_many(ten)
            await cluster.advance(0.01)
        state = checked_state(cluster)
    assert work["total"] == sum(range(count))
    assert work["iterations"] <= 1.5 * count
    assert max(work["journal"], len(state.parts["journal"].entries.items())) <= batch + 1


async def test_durable_output_survives_restarts(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task(durable_output=True)
    async def speak(ctx: Context, number: int) -> None:
        ctx.emit(f"{number} ")
        if number < 3:
            ctx.restart(number + 1)

    cluster.work(agent)
    handle = await speak.submit(1)
    await handle.result()
    await cluster.lose_leader()
    output = [one async for one in cluster.client.tasks.stream(handle.task_id)]
    assert [one.value for one in output if isinstance(one, OutputChunk)] == ["1 ", "2 ", "3 "]


async def test_a_message_waits_for_a_paused_workflow(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task()
    async def listen(ctx: Context) -> int:
        return await ctx.receive("m", returns=int)

    @agent.workflow()
    def flow() -> object:
        return listen.node()

    cluster.work(agent)
    run = await flow.start()
    await cluster.advance(1)
    await run.pause()
    await cluster.client.mailboxes.send("m", 1)
    checked_state(cluster)
    await cluster.advance(1)
    assert (await cluster.client.mailboxes.list())[0].unread == 1
    await run.resume()
    assert await run.result() == 1


def test_declarations_are_checked() -> None:
    agent = Agent()

    def needs(ctx: TaskContext, state: int) -> None: ...

    with pytest.raises(TypeError, match="give each parameter a default"):
        agent.mailbox("m")(needs)
    with pytest.raises(ValueError, match="a slash starts the key"):
        agent.mailbox("m/1")
    with pytest.raises(TypeError, match="no concurrency key"):
        agent.mailbox("m", concurrency=2)
