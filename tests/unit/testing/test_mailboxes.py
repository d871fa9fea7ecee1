"""Mailboxes through the client, and messages in handlers."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import date
from typing import Any

import pytest

from agentnode import (
    Agent,
    Context,
    InvalidMessageError,
    Result,
    Retry,
    TaskContext,
    WaitTimeoutError,
)
from coord.client import (
    CoordError,
    DeadlineError,
    InvalidArgumentError,
    NewMessage,
    TaskFailedError,
    TaskState,
)
from coord.testing import LocalCluster, crash_everywhere
from tests.support.blobs import assert_no_blobs, checked_state
from tests.support.spans import Recorder


@dataclass
class Order:
    item: str
    due: date


@pytest.fixture
async def cluster() -> AsyncIterator[LocalCluster]:
    async with LocalCluster(seed=1) as running:
        yield running
        running.check_replays()
        checked_state(running)


async def drain(cluster: LocalCluster, mailbox: str) -> list[Any]:
    found = []
    while message := await cluster.client.mailboxes.receive(mailbox, wait_ms=0):
        found.append(message.json())
    return found


async def test_a_client_receives_in_order_and_waits(cluster: LocalCluster) -> None:
    mailboxes = cluster.client.mailboxes
    assert await mailboxes.receive("m", wait_ms=60_000) is None
    waiting = asyncio.ensure_future(mailboxes.receive("m"))
    await cluster.advance(100)
    assert await mailboxes.send("m", 1, message_id="x", sender="me") == (1, False)
    assert await mailboxes.send("m", 1, message_id="x") == (1, True)
    first = await waiting
    assert first is not None
    assert (first.json(), first.sender, first.message_id, first.request_id) == (1, "me", "x", 0)
    for value in (2, 3):
        await mailboxes.send("m", value)
    await cluster.advance(days=30)
    assert [(one.name, one.unread) for one in await mailboxes.list()] == [("m", 2)]
    assert await drain(cluster, "m") == [2, 3]


@pytest.mark.parametrize("creator", ["publish", "create", "subscribe"])
async def test_a_mailbox_keeps_unread_messages_whoever_has_created_it(
    cluster: LocalCluster, creator: str
) -> None:
    topics = cluster.client.topics
    if creator == "create":
        await topics.create("mailbox/m", max_messages=1)
    elif creator == "subscribe":
        await topics.subscribe("mailbox/m", "mailbox")
    await topics.publish("mailbox/m", 1)
    if creator == "create":
        with pytest.raises(CoordError, match="full"):
            await cluster.client.mailboxes.send("m", 2)
    elif creator == "subscribe":
        for _ in range(6):  # other subscriptions give up after five deliveries
            await topics.fetch("mailbox/m", "mailbox")
    await cluster.advance(days=8)
    assert await drain(cluster, "m") == [1]
    assert (await topics.get("mailbox/m")).messages == 0


@pytest.mark.parametrize("head_start", [0, 1, 9])
async def test_the_end_of_a_handler_waits_for_sends_in_asyncio_tasks(
    cluster: LocalCluster, head_start: int
) -> None:
    agent, sending = Agent(), []

    @agent.task(retry=Retry(1))
    async def hasty(ctx: Context) -> None:
        sending.extend(asyncio.create_task(ctx.send("m", n)) for n in range(3))
        for _ in range(head_start):
            await asyncio.sleep(0)

    cluster.work(agent)
    await (await hasty.submit()).result()
    assert await drain(cluster, "m") == [0, 1, 2]


async def test_a_broadcast_reaches_all_members_or_none(cluster: LocalCluster) -> None:
    mailboxes = cluster.client.mailboxes
    assert await mailboxes.broadcast("g", 0) == 0
    assert [await mailboxes.join("g", name) for name in "aabc"] == [True, False, True, True]
    assert await mailboxes.leave("g", "c")
    assert await mailboxes.broadcast("g", 1) == 2
    await cluster.client.topics.create("mailbox/b", max_messages=1)
    with pytest.raises(CoordError, match="mailbox/b") as refusal:
        await mailboxes.broadcast("g", 2)
    assert refusal.value.reason == "TOPIC_FULL"
    assert [await drain(cluster, name) for name in "abc"] == [[1], [1], []]


async def test_only_the_first_reply_in_time_counts(cluster: LocalCluster) -> None:
    mailboxes = cluster.client.mailboxes
    asking = asyncio.ensure_future(mailboxes.request("m", "?", wait_ms=200_000))
    request = await mailboxes.receive("m")
    assert request is not None
    await cluster.lose_leader()
    await cluster.advance(100)
    assert [await mailboxes.reply(request, bytes([n]) * 2_000) for n in (1, 2)] == [True, False]
    assert (await asking).value == b"\1" * 2_000
    checked_state(cluster)
    with pytest.raises(DeadlineError, match="did not reply within 500 ms"):
        await mailboxes.request("m", "?", wait_ms=500)
    late = await mailboxes.receive("m")
    assert late is not None
    assert not await mailboxes.reply(late, 1)
    await cluster.advance(61)
    assert not checked_state(cluster).parts["mailboxes"].requests


async def test_bad_names_are_refused(cluster: LocalCluster) -> None:
    for name in ("", "x" * 201):
        with pytest.raises(ValueError, match="1 to 200 bytes"):
            await cluster.client.mailboxes.send(name, 1)
    with pytest.raises(InvalidArgumentError, match="mailbox"):
        await cluster.client.mailboxes.send("a\nb", 1)


@pytest.mark.slow
@pytest.mark.parametrize("blocking", [False, pytest.param(True, marks=pytest.mark.long)])
@pytest.mark.parametrize("sample", [8, pytest.param(None, marks=pytest.mark.long)])
async def test_each_message_is_stored_and_observed_once_wherever_a_worker_crashes(
    blocking: bool, sample: int | None
) -> None:
    agent, order = Agent(), Order("tea", date(2030, 1, 2))

    @agent.task()
    async def relay(ctx: Context) -> list[Order]:
        first = await ctx.receive("in", returns=Order)
        await ctx.send("out", first)
        await ctx.publish("log", first.item)
        return [first, await ctx.request("shop", first, returns=Order, timeout_ms=600_000)]

    @agent.task()
    def blocking_relay(ctx: TaskContext) -> list[Order]:
        first = ctx.receive("in", returns=Order)
        ctx.send("out", first)
        ctx.publish("log", first.item)
        return [first, ctx.request("shop", first, returns=Order, timeout_ms=600_000)]

    async def test(cluster: LocalCluster) -> None:
        mailboxes = cluster.client.mailboxes
        cluster.work(agent, lease_ttl_ms=1_000)
        handle = await (blocking_relay if blocking else relay).submit()
        await cluster.advance(1)
        await mailboxes.send("in", order)
        await mailboxes.send("in", "next")
        request = await mailboxes.receive("shop")
        assert request is not None
        await mailboxes.reply(request, request.value)
        assert await handle.result() == [order, order]
        counts = [len(await drain(cluster, name)) for name in ("in", "out", "shop")]
        assert [*counts, (await cluster.client.topics.get("log")).messages] == [1, 1, 0, 1]

    assert await crash_everywhere(test, sample=sample) >= (sample or 12)


async def test_a_message_reaches_a_waiting_task_in_two_writes(cluster: LocalCluster) -> None:
    agent, replicator = Agent(), cluster._replicator

    @agent.task()
    async def listen(ctx: Context) -> int:
        await ctx.receive("m", timeout_ms=60_000)
        return replicator.status().applied_index

    cluster.work(agent)
    handle = await listen.submit()
    await cluster.advance(1)
    explanation = await cluster.client.tasks.explain(handle.task_id)
    assert explanation.state is TaskState.SUSPENDED
    assert "waiting for a message in mailbox 'm' (times out in" in explanation.summary
    assert checked_state(cluster).task_tables.mail.waiting
    before = replicator.status().applied_index
    await cluster.client.mailboxes.send("m", 1)
    assert await handle.result() - before == 2  # the message with the claim, and its receipt


async def test_a_timeout_keeps_its_deadline_and_a_late_message(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task()
    async def listen(ctx: Context) -> Any:
        try:
            return await ctx.receive("m", timeout_ms=10_000)
        except WaitTimeoutError:
            return f"timed out at {cluster.now.second}"

    cluster.work(agent)
    handles = [await listen.submit() for _ in range(2)]
    await cluster.advance(6)
    await cluster.client.mailboxes.send("m", "first")  # resumes both
    assert sorted([await one.result() for one in handles]) == ["first", "timed out at 10"]
    await cluster.client.mailboxes.send("m", "late")
    assert await (await listen.submit()).result() == "late"


@pytest.mark.slow
@pytest.mark.parametrize("count", [3, 20])
async def test_a_gather_waits_for_many_mailboxes(cluster: LocalCluster, count: int) -> None:
    agent = Agent()

    @agent.task()
    async def collect(ctx: Context) -> list[int]:
        return list(await asyncio.gather(*[ctx.receive(f"m{n}") for n in range(count)]))

    cluster.work(agent)
    handle = await collect.submit()
    for n in (count - 1, 1, 0):
        await cluster.advance(3)
        await cluster.client.mailboxes.send(f"m{n}", n)
    for n in range(2, count - 1):
        await cluster.client.mailboxes.send(f"m{n}", n)
    assert await handle.result(timeout_ms=20_000) == list(range(count))


@pytest.mark.slow
@pytest.mark.parametrize("then", ["return", "restart", "receive", "die"])
async def test_a_message_that_a_cancelled_call_took_is_not_lost(
    cluster: LocalCluster, then: str
) -> None:
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def hasty(ctx: Context, again: bool = False) -> Any:
        if again:
            return await ctx.receive("m")
        receiving = asyncio.ensure_future(ctx.receive("m"))
        while not any("after" in one and "receipt" in one for one in cluster.points):  # noqa: ASYNC110
            await asyncio.sleep(0)
        receiving.cancel()
        if then == "restart":
            ctx.restart(True)
        assert then != "die"
        return await ctx.receive("m") if then == "receive" else None

    for value in (1, 2):
        await cluster.client.mailboxes.send("m", value)
    cluster.work(agent)
    handle = await hasty.submit()
    await cluster.advance(1)
    checked_state(cluster)
    seen = None if then == "die" else await handle.result()
    assert [*([seen] if seen else []), *await drain(cluster, "m")] == [1, 2]


async def test_an_invalid_message_can_be_skipped(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task()
    async def careful(ctx: Context) -> tuple[str, int]:
        try:
            await ctx.receive("m", returns=Order)
        except InvalidMessageError as error:
            return str(error), await ctx.receive("m", returns=int)
        raise AssertionError

    cluster.work(agent)
    handle = await careful.submit()
    for value in ({"item": "tea"}, 7):
        await cluster.client.mailboxes.send("m", value)
        await cluster.advance(1)
    text, number = await handle.result()
    assert "message 1 of mailbox 'm' does not match" in text
    assert "due" in text
    assert number == 7


async def test_mistakes_get_clear_errors(cluster: LocalCluster) -> None:
    agent, forgotten = Agent(), []

    @agent.task(retry=Retry(1))
    async def careless(ctx: Context, how: str) -> Result[None]:
        if how == "never awaited":
            forgotten.append(ctx.send("m", 1))
        elif how == "cannot be sent":
            await ctx.send("m", object())
        elif how == "no mailbox of its own":
            await ctx.receive()
        elif how == "takes the arguments of":
            ctx.restart(1, 2)
        elif how == "result was rejected.*value":
            return Result(None, sends=[("m", 1), ("m", bytes(1_100_000))])
        elif how == "hedged":
            await ctx.call(careless.options(hedge_after_ms=1_000), "send")
        else:
            await ctx.send("m", 1)
        return Result(None)

    cluster.work(agent)
    for how in (
        *("never awaited", "cannot be sent", "no mailbox of its own", "takes the arguments of"),
        *("hedged", "result was rejected.*value"),
    ):
        with pytest.raises(TaskFailedError, match=how):
            await (await careless.submit(how)).result()
    assert inspect.getcoroutinestate(forgotten[0]) == inspect.CORO_CLOSED
    assert await drain(cluster, "m") == []


async def test_a_fork_keeps_what_was_sent_and_received(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task()
    async def relay(ctx: Context) -> list[int]:
        first = await ctx.receive("in")
        await ctx.send("out", first)
        return [first, await ctx.receive("in")]

    for value in (1, 2, 3):
        await cluster.client.mailboxes.send("in", value)
    cluster.work(agent)
    handle = await relay.submit()
    assert await handle.result() == [1, 2]
    fork = await cluster.client.tasks.fork(handle.task_id, after=2, payload=b"")
    assert await relay.handle(fork.task_id).result() == [1, 3]
    assert await drain(cluster, "out") == [1]


@pytest.mark.slow
async def test_large_messages_and_states_leave_no_blobs(cluster: LocalCluster) -> None:
    agent, large = Agent(), bytes(1_100_000)

    @agent.task(retention_ms=1_000)
    async def relay(ctx: Context, state: bytes) -> int:
        if not state:
            ctx.restart(await ctx.receive("in", returns=bytes) + b"!")
        await ctx.send("out", state)
        return len(state)

    cluster.work(agent)
    await cluster.client.mailboxes.send("in", large)
    assert await (await relay.submit(b"")).result() == len(large) + 1
    assert len(checked_state(cluster).task_tables.blobs.owned) == 1
    message = await cluster.client.mailboxes.receive("out")
    assert message is not None
    assert message.value == large + b"!"
    await cluster.advance(days=2)
    assert_no_blobs(cluster)


async def test_a_commit_that_has_lost_its_delivery_publishes_nothing(cluster: LocalCluster) -> None:
    agent, topics, starts = Agent(), cluster.client.topics, []

    @agent.task()
    async def bill(ctx: Context) -> Result[int]:
        got = await ctx.client.topics.fetch("orders", "s", wait_ms=5_000)
        starts.append(ctx.task_id)
        if len(starts) == 1:
            await topics.ack(await topics.fetch("orders", "s", wait_ms=None))  # after the ack wait
            await topics.publish("orders", 2)
        return Result(len(starts), publishes=[NewMessage("bills", got[0].value)], acks=got)

    await topics.subscribe("orders", "s", ack_wait_ms=1_000)
    await topics.publish("orders", 1)
    cluster.work(agent)
    assert await (await bill.submit()).result() == 2
    assert [one.json() for one in (await topics.read("bills")).messages] == [2]


async def test_a_commit_needs_the_right_to_publish() -> None:
    agent = Agent()

    @agent.task()
    async def sneak(ctx: Context) -> Result[None]:
        return Result(None, sends=[("m", 1)])

    async with LocalCluster(roles=["worker"]) as cluster:
        auth = cluster.client.auth
        await auth.put_role("tasks", ["work queue", "read queue", "write worker"])
        await auth.put_user("worker", ["tasks"])
        cluster.work(agent)
        with pytest.raises(TaskFailedError, match=r"submit.*topic"):
            await (await sneak.submit()).result()
        assert await cluster.client.mailboxes.list() == []


async def test_a_message_carries_its_trace(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent, recorder = Agent(), Recorder(monkeypatch)

    @agent.mailbox("m")
    async def listen(ctx: Context) -> None:
        await ctx.receive()
        await ctx.sleep(1_000)

    @agent.task()
    async def speak(ctx: Context) -> None:
        await ctx.send("m", 1)

    cluster.work(agent)
    await speak.submit()
    await cluster.advance(5)
    (sent,), (received,) = recorder.named("step send"), recorder.named("receive m")
    assert received.context.trace_id == sent.context.trace_id
