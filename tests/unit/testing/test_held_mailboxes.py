"""A mailbox is held if its agent fails after answering messages that its saved state lacks."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from agentnode import Agent, Context, PermanentError, service
from coord.client import DeadlineError, InvalidArgumentError, TaskFailedError, TaskState
from coord.testing import LocalCluster
from tests.support.blobs import checked_state
from tests.support.old_rules import found_at

pytestmark = pytest.mark.slow


@service
class Bank:
    """An agent that saves its balance after five deposits, and fails on those in `refused`."""

    def __init__(self, cluster: LocalCluster, queue: str = "default") -> None:
        self.cluster, self.agent = cluster, Agent()
        self.mailboxes, self.tasks = cluster.client.mailboxes, cluster.client.tasks
        self.refused = {-1}
        self.booked: list[int] = []

        async def book(amount: int) -> None:
            self.booked.append(amount)

        @self.agent.mailbox("account", queue=queue)
        async def account(ctx: Context, balance: int = 0) -> None:
            for _ in range(5):
                message = await ctx.receive_message(returns=int)
                if message.value >= 1_000:
                    await ctx.once(book, message.value, key=f"book {message.offset}")
                if message.value in self.refused:
                    raise PermanentError("refused")
                balance += message.value
                await ctx.reply(message, balance)
            ctx.restart(balance)

    async def deposit(self, *amounts: int) -> int:
        for amount in amounts:
            reply = await self.mailboxes.request("account", amount)
        return reply.json()

    async def fail(self, amount: int = -1) -> str:
        with pytest.raises(TaskFailedError) as caught:
            await self.deposit(amount)
        checked_state(self.cluster)
        return caught.value.task_id

    async def letters(self) -> list[int]:
        return [one.json() for one in await self.mailboxes.dead_letters("account")]

    async def discard(self, amount: int) -> None:
        letters = await self.mailboxes.dead_letters("account")
        offsets = [one.offset for one in letters if one.json() == amount]
        assert await self.mailboxes.discard_dead_letters("account", offsets) == 1
        checked_state(self.cluster)

    async def blocked(self) -> str:
        (mailbox,) = await self.mailboxes.list()
        assert await self.mailboxes.list(held=True) == ([mailbox] if mailbox.blocked else [])
        return mailbox.blocked


@pytest.fixture
async def bank() -> AsyncIterator[Bank]:
    async with LocalCluster(seed=1) as cluster:
        bank = Bank(cluster)
        cluster.work(bank.agent)
        yield bank
        checked_state(cluster)


async def test_discarding_the_failed_message_keeps_the_state_and_repeats_no_effect(bank):
    await bank.deposit(1, 1, 1, 1, 1, 1_000, 50)
    task_id = await bank.fail()
    with pytest.raises(DeadlineError):
        await bank.deposit(7)
    assert f"coord task retry {task_id}" in await bank.blocked()
    await bank.discard(-1)
    assert await bank.deposit(1) == 1_063
    assert (bank.booked, await bank.letters(), await bank.blocked()) == ([1_000], [], "")
    assert await bank.tasks.retry(task_id) is TaskState.CANCELLED
    assert await bank.deposit(1, 1) == 1_065


async def test_further_failures_before_the_restart_hold_the_same_messages(bank):
    await bank.deposit(1_000)
    for more in ([], [], [50]):
        if more:
            await bank.deposit(*more)
        await bank.fail()
        assert await bank.letters() == [1_000, *more, -1]
        await bank.discard(-1)
    assert (await bank.deposit(1), bank.booked) == (1_051, [1_000])


@pytest.mark.parametrize(
    ("action", "balance"), [("retry", 150), ("redrive", 150), ("redrive one", 150), ("discard", 1)]
)
async def test_an_operator_ends_the_hold(bank, action, balance):
    await bank.deposit(100, 50)
    task_id = await bank.fail()
    bank.refused.clear()
    if action == "retry":
        await bank.tasks.retry(task_id)
    elif action == "discard":
        await bank.mailboxes.discard_dead_letters("account")
    else:
        await bank.mailboxes.redrive("account", [3] if action == "redrive one" else None)
    assert (await bank.deposit(1), await bank.letters()) == (balance, [])


async def test_the_hold_outlasts_the_failed_task(bank):
    await bank.deposit(100, 50)
    await bank.fail()
    await bank.cluster.advance(days=15)
    assert await bank.letters() == [100, 50]
    assert "is held" in await bank.blocked()
    await bank.mailboxes.redrive("account")
    assert await bank.deposit(1) == 151


async def test_a_cancelled_instance_holds_its_mailbox_too(bank):
    await bank.deposit(100, 50)
    task_id = (await bank.mailboxes.list())[0].task_id
    await bank.tasks.cancel(task_id)
    assert "is held" in await bank.blocked()
    await bank.tasks.retry(task_id)
    assert await bank.deposit(1) == 151


async def test_without_the_failed_task_the_others_are_delivered_again(bank):
    await bank.deposit(100, 50)
    await bank.fail()
    await bank.cluster.client.queues.delete("default", force=True)
    await bank.discard(-1)
    assert await bank.deposit(1) == 151


async def test_a_discard_that_would_repeat_an_effect_is_refused(bank):
    await bank.deposit(100, 50, 1_000)
    await bank.fail()
    with pytest.raises(InvalidArgumentError, match="without repeating their effects"):
        await bank.discard(50)
    assert await bank.letters() == [100, 50, 1_000, -1]


async def test_an_agent_moves_only_after_saving_what_it_has_answered(bank):
    await bank.deposit(100, 50)
    await bank.cluster.advance(5)
    bank.cluster.work(Bank(bank.cluster, "fast").agent)
    await bank.cluster.advance(5)
    assert await bank.deposit(1, 1, 1, 1) == 154
    task_id = (await bank.mailboxes.list())[0].task_id
    assert (await bank.tasks.get(task_id)).queue == "fast"


async def test_the_explanation_of_a_waiting_caller_names_the_hold(bank):
    callers = Agent(queue="callers")

    @callers.task()
    async def pay(ctx: Context) -> int:
        return await ctx.request("account", 1, returns=int)

    bank.cluster.work(callers)
    await bank.deposit(100)
    await bank.fail()
    handle = await pay.submit()
    await bank.cluster.advance(5)
    assert "but is held" in str(await bank.tasks.explain(handle.task_id))
    await bank.discard(-1)
    assert await handle.result() == 101


async def test_a_failure_before_any_answer_holds_nothing(bank):
    await bank.deposit(1, 1, 1, 1, 1)
    await bank.fail()
    assert await bank.deposit(1) == 6


async def test_nothing_is_held_before_the_level_is_raised(monkeypatch):
    found_at(monkeypatch, 14)
    async with LocalCluster(seed=1) as cluster:
        bank = Bank(cluster)
        cluster.work(bank.agent)
        await bank.deposit(100)
        await bank.fail()
        assert await bank.deposit(1) == 1
