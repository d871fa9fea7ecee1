"""Long-lived handlers: `ctx.restart`, mailbox agents and approvals."""

from __future__ import annotations

from typing import Any

from agentnode import Agent, Context, minutes
from coord.client import Client
from tests.compat.released_programs.program import RETRY, program
from tests.compat.released_programs.world import act, ask, fail_once, now, ping, token, work


@program(result=2, ledger=["poll", "poll", "report", "report"])
async def restart_repeats_calls_and_keys(ctx: Context, rounds: int = 1) -> int:
    await ctx.step(work, "poll")
    await ctx.once(act, "report", key="report")
    await ctx.sleep(minutes(1))
    if rounds < 2:
        ctx.restart(rounds + 1)
    return rounds


@program(result="done", ledger=["ask a", "ask a"])
async def time_in_restart(ctx: Context, since: int = 0) -> str:
    await ctx.step(ask, "a", since=since)
    await ctx.sleep(minutes(1))
    if not since:
        ctx.restart(now())
    return "done"


@program(result=2, ledger=["poll", "poll"])
async def restart_after_checkpoint(ctx: Context, rounds: int = 1) -> int:
    ctx.checkpoint_json()
    await ctx.step(work, "poll")
    await ctx.sleep(minutes(1))
    ctx.save_checkpoint(rounds)
    if rounds < 2:
        ctx.restart(rounds + 1)
    return rounds


@program(result=[1, 2], signals=[("item", 1), ("item", 2)])
async def restart_after_each_signal(ctx: Context, items: tuple[int, ...] = ()) -> list[int]:
    items = (*items, await ctx.wait("item"))
    ping()
    if len(items) < 2:
        ctx.restart(items)
    return list(items)


async def fill_inbox(client: Client) -> Any:
    for text in "a", "b", "bye":
        await client.mailboxes.send("inbox", text)
    return await receive_loop.submit()


@program(result=2, ledger=["ask a", "ask b", 'out <- "re: a"', 'out <- "re: b"'], start=fill_inbox)
async def receive_loop(ctx: Context) -> int:
    count = 0
    while (text := await ctx.receive("inbox")) != "bye":
        await ctx.send("out", await ctx.step(ask, text))
        count += 1
    return count


# Each mailbox agent has its own `Agent`, so that the other programs do not start it.
carts, support, clocks = Agent(), Agent(), Agent()


@carts.mailbox("cart", retry=RETRY)
async def cart(ctx: Context, items: tuple[str, ...] = ()) -> None:
    message = await ctx.receive_message(returns=str)
    await ctx.step(work, f"reserve {message.value}")
    await ctx.reply(message, [*items, message.value])
    ctx.restart((*items, message.value))


@program(agent=carts, result=["tea", "milk"], ledger=["reserve tea", "reserve milk"])
async def mailbox_agent_with_restart(ctx: Context) -> list[str]:
    await ctx.send("cart/ann", "tea")
    return await ctx.request("cart/ann", "milk", timeout_ms=minutes(5))


@support.mailbox("desk", retry=RETRY)
async def desk(ctx: Context) -> None:
    while True:
        message = await ctx.receive_message(returns=str)
        await ctx.board.named("status").set("active", now())
        await ctx.step(work, "log", auth=token())
        await ctx.reply(message, await ctx.step(ask, message.value))


@program(
    agent=support,
    result=["re: a", "re: b"],
    ledger=["ask a", "ask b", "board active = *"],
    repeated=["log"],
    optional=['desk/ann <- "b"'],  # a parked agent leaves the request in its mailbox
)
async def mailbox_agent_with_time_and_token(ctx: Context) -> list[str]:
    first = await ctx.request("desk/ann", "a", timeout_ms=minutes(5))
    await ctx.sleep(minutes(1))
    return [first, await ctx.request("desk/ann", "b", timeout_ms=minutes(5))]


@clocks.mailbox("clock", retry=RETRY)
async def clock(ctx: Context) -> None:
    while True:
        message = await ctx.receive_message(returns=str)
        await ctx.reply(message, {"zone": message.value, "time": now()})


@program(agent=clocks, result=["a", "b"])
async def time_in_reply(ctx: Context) -> list[str]:
    first = await ctx.request("clock/1", "a", timeout_ms=minutes(5))
    await ctx.sleep(minutes(1))
    second = await ctx.request("clock/1", "b", timeout_ms=minutes(5))
    return [first["zone"], second["zone"]]


@program(agent=clocks, result="attempt")
async def attempt_in_request(ctx: Context) -> str:
    reply = await ctx.request("clock/1", f"attempt {ctx.attempt}", timeout_ms=minutes(5))
    fail_once()
    return reply["zone"].split()[0]


async def join_team(client: Client) -> Any:
    for member in "ann", "bob":
        await client.mailboxes.join("team", member)
    return await attempt_in_broadcast.submit()


@program(result=2, repeated=['ann <- "attempt *"', 'bob <- "attempt *"'], start=join_team)
async def attempt_in_broadcast(ctx: Context) -> int:
    members = await ctx.broadcast("team", f"attempt {ctx.attempt}")
    fail_once()
    return members


@program(result="re: a", ledger=["ask a", "publish re: a"], repeated=["log"], approvals=["review"])
async def approval_after_step_with_token(ctx: Context) -> str:
    await ctx.step(work, "log", auth=token())
    text = await ctx.approve("review", await ctx.step(ask, "a"))
    await ctx.once(act, f"publish {text}", key="publish")
    return text


@program(result="re: a", ledger=["ask a", 'user <- "re: a"'], approvals=["review"])
async def approval_before_retry(ctx: Context) -> str:
    text = await ctx.approve("review", await ctx.step(ask, "a"))
    fail_once()
    await ctx.send("user", text)
    return text
