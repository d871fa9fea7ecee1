"""Handlers of many shapes, for `in_flight_replay.py`. Some break a strict rule.

The recorded journals need everything here to stay as it is."""

from __future__ import annotations

import asyncio
import uuid
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from pydantic import BaseModel, Field

from agentnode import Context, Node, Retry, TaskContext, WaitTimeoutError, current_context
from tests.compat.in_flight_cases import Cases, Process, ledger, pay, rest, spend, stall

cases = Cases("shapes")
agent = cases.default


# ---- steps and effects


@cases.add()
async def plain(ctx: Context) -> list[str]:
    twice = [await ctx.step(pay, "tea"), await ctx.step(pay, "tea")]
    return [*twice, await ctx.step(pay, what="jam"), await rest(ctx)]


@cases.add()
async def keyed(ctx: Context) -> list[str]:
    return [await ctx.step(pay, "tea", key="drink"), await rest(ctx)]


@cases.add(strict=False)
async def reused_key(ctx: Context) -> list[str]:
    """The second step shares the outcome of the first, and the third has its own."""
    found = [await ctx.step(pay, item, key="drink") for item in ("tea", "tea", "milk")]
    return [*found, await rest(ctx)]


@cases.add(strict=False)
async def lambdas(ctx: Context) -> list[str]:
    first = await ctx.step(lambda: pay("tea"))
    second = await ctx.step(lambda: pay("jam"))
    return [first, second, await rest(ctx)]


@cases.add()
async def partials_and_threads(ctx: Context) -> list[str]:
    found = [await ctx.step(partial(pay, "tea")), await ctx.step(spend, "jam")]
    return [*found, await ctx.step(asyncio.to_thread, spend, "milk"), await rest(ctx)]


@cases.add()
async def effect(ctx: Context) -> list[str]:
    found = [await ctx.once(pay, "debit", key="debit"), await ctx.once("mail", lambda: pay("mail"))]
    return [*found, await rest(ctx), await ctx.once(pay, "receipt", key="receipt")]


async def decline() -> None:
    spend("decline")
    raise ValueError("the card was declined")


@cases.add()
async def caught(ctx: Context) -> list[str]:
    found = []
    try:
        await ctx.step(decline)
    except ValueError as error:
        found = [str(error), await ctx.once(pay, "refund", key="refund")]
    return [*found, await rest(ctx)]


@cases.add()
async def nested(ctx: Context) -> list[str]:
    async def breakfast() -> str:
        return await ctx.step(pay, "tea") + await ctx.step(pay, "jam")

    return [await ctx.step(breakfast), await rest(ctx)]


async def connect() -> str:
    """Fail the first time that a task calls it."""
    spend("connect")
    lines = ledger.lines()
    if lines.count(lines[-1]) == 1 and Process.is_first:
        raise ConnectionError("connection refused")
    return "connected"


@cases.add(retry=Retry(3, backoff_initial_ms=1))
async def retried(ctx: Context) -> list[str]:
    return [await ctx.step(pay, "tea"), await ctx.step(connect), await rest(ctx)]


@cases.add()
async def retrying(ctx: Context) -> list[str]:
    with ctx.retrying(Retry(3, backoff_initial_ms=1)):
        return [await ctx.step(connect), await rest(ctx)]


@cases.add()
def blocking(ctx: TaskContext) -> list[str]:
    found = [ctx.step(spend, "tea"), ctx.once(spend, "debit", key="debit")]
    ctx.wait("continue")
    return [*found, ctx.step(spend, "last")]


# ---- concurrency and time


@cases.add()
async def fan(ctx: Context) -> list[str]:
    found = await asyncio.gather(*[ctx.step(pay, f"page {one % 3}") for one in range(6)])
    return [*found, await rest(ctx)]


@cases.add()
async def task_group(ctx: Context) -> list[Any]:
    async def order(item: str) -> list[str]:
        return [await ctx.step(pay, item), await ctx.step(pay, f"deliver {item}")]

    async with asyncio.TaskGroup() as group:
        orders = [group.create_task(order(item)) for item in ("tea", "jam")]
    return [*(one.result() for one in orders), await rest(ctx)]


