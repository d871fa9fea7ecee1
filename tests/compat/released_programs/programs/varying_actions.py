"""Board writes, messages and children whose arguments differ between executions."""

from __future__ import annotations

import asyncio

from agentnode import Agent, Context, PermanentError, minutes
from tests.compat.released_programs.program import RETRY, program
from tests.compat.released_programs.world import (
    act,
    ask,
    child_runs,
    fail_once,
    now,
    ping,
    token,
    work,
)

agent = Agent()
GO = [("go", "yes")]


@program(result="done", ledger=["board seen = *"])
async def time_on_board(ctx: Context) -> str:
    await ctx.board.named("status").set("seen", now())
    await ctx.sleep(minutes(1))
    return "done"


@program(result="pay ok", ledger=["board seen = *", "ask a", "pay"], signals=GO)
async def time_on_board_before_commitments(ctx: Context) -> str:
    await ctx.step(ask, "a")
    await ctx.board.named("status").set("seen", now())
    receipt = await ctx.once(act, "pay", key="pay")
    await ctx.wait("go")
    return receipt


@program(result="done", ledger=["board seen = *", "poll 0", "poll 1"])
async def time_on_board_in_a_loop(ctx: Context) -> str:
    for number in range(2):
        await ctx.board.named("status").set("seen", now())
        await ctx.step(work, f"poll {number}")
        await ctx.sleep(minutes(1))
    return "done"


@program(result="yes", ledger=['board phase = "finished at *"', "build"], signals=GO)
async def time_in_phases_on_board(ctx: Context) -> str:
    board = ctx.board.named("status")
    await board.set("phase", f"started at {now()}")
    await ctx.step(work, "build")
    await board.set("phase", "waiting")
    answer = await ctx.wait("go")
    await board.set("phase", f"finished at {now()}")
    return answer


@program(result="done", ledger=['board phase = "finished"'])
async def time_on_board_before_a_constant(ctx: Context) -> str:
    board = ctx.board.named("status")
    await board.set("phase", f"started at {now()}")
    await board.set("phase", "finished")
    await ctx.sleep(minutes(1))
    return "done"


@program(
    result=lambda attempt, ledger: f"board attempt = {attempt}" in ledger,
    ledger=["board attempt = *"],
)
async def attempt_on_board(ctx: Context) -> int:
    await ctx.board.named("status").set("attempt", ctx.attempt)
    fail_once()
    return ctx.attempt


@program(result="done", repeated=["board attempt-* = true"])
async def attempt_in_key_on_board(ctx: Context) -> str:
    await ctx.board.named("status").set(f"attempt-{ctx.attempt}", True)
    fail_once()
    return "done"


@program(result=1, ledger=['board visits = {"count": 1, "at": *}'], signals=GO)
async def board_update_captures_time(ctx: Context) -> int:
    at = now()
    visits = await ctx.board.named("status").update(
        "visits", lambda old: {"count": old["count"] + 1, "at": at}, default={"count": 0}
    )
    await ctx.wait("go")
    return visits["count"]


@program(result="yes", ledger=["board started = *"], signals=GO)
async def time_in_compare_and_set(ctx: Context) -> str:
    await ctx.board.named("status").compare_and_set("started", 0, now())
    return await ctx.wait("go")


@program(result="yes", ledger=['user <- "started at *"'], signals=GO)
async def time_in_send(ctx: Context) -> str:
    await ctx.send("user", f"started at {now()}")
    return await ctx.wait("go")


@program(result="yes", ledger=["ask a"], repeated=['log <- "alive at *"'], signals=GO)
async def time_in_heartbeat_message(ctx: Context) -> str:
    await ctx.send("log", f"alive at {now()}")
    await ctx.step(ask, "a")
    return await ctx.wait("go")


@program(result="done", repeated=['log <- "a at *"', 'log <- "b at *"'])
async def time_in_sends_of_a_loop(ctx: Context) -> str:
    for phase in "ab":
        await ctx.send("log", f"{phase} at {now()}")
        await ctx.sleep(minutes(1))
    return "done"


async def log(ctx: Context, text: str) -> None:
    await ctx.send("log", f"{text} at {now()}")


@program(result="yes", repeated=['log <- "begin at *"', 'log <- "end at *"'], signals=GO)
async def time_in_sends_of_a_helper(ctx: Context) -> str:
    await log(ctx, "begin")
    answer = await ctx.wait("go")
    await log(ctx, "end")
    return answer


