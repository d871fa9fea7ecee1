"""Fallbacks, compensation, timeouts and retries."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from agentnode import (
    Agent,
    Context,
    PermanentError,
    RetryLater,
    WaitTimeoutError,
    minutes,
)
from coord.client import TaskFailedError
from tests.compat.released_programs.program import RETRY, program
from tests.compat.released_programs.world import (
    RefusedError,
    act,
    act_idempotently,
    ask,
    child_runs,
    fail_once,
    first_time,
    ping,
    refuse,
    work,
    world,
)

agent = Agent()
GO = [("go", "yes")]


async def refuse_once(text: str) -> str:
    if first_time(text):
        raise RefusedError(text)
    return await work(text)


@program(result="re: a", ledger=["ask a", 'user <- "re: a"'], repeated=["primary"], signals=GO)
async def fallback_step(ctx: Context) -> str:
    try:
        answer = await ctx.step(refuse, "primary")
    except RefusedError:
        answer = await ctx.step(ask, "a")
    await ctx.send("user", answer)
    await ctx.wait("go")
    ping()
    return answer


@program(result="post ok", ledger=["post"], repeated=["email"], signals=GO)
async def fallback_effect(ctx: Context) -> str:
    try:
        receipt = await ctx.step(refuse, "email")
    except RefusedError:
        receipt = await ctx.once(act, "post", key="post")
    fail_once()
    await ctx.wait("go")
    return receipt


@program(result="primary ok", ledger=["primary"], repeated=["backup"], signals=GO)
async def both_providers_fail_then_primary_recovers(ctx: Context) -> str:
    try:
        answer = await ctx.step(refuse_once, "primary")
    except RefusedError:
        answer = await ctx.step(refuse, "backup")
    await ctx.wait("go")
    return answer


@program(
    result="upload ok",
    ledger=["upload", 'ops <- "failed"', "board error = true"],
    signals=GO,
)
async def report_error_and_raise(ctx: Context) -> str:
    try:
        receipt = await ctx.step(refuse_once, "upload")
    except RefusedError:
        await ctx.send("ops", "failed")
        await ctx.board.named("status").set("error", True)
        raise
    await ctx.wait("go")
    return receipt


@program(result="upload ok", ledger=["upload", "page on-call", "ask why", "announce"], signals=GO)
async def effect_in_except_block_then_raise(ctx: Context) -> str:
    try:
        receipt = await ctx.step(refuse_once, "upload")
    except RefusedError:
        await ctx.step(ask, "why")
        await ctx.once(act, "page on-call", key="page")
        raise
    await ctx.once(act, "announce", key="announce")
    await ctx.wait("go")
    return receipt


@program(result="upload ok", ledger=["upload"], signals=GO)
async def signal_in_except_block_then_raise(ctx: Context) -> str:
    try:
        return await ctx.step(refuse_once, "upload")
    except RefusedError:
        await ctx.wait("go")
        raise


@program(result="done", ledger=["prepare", "page on-call", 'user <- "finished"'])
async def effect_after_error_outside_steps(ctx: Context) -> str:
    try:
        await ctx.step(work, "prepare")
        fail_once()
    except ConnectionError:
        await ctx.once(act, "page on-call", key="page")
        raise
    await ctx.send("user", "finished")
    return "done"


@program(result="test ok", ledger=["create", "test", "destroy"], signals=GO)
async def cleanup_in_finally(ctx: Context) -> str:
    await ctx.once(act, "create", key="create")
    try:
        report = await ctx.step(work, "test")
        await ctx.wait("go")
    finally:  # agentnode: ignore
        await ctx.once(act, "destroy", key="destroy")
    return report


@program(
    result="test ok",
    ledger=["test", 'board phase = "idle"'],
    repeated=["unlock"],
    signals=GO,
)
async def finally_runs_in_failed_attempt(ctx: Context) -> str:
    try:
        report = await ctx.step(refuse_once, "test")
        await ctx.step(str, "summary")
    finally:  # agentnode: ignore
        await ctx.step(work, "unlock")
        await ctx.board.named("status").set("phase", "idle")
    await ctx.wait("go")
    return report


@program(result="yes", ledger=["test"], repeated=['log <- "*"'], signals=GO)
async def finally_sends_status(ctx: Context) -> str:
    status = "failed"
    try:
        await ctx.step(refuse_once, "test")
        status = "passed"
    finally:  # agentnode: ignore
        await ctx.send("log", status)
    return await ctx.wait("go")


@program(
    result="cancelled",
    ledger=["book flight", "book hotel", "cancel hotel", "cancel flight"],
    repeated=["book car"],
)
async def saga(ctx: Context) -> str:
    booked = []
    try:
        for part in "flight", "hotel":
            await ctx.once(act_idempotently, f"book {part}", key=part, repeatable=True)
            booked.append(part)
        await ctx.step(refuse, "book car")
    except RefusedError:
        for part in reversed(booked):
            await ctx.once(act_idempotently, f"cancel {part}", key=f"undo {part}", repeatable=True)
        return "cancelled"
    return "booked"


@program(result="re: small", ledger=["ask small", 'user <- "re: small"'], signals=GO)
async def timeout_selects_fallback(ctx: Context) -> str:
    try:
        async with asyncio.timeout(5):
            answer = await ctx.step(ask, "large", 20)
    except TimeoutError:
        answer = await ctx.step(ask, "small")
    await ctx.send("user", answer)
    await ctx.wait("go")
    return answer


@program(result="yes", ledger=["fast", "pay"], signals=GO)
async def wait_for_cancels_second_step(ctx: Context) -> str:
    async def enrich() -> None:
        await ctx.step(work, "fast")
        await ctx.step(work, "slow", 20)

    with suppress(TimeoutError):
        await asyncio.wait_for(enrich(), 5)
    await ctx.once(act, "pay", key="pay")
    return await ctx.wait("go")


@program(result="expired", ledger=["cancel"], repeated=["poll"], signals=GO)
async def timeout_around_polling(ctx: Context) -> str:
    try:
        async with asyncio.timeout(6):
            while await ctx.step(work, "poll") != "paid":  # noqa: ASYNC110
                await asyncio.sleep(3)
    except TimeoutError:
        await ctx.once(act, "cancel", key="cancel")
    await ctx.wait("go")
    return "expired"


@program(result="escalated", ledger=['boss <- "no answer"', "ask a"])
async def signal_times_out(ctx: Context) -> str:
    await ctx.step(ask, "a")
    try:
        return await ctx.wait("go", timeout_ms=minutes(1))
    except WaitTimeoutError:
        await ctx.send("boss", "no answer")
    ping()
    return "escalated"


@program(result="yes", optional=['user <- "reminder"'], signals=GO)
async def reminders_until_signal(ctx: Context) -> str:
    while True:
        try:
            return await ctx.wait("go", timeout_ms=minutes(2))
        except WaitTimeoutError:
            await ctx.send("user", "reminder")


@program(result="fetch ok", ledger=["start job", "fetch"])
async def retry_later_until_ready(ctx: Context) -> str:
    await ctx.once(act, "start job", key="start")
    if first_time("not ready"):
        raise RetryLater(minutes(1))
    return await ctx.step(work, "fetch")


@agent.task(retry=RETRY)
async def render(engine: str) -> str:
    child_runs(engine)
    if engine == "gpu":
        raise PermanentError("no device")
    return engine


@program(agent=agent, result="cpu", ledger=["child gpu", "child cpu"])
async def fallback_child(ctx: Context) -> str:
    try:
        return await ctx.call(render, "gpu")
    except TaskFailedError:
        image = await ctx.call(render, "cpu")
    ping()
    return image


async def read_quote() -> int:
    await work("read quote")
    return 1 if world.has("refresh") else 0


@program(result=1, ledger=["refresh", "read quote", "read quote"], signals=GO)
async def same_step_before_and_after_effect(ctx: Context) -> int:
    if not await ctx.step(read_quote):
        await ctx.once(act, "refresh", key="refresh")
    quote = await ctx.step(read_quote)
    await ctx.wait("go")
    return quote