@cases.add()
async def race(ctx: Context) -> list[str]:
    fast, slow = asyncio.create_task(ctx.step(pay, "fast")), asyncio.create_task(ctx.wait("never"))
    (winner,), _ = await asyncio.wait([fast, slow], return_when=asyncio.FIRST_COMPLETED)
    slow.cancel()
    await asyncio.wait([slow])
    return [winner.result(), await rest(ctx)]


@cases.add()
async def sleeps(ctx: Context) -> list[Any]:
    await ctx.sleep(1)
    drawn = [str(await ctx.uuid()), str(await ctx.now()), (await ctx.random()).random()]
    return [*drawn, await ctx.step(pay, "tea"), await rest(ctx)]


async def never_returns() -> None:
    spend("slow")
    await asyncio.Event().wait()


@cases.add()
async def timeout(ctx: Context) -> list[str]:
    found = []
    try:
        async with asyncio.timeout(0.2):
            await ctx.wait("never")
    except TimeoutError:
        found.append(await ctx.step(pay, "reminder"))
    return [*found, await rest(ctx)]


@cases.add()
async def step_timeout(ctx: Context) -> str:
    with suppress(TimeoutError):
        await asyncio.wait_for(ctx.step(never_returns), 0.5)
    return await rest(ctx)


@cases.add()
async def wait_timeout(ctx: Context) -> str:
    with suppress(WaitTimeoutError):
        await ctx.wait("never", timeout_ms=1)
    return await rest(ctx)


# ---- tasks and frames that only some versions of Python create


async def draw(ctx: Context, item: str) -> list[str]:
    """Only its branch tells its first two calls from those of another item."""
    drawn = str(await ctx.uuid())
    return [drawn, await ctx.step(stamp), await ctx.step(pay, f"{item} {drawn}")]


async def stamp() -> str:
    spend("stamp")
    return uuid.uuid4().hex


@cases.add()
async def fan_after_wait_for(ctx: Context) -> list[Any]:
    first = await asyncio.wait_for(ctx.step(pay, "tea"), 600)
    return [first, await asyncio.gather(*[draw(ctx, item) for item in "abc"]), await rest(ctx)]


@cases.add()
async def fan_of_wait_for(ctx: Context) -> list[Any]:
    found = await asyncio.gather(*[asyncio.wait_for(draw(ctx, item), 600) for item in "abc"])
    return [found, await rest(ctx)]


@cases.add()
async def wait_for_in_branches(ctx: Context) -> list[Any]:
    async def branch(item: str) -> list[Any]:
        first = await asyncio.wait_for(ctx.step(stamp), 600)
        return [first, await asyncio.wait_for(draw(ctx, item), 600), await ctx.step(stamp)]

    return [await asyncio.gather(*map(branch, "abc")), await rest(ctx)]


@cases.add()
async def wait_for_in_turn(ctx: Context) -> list[Any]:
    found = [await asyncio.wait_for(draw(ctx, item), 600) for item in "ab"]
    return [found, await draw(ctx, "c"), await rest(ctx)]


async def slow_at_first() -> str:
    spend("request")
    ctx = current_context()
    if ledger.lines().count(f"{ctx.queue} {ctx.type} request") == 1:
        await asyncio.Event().wait()
    return "response"


@cases.add()
async def repeat_after_wait_for(ctx: Context) -> list[str]:
    try:
        found = f"first {await asyncio.wait_for(ctx.step(slow_at_first), 2)}"
    except TimeoutError:
        found = f"second {await ctx.step(slow_at_first)}"
    return [found, await rest(ctx)]


@cases.add()
async def sleep_after_wait_for(ctx: Context) -> list[Any]:
    await asyncio.wait_for(ctx.sleep(1), 600)
    before = await asyncio.wait_for(ctx.now(), 600)
    await ctx.sleep(1)
    return [str(before), str(await ctx.now()), await rest(ctx)]


@cases.add()
async def as_completed(ctx: Context) -> list[Any]:
    found = [await one for one in asyncio.as_completed([draw(ctx, item) for item in "abc"])]
    return [found, await rest(ctx)]