@program(result="yes", ledger=['user <- "started at *"'], signals=GO)
async def time_in_send_with_key(ctx: Context) -> str:
    await ctx.send("user", f"started at {now()}", key="started")
    return await ctx.wait("go")


@program(result="yes", ledger=['events <- {"at": *}'], signals=GO)
async def time_in_publish_with_message_id(ctx: Context) -> str:
    await ctx.publish("events", {"at": now()}, message_id="started")
    return await ctx.wait("go")


@program(result="yes", repeated=['events <- "started"'], signals=GO)
async def token_in_headers_of_publish(ctx: Context) -> str:
    await ctx.publish("events", "started", headers={"trace": token()})
    return await ctx.wait("go")


def reports_last_attempt(attempt: int, ledger: list[str]) -> bool:
    return any(line.endswith(f'"attempt {attempt}"') for line in ledger)


@program(result=reports_last_attempt, repeated=['log <- "attempt *"'])
async def attempt_in_send(ctx: Context) -> int:
    await ctx.send("log", f"attempt {ctx.attempt}")
    fail_once()
    return ctx.attempt


@program(result=reports_last_attempt, ledger=["pay"], repeated=['events <- "attempt *"'])
async def attempt_in_publish_before_effect(ctx: Context) -> int:
    await ctx.publish("events", f"attempt {ctx.attempt}")
    await ctx.once(act, "pay", key="pay")
    fail_once()
    return ctx.attempt


@program(result="yes", repeated=['log <- "attempt *"'], signals=GO)
async def attempt_in_send_then_wait(ctx: Context) -> str:
    await ctx.send("log", f"attempt {ctx.attempt}")
    fail_once()
    return await ctx.wait("go")


@program(result="yes", ledger=['ops <- "retrying"', "ask a"], signals=GO)
async def send_only_in_retries(ctx: Context) -> str:
    if ctx.attempt > 1:
        await ctx.send("ops", "retrying")
    await ctx.step(ask, "a")
    answer = await ctx.wait("go")
    fail_once()
    return answer


@program(result="re: a", ledger=['user <- "working on it"', "ask a"])
async def send_only_in_first_attempt(ctx: Context) -> str:
    if ctx.attempt == 1:
        await ctx.send("user", "working on it")
    fail_once()
    return await ctx.step(ask, "a")


@program(result="done", ledger=["build", 'user <- "took *"'])
async def duration_in_last_send(ctx: Context) -> str:
    started = now()
    await ctx.step(work, "build")
    await ctx.sleep(minutes(1))
    await ctx.send("user", f"took {now() - started}")
    return "done"


@agent.task(retry=RETRY)
async def answer_with(model: str, auth: str = "") -> str:
    child_runs(model)
    await asyncio.sleep(1)
    return model


@program(agent=agent, result="small", ledger=["child small"], optional=["child large"])
async def attempt_in_child(ctx: Context) -> str:
    model = await ctx.call(answer_with, "large" if ctx.attempt == 1 else "small")
    fail_once()
    return model


@agent.task()
async def ask_specialist() -> str:
    child_runs("specialist")
    raise PermanentError("no such model")


@program(agent=agent, result="small", ledger=["child small"], optional=["child specialist"])
async def attempt_selects_type_of_child(ctx: Context) -> str:
    if ctx.attempt == 1:
        return await ctx.call(ask_specialist)
    return await ctx.call(answer_with, "small")


@program(agent=agent, result="large", ledger=["child large"])
async def token_in_child(ctx: Context) -> str:
    return await ctx.call(answer_with, "large", token())


@program(agent=agent, result="large", ledger=["child large"])
async def token_from_step_in_child(ctx: Context) -> str:
    model = await ctx.call(answer_with, "large", await ctx.step(token))
    ping()
    return model


@program(agent=agent, result="yes", repeated=["child warm-up"], signals=GO)
async def token_in_background_child(ctx: Context) -> str:
    """Warming a cache twice is harmless."""
    await ctx.start(answer_with, "warm-up", token())
    return await ctx.wait("go")


@program(agent=agent, result="yes", ledger=["child audit"], signals=GO)
async def token_in_last_child(ctx: Context) -> str:
    answer = await ctx.wait("go")
    await ctx.start(answer_with, "audit", token())
    return answer
