"""Loops and consumers that resume at a checkpoint."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from agentnode import Agent, Context, minutes
from coord.client import Client
from tests.compat.released_programs.program import RETRY, program
from tests.compat.released_programs.world import (
    act,
    act_idempotently,
    ask,
    child_runs,
    fail_once,
    ping,
    work,
    work_blocking,
)

agent = Agent()
GO = [("go", "yes")]
PAGES = ["page 0", "page 1", "page 2"]


async def save(ctx: Context, checkpoint: Any) -> None:
    ctx.save_checkpoint(checkpoint)
    await ctx.flush()


@program(result=3, ledger=PAGES)
async def checkpoint_loop_with_retry(ctx: Context) -> int:
    for page in range(ctx.checkpoint_json(0), 3):
        await ctx.step(work, f"page {page}")
        await save(ctx, page + 1)
        if page == 1:
            fail_once()
    return 3


@program(result=3, ledger=[f"ask {page}" for page in PAGES])
async def checkpoint_loop_without_flush(ctx: Context) -> int:
    for page in range(ctx.checkpoint_json(0), 3):
        await ctx.step(ask, f"page {page}")
        ctx.save_checkpoint(page + 1)
    return 3


@program(result=3, ledger=PAGES)
async def checkpoint_loop_with_keyed_sleeps(ctx: Context) -> int:
    for page in range(ctx.checkpoint_json(0), 3):
        await ctx.step(work, f"page {page}")
        await ctx.sleep(minutes(1), key=f"pause {page}")
        await save(ctx, page + 1)
    return 3


@program(result=3, ledger=PAGES)
async def checkpoint_loop_with_plain_sleeps(ctx: Context) -> int:
    """The pause only spreads the load, so it does no harm if a resumed loop skips one."""
    for page in range(ctx.checkpoint_json(0), 3):
        await ctx.step(work, f"page {page}")
        await save(ctx, page + 1)
        await ctx.sleep(minutes(1))
    return 3


@program(result=3, ledger=["pay 0", "pay 1", "pay 2"])
async def checkpoint_loop_with_effects(ctx: Context) -> int:
    for order in range(ctx.checkpoint_json(0), 3):
        await ctx.once(act_idempotently, f"pay {order}", key=f"pay-{order}", repeatable=True)
        await save(ctx, order + 1)
        ping()
    return 3


@program(result=2, ledger=["ask 0", "ask 1", 'out <- "re: 0"', 'out <- "re: 1"', "board done = 2"])
async def checkpoint_loop_with_sends_and_board(ctx: Context) -> int:
    for item in range(ctx.checkpoint_json(0), 2):
        await ctx.send("out", await ctx.step(ask, str(item)))
        await ctx.board.named("status").set("done", item + 1)
        await save(ctx, item + 1)
        ping()
    return 2


@program(result=3, ledger=[*PAGES, 'board phase = "copying"'])
async def checkpoint_loop_with_constant_board_write(ctx: Context) -> int:
    for page in range(ctx.checkpoint_json(0), 3):
        await ctx.board.named("status").set("phase", "copying")
        await ctx.step(work, f"page {page}")
        await save(ctx, page + 1)
    return 3


@program(result=3, ledger=PAGES, repeated=["read settings"])
async def checkpoint_loop_with_constant_step(ctx: Context) -> int:
    """Every round reads the same settings, so an earlier round's outcome is good enough."""
    for page in range(ctx.checkpoint_json(0), 3):
        await ctx.step(work, "read settings")
        await ctx.step(work, f"page {page}")
        await save(ctx, page + 1)
    return 3


def count_page(page: int, count: int) -> int:
    return count + 1


@program(result=3, ledger=["board count = 3"])
async def checkpoint_loop_with_board_updates(ctx: Context) -> int:
    for page in range(ctx.checkpoint_json(0), 3):
        await ctx.board.named("status").update("count", partial(count_page, page), default=0)
        await save(ctx, page + 1)
        ping()
    return 3


@program(result=["re: 0", "re: 1", "re: 2"], ledger=["ask 0", "ask 1", "ask 2"])
async def checkpoint_loop_with_lambdas(ctx: Context) -> list[str]:
    answers = ctx.checkpoint_json([])
    for item in range(len(answers), 3):
        answers.append(await ctx.step(lambda: ask(str(item))))  # noqa: B023
        await save(ctx, answers)
    return answers


@agent.task(retry=RETRY)
async def convert(page: int) -> int:
    child_runs(f"page {page}")
    return page


@program(agent=agent, result=[0, 1], ledger=["child page 0", "child page 1"])
async def checkpoint_loop_with_children(ctx: Context) -> list[int]:
    done = ctx.checkpoint_json([])
    while len(done) < 2:
        done.append(await ctx.call(convert, len(done)))
        await save(ctx, done)
    return done


@program(result=[1, 2], signals=[("item", 1), ("item", 2)])
async def checkpoint_loop_with_keyed_waits(ctx: Context) -> list[int]:
    items = ctx.checkpoint_json([])
    while len(items) < 2:
        items.append(await ctx.wait("item", key=f"item {len(items)}"))
        await save(ctx, items)
    return items


@program(result="re: plan", ledger=["ask plan", *PAGES])
async def step_before_checkpoint_is_read(ctx: Context) -> str:
    plan = await ctx.step(ask, "plan")
    for page in range(ctx.checkpoint_json(0), 3):
        await ctx.step(work, f"page {page}")
        await save(ctx, page + 1)
    return plan


@program(result="re: plan", ledger=["ask plan", *PAGES])
async def step_between_checkpoint_and_loop(ctx: Context) -> str:
    first = ctx.checkpoint_json(0)
    plan = await ctx.step(ask, "plan")
    for page in range(first, 3):
        await ctx.step(work, f"page {page}")
        await save(ctx, page + 1)
    return plan


