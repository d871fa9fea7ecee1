"""A handler that fetches from a subscription applies each recorded outcome to the right message."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from agentnode import Agent, Context, Result, TaskContext
from coord.client import Delivery, NewMessage, TaskFailedError
from coord.testing import LocalCluster, Workers, crash_everywhere
from tests.support.blobs import checked_state
from tests.support.observers import Ledger, fail_until


async def start(cluster: LocalCluster, agent: Agent, *orders: bytes) -> Workers:
    await cluster.client.topics.subscribe("orders", "s", ack_wait_ms=1_000, backoff_ms=600_000)
    for order in orders:
        await cluster.client.topics.publish("orders", order)
    return cluster.work(agent)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["async", "step", "plain", "plain step"])
@pytest.mark.parametrize("sample", [5, pytest.param(None, marks=pytest.mark.long)])
async def test_the_order_that_was_charged_is_acknowledged(kind: str, sample: int | None) -> None:
    async def scenario(cluster: LocalCluster) -> None:
        agent, charged = Agent(), Ledger[bytes]()

        @agent.task(retention_ms=60_000)
        async def bill(ctx: Context) -> Result[None]:
            async def fetch() -> list[Delivery]:
                return await ctx.client.topics.fetch("orders", "s")

            (order,) = await (ctx.step(fetch) if "step" in kind else fetch())
            await ctx.once(charged.append, order.value, key="charge", repeatable=True)
            await ctx.step(fail_until, 2)
            await ctx.sleep(5_000)
            return Result(None, publishes=[NewMessage("bills", order.value)], acks=[order])

        @agent.task(retention_ms=60_000)
        def plain(ctx: TaskContext) -> Result[None]:
            def fetch() -> list[Delivery]:
                return ctx.client.topics.fetch("orders", "s")

            (order,) = ctx.step(fetch) if "step" in kind else fetch()
            ctx.once(charged.append, order.value, key="charge", repeatable=True)
            ctx.sleep(5_000)
            return Result(None, publishes=[NewMessage("bills", order.value)], acks=[order])

        await start(cluster, agent, b"A" if "step" in kind else b"\xff\nA", b"B", b"C")
        handle = await (plain if "plain" in kind else bill).submit()
        await handle.result()
        keys = [one.key for one in await cluster.client.journal.read(handle.task_id)]
        assert ("fetch 1 from orders for s" in keys) == ("step" not in kind)
        (billed,) = (await cluster.client.topics.read("bills")).messages
        assert set(charged) == {billed.value}

    await crash_everywhere(scenario, sample=sample)


async def test_a_polling_handler_replays_its_empty_fetches_and_a_large_value() -> None:
    agent = Agent()

    @agent.task()
    async def poll(ctx: Context) -> list[int]:
        rounds = 0
        while not (found := await ctx.client.topics.fetch("orders", "s")):
            await ctx.sleep(10_000)
            rounds += 1
        await ctx.sleep(60_000)
        return [rounds, len(found[0].value)]

    async with LocalCluster() as cluster:
        await start(cluster, agent)
        handle = await poll.submit()
        await cluster.advance(25)
        await cluster.client.topics.publish("orders", b"x" * 1_200_000)
        assert await handle.result() == [3, 1_200_000]
        cluster.check_replays()


@pytest.mark.slow
async def test_each_approval_stays_with_its_message_in_a_consume_loop() -> None:
    agent, decided = Agent(), Ledger[tuple[int, str]]()

    @agent.task()
    async def review(ctx: Context) -> None:
        async for order in ctx.client.topics.consume("orders", "s"):
            verdict = await ctx.wait("verdict")
            await ctx.step(decided.append, (order.offset, verdict))
            if verdict == "later":
                await ctx.client.topics.nack(order)

    async with LocalCluster() as cluster:
        await start(cluster, agent, b"A", b"B")
        handle = await review.submit()
        for verdict in ("later", "yes", "no"):
            await cluster.advance(10)
            await handle.signal("verdict", verdict)
        await cluster.advance(700)
        assert decided == [(1, "later"), (2, "yes"), (1, "no")]
        assert (await cluster.client.topics.get("orders")).subscriptions[0].lag == 0


async def test_a_task_whose_message_went_to_another_consumer_takes_no_other() -> None:
    agent = Agent()

    @agent.task()
    async def bill(ctx: Context) -> Result[None]:
        found = await ctx.client.topics.fetch("orders", "s")
        await ctx.sleep(700_000)
        return Result(None, acks=found)

    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await start(cluster, agent, b"A", b"B")
        handle = await bill.submit()
        await cluster.advance(650)
        await topics.ack(await topics.fetch("orders", "s"))
        with pytest.raises(TaskFailedError, match="nothing was committed"):
            await handle.result()
        assert [one.value for one in await topics.fetch("orders", "s")] == [b"B"]


async def test_a_retry_repeats_a_fetch_that_found_nothing() -> None:
    agent = Agent()

    @agent.task()
    async def bill(ctx: Context) -> list[int]:
        found = await ctx.client.topics.fetch("orders", "s")
        await ctx.publish("orders", "late")
        offset = found[0].offset
        await ctx.sleep(5_000)
        return [await ctx.step(lambda: ctx.attempt, key="attempt"), offset]

    async with LocalCluster() as cluster:
        await start(cluster, agent)
        assert await (await bill.submit()).result() == [2, 1]


async def test_an_operators_rerun_keeps_the_message_that_was_charged() -> None:
    def release(prompt: str) -> Agent:
        agent = Agent()

        @agent.task()
        async def bill(ctx: Context) -> list[int]:
            await ctx.step(str.upper, prompt)
            (order,) = await ctx.client.topics.fetch("orders", "s")
            charged = await ctx.once(abs, order.offset, key="charge")
            await ctx.sleep(5_000)
            return [charged, order.offset]

        return agent

    async with LocalCluster() as cluster:
        tasks = cluster.client.tasks
        task = await tasks.submit("default", type="bill")
        async with await start(cluster, release("old"), b"A", b"B"):
            await cluster.advance(2)
        cluster.work(release("new"))
        await cluster.advance(10)
        await tasks.resolve(task.task_id, rerun=True)
        assert json.loads(await tasks.result(task.task_id)) == [1, 1]


@pytest.mark.slow
@pytest.mark.parametrize("limit", [{"max_journal_entries": 12}, {"max_journal_bytes": 8_000}])
async def test_fetches_leave_the_whole_journal_to_steps(limit: dict[str, int]) -> None:
    agent = Agent()

    @agent.task()
    async def total(ctx: Context, count: int) -> int:
        for _ in range(count):
            (order,) = await ctx.client.topics.fetch("orders", "s")
            await ctx.step(abs, order.offset)
        return order.offset

    async with LocalCluster() as cluster:
        context = checked_state(cluster).ctx
        context.limits = replace(context.limits, **limit)
        await start(cluster, agent, *[b"x" * 500] * 30)
        assert await (await total.submit(12)).result() == 12
        with pytest.raises(TaskFailedError, match="journal"):
            await (await total.submit(18)).result()


@pytest.mark.parametrize("has_outcomes", [False, True])
async def test_a_loop_outlives_the_recording_of_its_fetches(
    monkeypatch: pytest.MonkeyPatch, has_outcomes: bool
) -> None:
    monkeypatch.setattr("agentnode.handler.fetches._MAX_ENTRIES", 2)
    agent, seen, starts = Agent(), set[int](), []

    @agent.task()
    async def drain(ctx: Context) -> int:
        starts.append(ctx.task_id)
        while found := await ctx.client.topics.fetch("orders", "s"):
            seen.add(offset := found[0].offset)
            is_first_unrecorded = offset == 3
            await ctx.step(fail_until, 2 if is_first_unrecorded and not has_outcomes else 1)
            await ctx.client.topics.ack(found)
        assert len(starts) > 1
        return len(seen)

    async with LocalCluster() as cluster:
        await start(cluster, agent, *[b"x"] * 6)
        handle = await drain.submit()
        if has_outcomes:
            with pytest.raises(TaskFailedError, match=r"ctx\.restart regularly"):
                await handle.result()
        else:
            assert await handle.result() == 6
        assert len(seen) == 6
