"""A mailbox agent keeps its state through failures, and its failed messages are dead letters."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator
from typing import Any

import pytest

from agentnode import Agent, Context, PermanentError, Retry, TaskContext, WaitTimeoutError, service
from coord.client import CoordError, InvalidArgumentError, TaskFailedError, TaskFilter, TaskState
from coord.testing import LocalCluster
from tests.support.blobs import checked_state
from tests.support.observers import Ledger
from tests.support.old_rules import found_at


@service
class Shop:
    """An agent that collects items, and fails on those in `broken`."""

    def __init__(self, cluster: LocalCluster, queue: str = "default") -> None:
        self.cluster, self.agent = cluster, Agent()
        self.mailboxes, self.tasks = cluster.client.mailboxes, cluster.client.tasks
        self.broken = {"bad", "worse", "flaky", "paid"}
        self.looked_up: list[str] = []
        self.charges: list[str] = []

        async def look_up(item: str) -> None:
            self.looked_up.append(item)

        async def charge() -> None:
            self.charges.append("paid")

        @self.agent.mailbox("cart", queue=queue, retry=Retry(2, backoff_initial_ms=10))
        async def cart(ctx: Context, items: tuple[str, ...] = ()) -> None:
            message = await ctx.receive_message(returns=str)
            item = message.value[:8].strip()
            await ctx.step(look_up, item)
            if item == "paid":
                await ctx.once("charge", charge)
            if item == "slow":
                await ctx.sleep(5_000)
            if item in self.broken:
                raise (OSError if item == "flaky" else PermanentError)(f"no {item}")
            items = (*items, message.value)
            await ctx.reply(message, [one if len(one) < 9 else len(one) for one in items])
            if item != "checkout":
                ctx.restart(items)

    async def send(self, *items: object) -> None:
        for item in items:
            await self.mailboxes.send("cart", item)
        await self.cluster.advance(0.5)
        checked_state(self.cluster)

    async def add(self, item: str, **options: Any) -> Any:
        return (await self.mailboxes.request("cart", item, **options)).json()

    async def letters(self) -> list[Any]:
        return [one.json() for one in await self.mailboxes.dead_letters("cart")]

    async def instance(self) -> str:
        return (await self.mailboxes.list("cart"))[0].task_id

    async def dead(self) -> str:
        (task,) = await self.tasks.list(states=[TaskState.DEAD])
        return task.task_id


@pytest.fixture
async def cluster() -> AsyncIterator[LocalCluster]:
    async with LocalCluster(seed=1) as running:
        yield running
        checked_state(running)


@pytest.fixture
async def shop(cluster: LocalCluster) -> Shop:
    shop = Shop(cluster)
    cluster.work(shop.agent)
    return shop


async def test_state_survives_every_kind_of_bad_message(shop: Shop) -> None:
    await shop.send("tea", "bad", "flaky", {"not": "text"})
    assert await shop.add("milk") == ["tea", "milk"]
    assert await shop.letters() == ["bad", "flaky", {"not": "text"}]
    flaky = (await shop.mailboxes.dead_letters("cart"))[1]
    assert (flaky.attempts, flaky.error.partition(" failed: ")[2]) == (2, "OSError: no flaky")
    (info,) = await shop.mailboxes.list()
    assert (info.unread, info.dead_letters) == (0, 3)


async def test_state_survives_cancels_and_the_deletion_of_the_queue(shop: Shop) -> None:
    await shop.send("tea")
    await shop.tasks.cancel(await shop.instance())
    await shop.send("milk", "slow")
    await shop.cluster.client.queues.delete("default", force=True)
    assert await shop.letters() == ["slow"]
    assert await shop.add("jam") == ["tea", "milk", "jam"]


@pytest.mark.slow
@pytest.mark.parametrize("size", [2_000, 1_200_000])
async def test_large_values_outlive_the_purged_instance(shop: Shop, size: int) -> None:
    text = random.Random(1).randbytes(size // 2).hex()
    await shop.send(text, "bad     " + text)
    await shop.cluster.client.queues.delete("default")
    await shop.send()
    assert await shop.letters() == ["bad     " + text]
    shop.broken.clear()
    assert await shop.mailboxes.redrive("cart") == 1
    assert await shop.add("jam") == [size, size + 8, "jam"]


@pytest.mark.slow
@pytest.mark.parametrize("early", [[], ["milk"]])
async def test_an_agent_moves_to_its_new_queue(cluster: LocalCluster, early: list[str]) -> None:
    old, new = Shop(cluster), Shop(cluster, "fast")
    cluster.work(old.agent)
    await old.send("tea")
    await cluster.client.queues.pause("default")
    await old.send(*early)
    cluster.work(new.agent)
    await cluster.advance(1)
    assert new.looked_up == early
    assert await new.add("jam") == ["tea", *early, "jam"]
    assert await new.letters() == []


async def test_a_move_waits_for_the_end_of_the_turn(shop: Shop) -> None:
    new = Shop(shop.cluster, "fast")
    await shop.send("slow", "tea")
    shop.cluster.work(new.agent)
    assert await new.add("jam") == ["slow", "tea", "jam"]
    assert (shop.looked_up, new.looked_up) == (["slow"], ["tea", "jam"])


async def test_a_retry_resumes_the_turn_and_consumes_its_dead_letter(shop: Shop) -> None:
    await shop.send("tea", "paid")
    shop.broken.clear()
    assert await shop.tasks.retry(await shop.dead()) is TaskState.READY
    assert await shop.mailboxes.redrive("cart") == 0
    assert await shop.add("jam") == ["tea", "paid", "jam"]
    assert (shop.looked_up, shop.charges) == (["tea", "paid", "jam"], ["paid"])


async def test_a_retry_after_newer_state_hands_its_message_over(shop: Shop) -> None:
    await shop.send("tea", "bad", "milk")
    await shop.tasks.cancel(await shop.instance())
    shop.broken.clear()
    dead = await shop.dead()
    assert [await shop.tasks.retry(dead) for _ in range(2)] == [TaskState.CANCELLED] * 2
    assert await shop.add("jam") == ["tea", "milk", "bad", "jam"]
    assert await shop.letters() == []


@pytest.mark.slow
@pytest.mark.parametrize(("how", "items"), [("redrive", ["bad"]), ("discard_dead_letters", [])])
async def test_a_retry_does_not_repeat_a_consumed_dead_letter(
    shop: Shop, how: str, items: list[str]
) -> None:
    await shop.send("tea", "bad")
    shop.broken.clear()
    await shop.cluster.client.queues.pause("default")
    assert await getattr(shop.mailboxes, how)("cart") == 1
    await shop.tasks.retry(await shop.dead())
    await shop.cluster.client.queues.resume("default")
    assert await shop.add("jam") == ["tea", *items, "jam"]


@pytest.mark.slow
@pytest.mark.parametrize("before", [[], ["tea"]])
async def test_a_redrive_of_the_queue_handles_each_message_once(
    shop: Shop, before: list[str]
) -> None:
    await shop.send(*before, "bad", "flaky", "worse")
    shop.broken.clear()
    assert await shop.tasks.redrive("default") == 3
    assert await shop.add("jam") == [*before, "bad", "flaky", "worse", "jam"]
    assert await shop.letters() == []


async def test_a_failure_in_the_night_is_retried_hours_later(shop: Shop) -> None:
    await shop.send("tea", "bad", "milk")
    await shop.tasks.cancel(await shop.instance())
    await shop.cluster.advance(2 * 3_600)
    assert await shop.tasks.list(states=[TaskState.CANCELLED]) == []
    shop.broken.clear()
    await shop.tasks.retry(await shop.dead())
    assert await shop.add("jam") == ["tea", "milk", "bad", "jam"]


async def test_a_retry_never_repeats_an_effect(shop: Shop) -> None:
    await shop.send("paid", "tea")
    shop.broken.clear()
    with pytest.raises(InvalidArgumentError, match="coord mailbox redrive"):
        await shop.tasks.retry(await shop.dead())
    assert await shop.tasks.redrive("default") == 0
    assert (await shop.letters(), shop.charges) == (["paid"], ["paid"])


async def test_state_ends_when_the_handler_returns(shop: Shop) -> None:
    await shop.send("tea", "bad", "checkout")
    shop.broken.clear()
    await shop.tasks.retry(await shop.dead())
    assert await shop.add("jam") == ["bad", "jam"]


@pytest.mark.slow
@pytest.mark.parametrize("last", ["milk", "bad", "slow"])
async def test_state_ends_with_its_mailbox(shop: Shop, last: str) -> None:
    await shop.send("tea", last)
    await shop.mailboxes.delete("cart", force=True)
    await shop.tasks.redrive("default")
    assert await shop.add("jam") == ["jam"]
    await shop.send("bad")
    assert await shop.add("ham") == ["jam", "ham"]


@pytest.mark.parametrize(("later", "items"), [([], ["tea"]), (["milk"], ["tea", "milk"])])
async def test_a_waiting_fork_does_not_replace_newer_state(
    shop: Shop, later: list[str], items: list[str]
) -> None:
    await shop.send("tea")
    await shop.tasks.fork(await shop.instance(), after=1)
    await shop.send(*later, "bad", "worse")
    assert await shop.add("jam") == [*items, "jam"]


async def test_all_messages_since_the_restart_are_dead_letters(cluster: LocalCluster) -> None:
    agent, mailboxes = Agent(), cluster.client.mailboxes

    @agent.mailbox("sum")
    def add(ctx: TaskContext, total: int = 0) -> None:
        for _ in range(2):
            message = ctx.receive_message(returns=int)
            ctx.reply(message, total := total + message.value)
        ctx.restart(total)

    cluster.work(agent)
    for value in (1, 2, 4, "bad"):
        await mailboxes.send("sum", value)
    assert (await mailboxes.request("sum", 0)).json() == 3
    good, bad = await mailboxes.dead_letters("sum")
    assert "after this message" in good.error
    assert "InvalidMessageError" in bad.error
    await mailboxes.redrive("sum", [good.offset])
    assert (await mailboxes.request("sum", 0)).json() == 7


@pytest.mark.slow
async def test_a_failed_request_raises_in_clients_and_handlers(shop: Shop) -> None:
    agent, began = Agent(), shop.cluster.now

    @agent.task(queue="callers")
    async def ask(ctx: Context) -> list[str]:
        requests = [ctx.request("cart", item) for item in ("bad", "worse")]
        errors = await asyncio.gather(*requests, return_exceptions=True)
        await ctx.sleep(10)  # so that the failures are replayed
        return [error.last_error for error in errors]

    @agent.task(queue="callers", retry=Retry(1))
    def ask_once(ctx: TaskContext) -> None:
        ctx.request("cart", "bad")

    shop.cluster.work(agent)
    with pytest.raises(TaskFailedError, match=r"mailbox 'cart' failed.*OSError: no flaky$") as seen:
        await shop.add("flaky")
    assert (seen.value.task_id, seen.value.state) == (await shop.dead(), "DEAD")
    errors = await (await ask.submit()).result()
    assert [one.rpartition(": ")[2] for one in errors] == ["no bad", "no worse"]
    with pytest.raises(TaskFailedError, match="no bad"):
        await (await ask_once.submit()).result()
    assert (shop.cluster.now - began).total_seconds() < 2


async def test_each_side_of_a_request_learns_that_the_other_was_cancelled(
    cluster: LocalCluster,
) -> None:
    agent, mailboxes = Agent(), cluster.client.mailboxes

    @agent.task()
    async def relay(ctx: Context) -> None:
        await ctx.request("back", await ctx.receive("front"))

    cluster.work(agent)
    handle = await relay.submit()
    request = asyncio.ensure_future(mailboxes.request("front", 1))
    passed_on = await mailboxes.receive("back")
    await handle.cancel()
    with pytest.raises(TaskFailedError, match="is cancelled"):
        await request
    assert passed_on is not None
    assert not await mailboxes.reply(passed_on, 2)


async def test_a_repeated_request_gets_the_first_outcome(shop: Shop) -> None:
    for _ in range(2):
        twice = [shop.add("tea", message_id="a") for _ in range(2)]
        assert await asyncio.gather(*twice) == [["tea"], ["tea"]]
        with pytest.raises(TaskFailedError, match="no bad"):
            await shop.add("bad", message_id="b")
        await shop.cluster.advance(70)
        checked_state(shop.cluster)
    assert shop.looked_up == ["tea", "bad"]
    await shop.mailboxes.send("cart", "jam", message_id="c")
    for message_id in "ac":
        with pytest.raises(CoordError) as seen:
            await shop.add("jam", message_id=message_id)
        assert seen.value.reason == "IDEMPOTENCY_CONFLICT"


@pytest.mark.long
async def test_a_thousand_agents_fail_together(shop: Shop) -> None:
    names = [f"cart/{number}" for number in range(1_000)]
    for name in names:
        await shop.mailboxes.join("all", name)
    for item in ("tea", "bad"):
        await shop.mailboxes.broadcast("all", item)
    await shop.cluster.advance(10)
    shop.broken.clear()
    assert await shop.tasks.redrive("default") == len(names)
    await shop.cluster.advance(10)
    for name in names:
        assert (await shop.mailboxes.request(name, "jam")).json() == ["tea", "bad", "jam"]


async def test_a_redrive_repeats_an_effect_only_on_request(shop: Shop) -> None:
    await shop.send("bad", "paid", "tea")
    shop.broken.clear()
    await shop.cluster.client.queues.delete("default", force=True)
    assert "with side effects" in (await shop.mailboxes.dead_letters("cart"))[1].error
    with pytest.raises(InvalidArgumentError, match=r"dead letter 2 .*--repeat-effects"):
        await shop.mailboxes.redrive("cart")
    assert await shop.mailboxes.redrive("cart", [1]) == 1
    assert (await shop.add("jam"), shop.charges) == (["tea", "bad", "jam"], ["paid"])
    assert await shop.mailboxes.redrive("cart", repeat_effects=True) == 1
    await shop.send()
    assert shop.charges == ["paid", "paid"]


@pytest.mark.slow
@pytest.mark.parametrize("in_thread", [False, True])
async def test_a_step_with_a_key_is_a_side_effect(cluster: LocalCluster, in_thread: bool) -> None:
    agent, shop, keys = Agent(), Shop(cluster), Ledger[str]()

    @agent.mailbox("cart", retry=Retry(2, backoff_initial_ms=10))
    async def cart(ctx: Context) -> None:
        def pay() -> None:
            keys.append(ctx.idempotency_key)
            raise TimeoutError

        async def pay_on_loop() -> None:
            pay()

        if await ctx.receive() == "pay":
            await ctx.step(pay if in_thread else pay_on_loop)
        ctx.restart()

    cluster.work(agent)
    await shop.send("pay", "tea")
    for again in (shop.mailboxes.redrive("cart"), shop.tasks.retry(await shop.dead())):
        with pytest.raises(InvalidArgumentError, match="--repeat-effects"):
            await again
    assert keys == [keys[0]] * 2
    assert await shop.mailboxes.discard_dead_letters("cart") == 1


async def test_a_message_that_is_still_invalid_stays_a_dead_letter(shop: Shop) -> None:
    await shop.send("tea", {"not": "text"})
    assert await shop.tasks.retry(await shop.dead()) is TaskState.READY
    await shop.send()
    assert await shop.add("slow") == ["tea", "slow"]
    (letter,) = await shop.mailboxes.dead_letters("cart")
    assert letter.json() == {"not": "text"}
    assert "does not match" in letter.error


async def test_a_message_with_an_id_fails_repeatedly_as_one_dead_letter(shop: Shop) -> None:
    await shop.mailboxes.send("cart", "bad", message_id="a")
    for _ in range(3):
        await shop.send()
        assert await shop.letters() == ["bad"]
        await shop.mailboxes.redrive("cart")
    await shop.send()
    shop.broken.clear()
    await shop.tasks.redrive("default")
    assert await shop.add("jam") == ["bad", "jam"]


async def test_an_older_instance_cannot_take_a_dead_letter_with_effects(shop: Shop) -> None:
    agent, paid, can_pay = Agent(), Ledger[int](), False

    @agent.mailbox("till", queue="tills", retry=Retry(1))
    async def till(ctx: Context) -> None:
        cents = await ctx.receive(returns=int)
        assert can_pay
        await ctx.once(paid.append, cents, key="pay")
        raise OSError

    shop.cluster.work(agent)
    await shop.mailboxes.send("till", 5)
    await shop.send()
    first, can_pay = await shop.dead(), True
    await shop.mailboxes.redrive("till")
    await shop.send()
    await shop.tasks.retry(first)
    await shop.send()
    assert (paid, len(await shop.mailboxes.dead_letters("till"))) == ([5], 1)


async def test_a_deletion_lets_a_pending_timeout_fire(cluster: LocalCluster) -> None:
    agent, shop, flushed = Agent(), Shop(cluster), list[str]()

    @agent.mailbox("cart")
    async def cart(ctx: Context, items: tuple[str, ...] = ()) -> None:
        try:
            ctx.restart((*items, await ctx.receive(timeout_ms=5_000)))
        except WaitTimeoutError:
            flushed.extend(items)

    cluster.work(agent)
    await shop.send("tea")
    await shop.mailboxes.delete("cart", force=True)
    await cluster.advance(10)
    assert flushed == ["tea"]


@pytest.mark.slow
async def test_long_journals_are_settled_in_separate_writes(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("coord.core.base.context._SCANNED_ENTRIES", 2)
    agent, client = Agent(), cluster.client

    @agent.mailbox("log", total_timeout_ms=10_000)
    async def log(ctx: Context) -> None:
        while True:
            await ctx.receive()

    async def letters(after_s: int = 1) -> list[int]:
        await cluster.advance(after_s)
        checked_state(cluster)
        return [one.dead_letters for one in await client.mailboxes.list()]

    for number in range(60):
        await client.mailboxes.send(f"log/{number % 3}", number)
    cluster.work(agent)
    assert await letters(12) == [20] * 3
    assert await client.tasks.redrive("default") == 3
    assert await letters() == [0] * 3
    for action, states, count in (("cancel", [], 20), ("retry", [TaskState.CANCELLED], 0)):
        plan = await client.bulk.count(action, TaskFilter(queue="default", states=states))
        assert {one.changed async for one in client.bulk.run_batches(plan)} == {1, 2, 3}
        assert await letters() == [count] * 3
    await client.queues.delete("default", force=True)
    assert await letters() == [20] * 3


async def test_saved_state_reaches_the_next_version_without_later_changes(
    cluster: LocalCluster,
) -> None:
    def release(version: str) -> Agent:
        agent = Agent(version=version)

        @agent.mailbox("cart", retry=Retry(2, backoff_initial_ms=10))
        async def cart(ctx: Context, items: list[str] | None = None) -> None:
            items, message = items or [], await ctx.receive_message(returns=str)
            items.append(message.value + version)
            assert items[-1] != "bad1"
            await ctx.reply(message, items)
            ctx.restart(items)

        return agent

    shop = Shop(cluster)
    async with cluster.work(release("1")):
        await shop.send("tea", "bad")
    cluster.work(release("2"))
    await shop.mailboxes.redrive("cart")
    assert await shop.add("jam") == ["tea1", "bad2", "jam2"]


async def test_only_an_operator_redrives_or_discards() -> None:
    async with LocalCluster(roles=["worker", "submitter"]) as cluster:
        shop = Shop(cluster)

        @shop.agent.task(retry=Retry(1))
        async def call(ctx: Context, name: str) -> int:
            return await getattr(ctx.client.mailboxes, name)("cart")

        cluster.work(shop.agent)
        await shop.send("tea", {"not": "text"})
        await shop.tasks.retry(await shop.dead())
        for name in ("redrive", "discard_dead_letters"):
            with pytest.raises(TaskFailedError, match="PermissionDeniedError"):
                await (await call.submit(name)).result()
        assert await shop.add("jam") == ["tea", "jam"]
        await cluster.client.auth.put_user("worker", ["operator"])
        assert await (await call.submit("discard_dead_letters")).result() == 1


async def test_only_a_caller_that_died_gets_the_late_reply(shop: Shop) -> None:
    agent = Agent(queue="callers")

    @agent.task(retry=Retry(2, backoff_initial_ms=10))
    async def ask(ctx: Context) -> list[str]:
        items = await ctx.request("cart", "bad")
        await ctx.sleep(10)
        return items

    @agent.task()
    async def cope(ctx: Context) -> object:
        try:
            return await ctx.request("cart", "worse")
        except TaskFailedError:
            await ctx.sleep(200_000)
            return "gave up"

    shop.cluster.work(agent)
    died = await ask.submit()
    with pytest.raises(TaskFailedError, match="no bad"):
        await died.result()
    coped = await cope.submit()
    await shop.cluster.advance(100)
    shop.broken.clear()
    await shop.mailboxes.redrive("cart")
    await shop.send()
    await shop.tasks.retry(died.task_id)
    assert [await died.result(), await coped.result()] == [["bad"], "gave up"]
    assert await shop.add("jam") == ["bad", "worse", "jam"]


async def test_agents_from_before_the_upgrade_keep_their_state(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    found_at(monkeypatch, 8)
    async with LocalCluster(seed=1) as cluster:
        shop = Shop(cluster)
        cluster.work(shop.agent)
        await shop.send("lost", "bad", "tea")
        dead = await shop.dead()
        assert await shop.letters() == []
        await cluster.client.cluster.raise_level()
        await shop.send("worse")
        shop.broken.clear()
        await shop.tasks.retry(dead)
        assert await shop.add("jam") == ["tea", "bad", "jam"]
        assert await shop.letters() == ["worse"]
        checked_state(cluster)