@program(result="done", ledger=["open a", "open b", *PAGES])
async def setup_loop_before_checkpoint_loop(ctx: Context) -> str:
    first = ctx.checkpoint_json(0)
    for source in "ab":
        await ctx.step(work, f"open {source}")
    for page in range(first, 3):
        await ctx.step(work, f"page {page}")
        await save(ctx, page + 1)
    return "done"


@program(result="yes", ledger=["reserve", 'user <- "started"', *PAGES], signals=GO)
async def commitments_before_checkpoint_loop(ctx: Context) -> str:
    first = ctx.checkpoint_json(0)
    answer = await ctx.wait("go")
    await ctx.once(act, "reserve", key="reserve")
    await ctx.send("user", "started")
    for page in range(first, 3):
        await ctx.step(work, f"page {page}")
        await save(ctx, page + 1)
    return answer


@program(result="re: yes", ledger=["ask a", "pay", "ask yes"], signals=GO)
async def checkpoint_skips_finished_phases(ctx: Context) -> str:
    state = ctx.checkpoint_json({})
    if "paid" not in state:
        await ctx.step(ask, "a")
        state["paid"] = await ctx.once(act, "pay", key="pay")
        await save(ctx, state)
    if "answer" not in state:
        state["answer"] = await ctx.wait("go")
        await save(ctx, state)
    return await ctx.step(ask, state["answer"])


@program(result="yes", ledger=[*PAGES, "publish"], signals=GO)
async def checkpoint_loop_before_signal(ctx: Context) -> str:
    for page in range(ctx.checkpoint_json(0), 3):
        await ctx.step(work, f"page {page}")
        await save(ctx, page + 1)
    answer = await ctx.wait("go")
    await ctx.once(act, "publish", key="publish")
    return answer


@program(result="done", repeated=['log <- "starting at *"'], ledger=PAGES)
async def checkpoint_in_message(ctx: Context) -> str:
    first = ctx.checkpoint_json(0)
    await ctx.send("log", f"starting at {first}")
    for page in range(first, 3):
        await ctx.step(work, f"page {page}")
        await save(ctx, page + 1)
    return "done"


@program(result="yes", ledger=PAGES, signals=GO)
async def checkpoint_is_written_but_never_read(ctx: Context) -> str:
    for page in PAGES:
        await ctx.step(work, page)
        await save(ctx, page)
    return await ctx.wait("go")


async def copy_pages(ctx: Context) -> int:
    for page in range(ctx.checkpoint_json(0), 3):
        work_blocking(f"page {page}")
        await save(ctx, page + 1)
    return 3


@program(result="yes", ledger=["ask plan", *PAGES], signals=GO)
async def checkpoint_inside_step(ctx: Context) -> str:
    await ctx.step(ask, "plan")
    await ctx.step(copy_pages, ctx, key="copy")
    return await ctx.wait("go")


def with_orders(name: str) -> Callable[[Client], Awaitable[Any]]:
    """Return a `start` function that fills the topic "orders" and submits a consumer."""

    async def start(client: Client) -> Any:
        for order in "ABC":
            await client.topics.publish("orders", order)
        await client.topics.subscribe("orders", "billing", ack_wait_ms=10_000)
        return await globals()[name].submit()

    return start


ORDERS = [f'orders <- "{order}"' for order in "ABC"]


async def collect_one(ctx: Context, orders: list[str]) -> None:
    for delivery in await ctx.client.topics.fetch("orders", "billing", wait_ms=30_000):
        orders.append(delivery.json())
        await save(ctx, orders)
        await ctx.client.topics.ack(delivery)


@program(result=["A", "B", "C"], ledger=ORDERS, start=with_orders("consumer_with_sleeps"))
async def consumer_with_sleeps(ctx: Context) -> list[str]:
    orders = ctx.checkpoint_json([])
    while len(orders) < 3:
        await collect_one(ctx, orders)
        await ctx.sleep(minutes(1), key=f"pause {len(orders)}")
    return sorted(orders)


@program(
    result=["A", "B", "C"],
    ledger=ORDERS,
    optional=["report *"],
    start=with_orders("consumer_with_retry"),
)
async def consumer_with_retry(ctx: Context) -> list[str]:
    orders = ctx.checkpoint_json([])
    while len(orders) < 3:
        await collect_one(ctx, orders)
        await ctx.step(work, f"report {len(orders)}")
        if len(orders) == 2:
            fail_once()
    return sorted(orders)


@program(
    result=3,
    ledger=[*ORDERS, "bill A", "bill B", "bill C"],
    start=with_orders("consumer_with_effects"),
)
async def consumer_with_effects(ctx: Context) -> int:
    billed = set(ctx.checkpoint_json([]))
    while len(billed) < 3:
        for delivery in await ctx.client.topics.fetch("orders", "billing", wait_ms=30_000):
            order = delivery.json()
            await ctx.once(act_idempotently, f"bill {order}", key=order, repeatable=True)
            billed.add(order)
            await save(ctx, sorted(billed))
            await ctx.client.topics.ack(delivery)
    return len(billed)


@program(
    result="done",
    ledger=[*ORDERS, "bill A", "bill B", "bill C"],
    start=with_orders("consumer_without_checkpoint"),
)
async def consumer_without_checkpoint(ctx: Context) -> str:
    """The subscription is the only record of progress."""
    while deliveries := await ctx.client.topics.fetch("orders", "billing", wait_ms=30_000):
        order = deliveries[0].json()
        await ctx.once(act_idempotently, f"bill {order}", key=order, repeatable=True)
        await ctx.client.topics.ack(deliveries[0])
    return "done"