@cases.add()
async def comprehensions(ctx: Context) -> list[Any]:
    found = {item: [await ctx.step(stamp) for _ in range(2)] for item in "ab"}
    keyed = [await ctx.step(lambda item=item: pay(item), key=item) for item in "ab"]
    return [found, keyed, await rest(ctx)]


@cases.add()
async def limited_fan(ctx: Context) -> list[Any]:
    permits = asyncio.Semaphore(2)

    async def limited(item: str) -> list[str]:
        async with permits:
            return await asyncio.shield(draw(ctx, item))

    return [await asyncio.gather(*map(limited, "abcd")), await rest(ctx)]


@cases.add()
async def failed_group(ctx: Context) -> list[str]:
    found = []
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(ctx.wait("never"))
            group.create_task(ctx.step(decline))
    except* ValueError as errors:
        found = [await ctx.step(pay, str(one)) for one in errors.exceptions]
    return [*found, await rest(ctx)]


# ---- children, messages and shared state


@agent.task()
async def child(what: str) -> str:
    return await pay(what)


@agent.task()
async def waiting_child(ctx: Context, what: str) -> list[str]:
    return [await ctx.step(pay, what), await rest(ctx, f"{what} last")]


@agent.workflow()
def pipeline(what: str) -> Node[list[str]]:
    return waiting_child.node(child.node(what))


@cases.add()
async def children(ctx: Context) -> list[str]:
    calls = [ctx.call(child, f"{item} for {ctx.queue}") for item in ("tea", "jam")]
    return [*await asyncio.gather(*calls), await rest(ctx)]


@cases.add()
async def open_children(ctx: Context) -> list[Any]:
    started = await ctx.start(waiting_child, f"started by {ctx.queue}")
    return [await ctx.call(pipeline, f"node of {ctx.queue}"), await started.result()]


@cases.add()
async def cleanup(ctx: Context) -> str:
    await ctx.on_exit(child, f"cleanup of {ctx.queue}")
    return await rest(ctx)


@cases.add()
async def board(ctx: Context) -> list[Any]:
    shared = ctx.board.named(ctx.queue)
    await shared.set("count", 1)
    found = [await shared.get("count"), await shared.update("count", lambda count: count + 1)]
    return [*found, await rest(ctx), await shared.get("count")]


@agent.mailbox("tally")
async def tally(ctx: Context, seen: tuple[str, ...] = ()) -> None:
    """It is in the middle of a turn after its second message."""
    message = await ctx.receive_message(returns=str)
    seen = (*seen, await ctx.step(pay, message.value))
    await ctx.reply(message, seen)
    if len(seen) == 2:
        message = await ctx.receive_message(returns=str)
        await ctx.reply(message, seen := (*seen, await ctx.step(pay, message.value)))
    ctx.restart(seen)


@cases.add()
async def messages(ctx: Context) -> list[Any]:
    name = ctx.queue
    await ctx.send(f"notes/{name}", "note")
    offset = (await ctx.publish(f"news-{name}", "news")).offset
    found = [offset, await ctx.receive(f"notes/{name}")]
    found += [await ctx.request(f"tally/{name}", f"{name} {one}") for one in (1, 2)]
    await rest(ctx)
    found.append(await ctx.request(f"tally/{name}", f"{name} 3", timeout_ms=600_000))
    return [*found, (await ctx.publish(f"news-{name}", "more news")).offset]


@cases.add()
async def approval(ctx: Context) -> list[Any]:
    draft = await ctx.step(pay, "draft")
    return [await ctx.approve("send", {"text": draft}), await rest(ctx)]


@cases.add()
async def locked(ctx: Context) -> list[str]:
    async with ctx.lock(f"released by {ctx.queue}"):
        first = await ctx.step(pay, "tea")
    async with ctx.lock(f"held by {ctx.queue}"):
        return [first, await rest(ctx)]


def read_notes(root: Path) -> str:
    return (root / "notes").read_text()


@cases.add()
async def workspace(ctx: Context) -> list[str]:
    async with ctx.workspace() as root:
        output = (await ctx.exec("echo tea | tee -a notes", cwd=root)).stdout
        return [output, await rest(ctx), await ctx.step(read_notes, root)]


