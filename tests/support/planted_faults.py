"""Programs with one mistake each, which only one kind of fault reveals."""

from __future__ import annotations

import asyncio
from collections import Counter

from agentnode import Agent, Context, Retry, TaskContext
from coord.client import CoordError, NoLeaderError

agent, next_agent = Agent(), Agent()
world: dict = {}


async def run(cluster, function):
    world.clear()
    cluster.work(agent)
    return await (await function.submit()).result()


async def destroy_sandbox(name: int) -> None:
    await asyncio.sleep(0)
    del world[name]


@agent.task()
async def sandboxed(ctx: Context) -> None:
    async def execute() -> None:
        world[ctx.attempt] = "running"
        try:
            await asyncio.sleep(1)
        finally:
            await destroy_sandbox(ctx.attempt)

    await ctx.step(execute)


async def cleanup_in_finally(cluster):
    await run(cluster, sandboxed)
    assert not world


@agent.task()
async def plan(ctx: Context) -> str:
    async def save() -> str:
        await asyncio.sleep(0.1)
        world["plan"] = f"plan {ctx.attempt}"
        return world["plan"]

    return await ctx.step(save)


async def write_without_fence(cluster):
    assert await run(cluster, plan) == world["plan"]


@agent.task()
def plan_in_thread(ctx: TaskContext) -> str:
    def save() -> str:
        ctx.client.kv.put("plan", f"plan {ctx.attempt}")
        return f"plan {ctx.attempt}"

    return ctx.step(save)


async def write_without_fence_in_thread(cluster):
    result = await run(cluster, plan_in_thread)
    assert (await cluster.client.kv.get("plan")).value.decode() == result


@agent.task()
async def book(ctx: Context) -> bool:
    try:
        await ctx.client.kv.put("seat", "booked", timeout_ms=1_000)
    except CoordError:
        return False
    return True


async def unknown_outcome_as_failure(cluster):
    assert await run(cluster, book) == (await cluster.client.kv.get("seat") is not None)


@agent.task()
async def may_send(ctx: Context) -> bool:
    try:
        return await ctx.client.kv.get("blocked", timeout_ms=2_500) is None
    except NoLeaderError:
        return True


async def outage_as_missing_key(cluster):
    await cluster.client.kv.put("blocked", "yes")
    assert not await run(cluster, may_send)


def send_receipt() -> None:
    world["receipt"] = "sent"


@agent.task()
async def confirm(ctx: Context) -> str:
    try:
        await ctx.step(send_receipt)
    except OSError:
        ctx.logger.info("no receipt")
    return "sent"


async def swallowed_error(cluster):
    assert await run(cluster, confirm) == world.get("receipt")


def pay_with(provider: str) -> None:
    world[provider] = "paid"


@agent.task()
async def pay(ctx: Context) -> None:
    try:
        async with asyncio.timeout(30):
            await ctx.step(pay_with, "card")
    except TimeoutError:
        await ctx.step(pay_with, "invoice")


async def timeout_as_failure(cluster):
    await run(cluster, pay)
    assert len(world) == 1


def log_event(name: str) -> None:
    world.setdefault(name, None)


@agent.task(retry=Retry(1))
async def audit(ctx: Context) -> None:
    await asyncio.gather(ctx.step(log_event, "a"), ctx.step(log_event, "b"))


async def fast_steps_in_starting_order(cluster):
    await run(cluster, audit)
    assert cluster.now.second > 0 or list(world) == ["a", "b"]


@agent.task()
async def edit(ctx: Context) -> int:
    await ctx.wait("version")
    return await ctx.wait("version")


async def last_signal_as_newest(cluster):
    cluster.work(agent)
    handle = await edit.submit()

    async def send(version: int) -> None:
        await asyncio.sleep(10 * version)
        await handle.signal("version", version)

    await asyncio.gather(send(1), send(2))
    assert await handle.result() == 2


def count(day: str, event: str) -> None:
    world[event] = day


@agent.task()
async def reserve(ctx: Context) -> None:
    await ctx.step(count, str((await ctx.now()).date()), "reserve")
    await ctx.sleep(60_000)
    await ctx.step(count, str((await ctx.now()).date()), "release")


async def quota_by_date(cluster):
    await run(cluster, reserve)
    assert world["reserve"] == world["release"]


def connect() -> None:
    world["connections"] = world.get("connections", 0) + 1


def connections() -> int:
    return world["connections"]


@agent.task()
async def poll(ctx: Context) -> int:
    connect()
    await ctx.sleep(500)
    return await ctx.step(connections)


async def reconnect_by_restart(cluster):
    assert await run(cluster, poll) > 1


def quote(amount: int) -> int:
    return amount


def charge(amount: int) -> None:
    world.setdefault("charges", Counter())[amount] += 1


@agent.task()
async def order(ctx: Context) -> None:
    amount = await ctx.step(quote, 10)
    await ctx.once(charge, amount, key="charge", repeatable=True)
    await ctx.sleep(1_000)


@next_agent.task(name="order")
async def order_with_tax(ctx: Context) -> None:
    amount = await ctx.step(quote, 12)
    await ctx.once(charge, amount, key="charge", repeatable=True)
    await ctx.sleep(1_000)


async def edit_before_a_commitment(cluster):
    await run(cluster, order)


def charge_twice() -> None:
    world["charges"] = world.get("charges", 0) + 1


@agent.task()
async def bill(ctx: Context) -> None:
    await ctx.step(quote, 1)
    await ctx.step(charge_twice)


async def payment_in_a_step(cluster):
    await run(cluster, bill)
    assert world["charges"] == 1


async def tolerates_one_repeat(cluster):
    await run(cluster, bill)
    assert world["charges"] <= 2
