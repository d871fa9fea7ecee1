"""A shop that sets no option pays each instalment once, as it was approved, and within its budget.

For three days, a sender delivers each order several times, and a reviewer clicks every button
twice. The verdict comes from the ledgers of the bank and the model's provider, not from coord."""

import asyncio
import json
import random
from collections import Counter
from contextlib import suppress

import pytest

from agentnode import Agent, Concurrency, Context, days, key
from coord.client import CoordError, LimitBudget
from tests.adapters.model_clients.test_hard_budgets import PRICE, Provider, question
from tests.support.deployments import checked_cluster

pytestmark = pytest.mark.slow

ORDERS, ACCOUNTS, ROUNDS = 18, ("ada", "bob", "cy"), 3
DAILY_BUDGET = 10 * PRICE
HOUR_S = 3_600


class World:
    def clear(self) -> None:
        self.provider = Provider()
        self.payments: list[tuple[str, int]] = []
        self.approved: set[tuple[str, int]] = set()  # what the reviewer saw, and said yes to
        self.totals: Counter[str] = Counter()
        self.requests_by_day: Counter[object] = Counter()
        self.seen: Counter[str] = Counter()


world = World()


async def assess(order: str, turn: int) -> None:
    await world.provider.llm.chat.completions.create(**question(order, max_tokens=PRICE))
    world.requests_by_day[world.cluster.now.date()] += 1


async def pay(order: str, amount: int) -> None:
    world.payments.append((order, amount))


async def read_total(account: str) -> int:
    return world.totals[account]


async def write_total(account: str, total: int) -> None:
    world.totals[account] = total


def shop(bug):
    agent, strategy = Agent(), {"strategy": "queue"} if bug == "lost update" else {}

    @agent.task(concurrency=Concurrency(key("account"), **strategy))
    async def fulfill(ctx: Context, order: str, account: str, instalments: list[int]) -> None:
        for turn in range(ROUNDS):
            await ctx.step(assess, order, turn)
        for number, amount in enumerate(instalments):
            total = await ctx.step(read_total, account)
            await ctx.approve("payment", {"order": order, "amount": amount})
            await ctx.once(pay, order, amount, key=f"pay-{number}")
            await ctx.step(write_total, account, total + amount)

    return agent, fulfill


async def deliver(fulfill, number, rng, bug):
    order, account = f"order-{number}", ACCOUNTS[number % len(ACCOUNTS)]
    options = {"retention_ms": HOUR_S * 1_000} if bug == "paid twice" else {}
    await asyncio.sleep(number // 6 * 24 * HOUR_S + rng.uniform(0, 60))
    for pause_s in 0, 1, rng.uniform(2, 10) * HOUR_S, rng.uniform(2, 10) * HOUR_S:
        await asyncio.sleep(pause_s)
        keyed = fulfill.options(idempotency_key=order, **options)
        await keyed.submit(order, account, [5 + number, 9_000 + number])


async def review(tasks, rng, bug):
    async def click(request, is_yes):
        """Send the ID only if the cluster asks for it, as a script from before IDs would."""
        request_id = request.request_id
        if bug == "unapproved":
            pending = await tasks.approvals(request.task_id)
            request_id = pending[0].request_id if pending else request_id
        try:
            await tasks.decide(request.task_id, "payment", approve=is_yes, by="ann")
        except CoordError:
            world.seen["refused"] += 1
            with suppress(CoordError):
                await tasks.decide(
                    request.task_id, "payment", approve=is_yes, request_id=request_id
                )

    while True:
        await asyncio.sleep(HOUR_S / 2)
        for request in await tasks.approvals():
            is_yes, shown = rng.random() < 0.8, json.loads(request.summary)
            world.seen["yes" if is_yes else "no"] += 1
            if is_yes:
                world.approved.add((shown["order"], shown["amount"]))
            for _ in range(2):
                await click(request, is_yes)
                await asyncio.sleep(0.5)


async def faults_of(seed, bug=""):
    world.clear()
    rng, (agent, fulfill) = random.Random(seed), shop(bug)
    async with checked_cluster(seed=seed) as world.cluster, asyncio.TaskGroup() as group:
        cluster, kind = world.cluster, {"hard": False} if bug == "overspent" else {}
        await cluster.client.limits.set("tokens", budget=LimitBudget(DAILY_BUDGET, days(1), **kind))
        cluster.work(agent, workers=2)
        reviewer = group.create_task(review(cluster.client.tasks, rng, bug))
        for number in range(ORDERS):
            group.create_task(deliver(fulfill, number, rng, bug))
        for _ in range(7):
            await cluster.advance(hours=23)
            await cluster.lose_leader()
        reviewer.cancel()
    paid = Counter(world.payments)
    totals = Counter()
    for order, amount in world.payments:
        totals[ACCOUNTS[int(order.removeprefix("order-")) % len(ACCOUNTS)]] += amount
    allowed = DAILY_BUDGET // PRICE + world.provider.most_open
    faults = {
        "paid twice": max(paid.values()) > 1,
        "unapproved": not paid.keys() <= world.approved,
        "unpaid": not paid.keys() >= world.approved,
        "lost update": totals != world.totals,
        "overspent": max(world.requests_by_day.values()) > allowed,
    }
    return {name for name, is_found in faults.items() if is_found}


@pytest.mark.parametrize(
    "seed", [0, *[pytest.param(n, marks=pytest.mark.long) for n in range(1, 9)]]
)
async def test_each_payment_is_made_once_as_approved_and_within_the_budget(seed):
    assert await faults_of(seed) == set()
    assert min(world.seen[one] for one in ("yes", "no", "refused")) > 0
    assert world.requests_by_day.total() == ORDERS * ROUNDS
    assert len(world.requests_by_day) > 3  # the budget has delayed some orders


@pytest.mark.parametrize("bug", ["paid twice", "unapproved", "lost update", "overspent"])
async def test_the_ledgers_reveal_an_unsafe_choice(bug):
    assert bug in await faults_of(0, bug)