@cases.add()
async def patched(ctx: Context) -> list[Any]:
    return [await ctx.patched("new prices"), await rest(ctx)]


# ---- the data of calls


async def add_tea(basket: list[str]) -> None:
    basket.append(spend("tea"))


@cases.add(strict=False)
async def mutates(ctx: Context) -> list[str]:
    basket: list[str] = []
    await ctx.step(add_tea, basket)
    return [*basket, await rest(ctx)]


class Ticket(BaseModel):
    id: str = Field(default_factory=lambda: uuid.uuid4().hex)


async def register(ticket: Ticket) -> str:
    spend("register")
    return ticket.id


@cases.add(strict=False)
async def generated(ctx: Context) -> list[Any]:
    ticket = Ticket()
    registered = await ctx.step(register, ticket)
    return [await rest(ctx), registered == ticket.id]


class Shelf:
    def __init__(self, item: str) -> None:
        self.item = item

    async def price(self) -> str:
        return await pay(self.item)


def items() -> list[str]:
    """Like the elements of a set, they have another order in the next process."""
    return ["tea", "jam"] if Process.is_first else ["jam", "tea"]


@cases.add()
async def bound(ctx: Context) -> list[str]:
    async def quote(item: str) -> str:
        await asyncio.sleep(0.1 * items().index(item))
        return await ctx.step(Shelf(item).price)

    return [*await asyncio.gather(quote("tea"), quote("jam")), await rest(ctx)]


@cases.add(strict=False)
async def set_order(ctx: Context) -> list[Any]:
    prices = {}
    for item in items():
        prices[item] = await ctx.step(Shelf(item).price)
    return [prices, await rest(ctx)]


@cases.add(strict=False)
async def closures(ctx: Context) -> list[Any]:
    prices = {}
    for item in items():
        prices[item] = await ctx.step(lambda item=item: pay(item))
    return [prices, await rest(ctx)]


# ---- state from outside the journal


@cases.add(strict=False)
async def checkpointed(ctx: Context) -> str:
    for page in range(ctx.checkpoint_json(0), 2):
        await ctx.step(pay, f"page {page}", key=f"page-{page}")
        ctx.save_checkpoint(page + 1)
    return await rest(ctx)


@cases.add(strict=False)
async def attempt(ctx: Context) -> list[Any]:
    return [await ctx.step(pay, "tea"), ctx.attempt, await rest(ctx)]


@cases.add(strict=False)
async def branch_on_state(ctx: Context) -> str:
    if Process.is_first:
        await ctx.step(pay, "warm up")
    return await rest(ctx)


# ---- calls that a stopping worker has interrupted


async def transfer(what: str) -> str:
    """Return the idempotency key, which the interrupted try has also used."""
    key = current_context().idempotency_key
    spend(f"{what} interrupted {key}" if Process.is_first else f"{what} repeated {key}")
    await stall()
    return key


@cases.add()
async def in_step(ctx: Context) -> list[str]:
    return [await ctx.step(pay, "tea"), await ctx.step(transfer, "step"), await rest(ctx)]


@cases.add()
async def in_keyed_step(ctx: Context) -> list[str]:
    return [await ctx.step(transfer, "step", key="transfer"), await rest(ctx)]


@cases.add()
async def in_effect(ctx: Context) -> list[str]:
    return [await ctx.once(transfer, "effect", key="transfer", repeatable=True), await rest(ctx)]


@cases.add()
async def in_nested_step(ctx: Context) -> list[Any]:
    async def settle() -> list[str]:
        return [await ctx.step(pay, "tea"), await ctx.step(transfer, "inner step")]

    return [await ctx.step(settle), await rest(ctx)]


@cases.add()
async def in_branch(ctx: Context) -> list[str]:
    async def after(first: asyncio.Task[str]) -> str:
        await first
        return await ctx.step(transfer, "branch")

    tea = asyncio.create_task(ctx.step(pay, "tea"))
    return [*await asyncio.gather(after(tea), tea), await rest(ctx)]
