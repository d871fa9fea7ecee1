"""Steps and effects whose arguments or captured values differ between executions."""

from __future__ import annotations

from functools import partial

from agentnode import Context, minutes
from tests.compat.released_programs.program import program
from tests.compat.released_programs.world import (
    act,
    act_idempotently,
    ask,
    fail_once,
    now,
    ping,
    token,
    work,
    world,
)

GO = [("go", "yes")]


@program(result="report ok", ledger=["report"], repeated=["log"])
async def time_in_step(ctx: Context) -> str:
    await ctx.step(work, "log", at=now())
    await ctx.sleep(minutes(1))
    return await ctx.step(work, "report")


@program(result="yes", repeated=["log"], signals=GO)
async def time_in_step_before_signal(ctx: Context) -> str:
    await ctx.step(work, "log", at=now())
    return await ctx.wait("go")


async def append_to_log(at: int) -> int:
    await work("log")
    return len(world.calls)  # the number of the new line


@program(result="yes", repeated=["log"], signals=GO)
async def time_in_step_with_unused_outcome(ctx: Context) -> str:
    await ctx.step(append_to_log, now())
    return await ctx.wait("go")


@program(result="pay ok", ledger=["pay"], repeated=["read order"], signals=GO)
async def token_in_step_before_effect(ctx: Context) -> str:
    await ctx.step(work, "read order", auth=token())
    receipt = await ctx.once(act, "pay", key="pay")
    await ctx.wait("go")
    return receipt


@program(result="re: a", ledger=["ask a"], repeated=["read"], signals=GO)
async def token_in_step_before_paid_step(ctx: Context) -> str:
    await ctx.step(work, "read", auth=token())
    answer = await ctx.step(ask, "a")
    await ctx.wait("go")
    return answer


@program(result="yes", repeated=["read a", "read b"], signals=GO)
async def token_in_steps_of_a_loop(ctx: Context) -> str:
    auth = token()
    for page in "ab":
        await ctx.step(work, f"read {page}", auth=auth)
    return await ctx.wait("go")


@program(result="yes", ledger=["read a"], repeated=["read b"], signals=GO)
async def fencing_token_in_step(ctx: Context) -> str:
    await ctx.step(work, "read a")
    await ctx.step(work, "read b", fence=ctx.fencing_token)
    return await ctx.wait("go")


@program(result="done", ledger=['audit <- "started"'], repeated=["log"])
async def attempt_in_step_before_send(ctx: Context) -> str:
    await ctx.step(work, "log", attempt=ctx.attempt)
    await ctx.send("audit", "started")
    fail_once()
    return "done"


@program(result="re: a", ledger=["ask a"], signals=GO)
async def time_in_paid_step_before_signal(ctx: Context) -> str:
    answer = await ctx.step(ask, "a", today=now())
    await ctx.wait("go")
    return answer


@program(result="re: a", ledger=["ask a"], signals=GO)
async def time_in_paid_step_after_signal(ctx: Context) -> str:
    await ctx.wait("go")
    return await ctx.step(ask, "a", today=now())


@program(result="re: a", ledger=["ask a"], signals=GO)
async def time_from_step_in_paid_step(ctx: Context) -> str:
    today = await ctx.step(now)
    answer = await ctx.step(ask, "a", today=today)
    await ctx.wait("go")
    return answer


@program(result="re: a", ledger=["ask a"], signals=GO)
async def time_in_paid_step_with_key(ctx: Context) -> str:
    answer = await ctx.step(ask, "a", today=now(), key="draft")
    await ctx.wait("go")
    return answer


async def ask_unless_overloaded(model: str) -> str:
    fail_once("overloaded")
    return await ask("a", model=model)


@program(result="re: a", ledger=["ask a", 'audit <- "asking"'])
async def attempt_selects_model(ctx: Context) -> str:
    await ctx.send("audit", "asking")
    return await ctx.step(ask_unless_overloaded, "large" if ctx.attempt == 1 else "small")


@program(result="re: a", repeated=["ask a"], ledger=['board phase = "checking"'])
async def attempt_raises_temperature(ctx: Context) -> str:
    """The author wants another answer in each attempt, because the first may fail validation."""
    answer = await ctx.step(ask, "a", temperature=ctx.attempt / 10)
    await ctx.board.named("status").set("phase", "checking")
    fail_once("invalid answer")
    return answer


@program(result="re: a", ledger=["ask a"], signals=GO)
async def closure_captures_token(ctx: Context) -> str:
    auth = token()

    async def draft() -> str:
        return await ask("a", auth=auth)

    answer = await ctx.step(draft)
    await ctx.wait("go")
    return answer


@program(result=["re: a", "re: b"], ledger=["ask a", "ask b"], signals=GO)
async def lambdas_capture_time_in_a_loop(ctx: Context) -> list[str]:
    started, answers = now(), []
    for prompt in "ab":
        answers.append(await ctx.step(lambda: ask(prompt, since=started)))  # noqa: B023, PERF401
    await ctx.wait("go")
    return answers


@program(result="re: a", ledger=["ask a", 'user <- "re: a"'])
async def lambda_captures_attempt(ctx: Context) -> str:
    attempt = ctx.attempt
    answer = await ctx.step(lambda: ask("a", attempt=attempt))
    await ctx.send("user", answer)
    fail_once()
    return answer


@program(result="re: a", ledger=["ask a"], repeated=["read"], signals=GO)
async def closure_captures_token_after_repeated_step(ctx: Context) -> str:
    auth = token()
    await ctx.step(work, "read", auth=auth)
    answer = await ctx.step(lambda: ask("a", auth=auth))
    await ctx.wait("go")
    return answer


@program(result="re: a", ledger=["ask a"], repeated=["log"])
async def closure_captures_time_after_step_with_new_outcome(ctx: Context) -> str:
    started = now()
    await ctx.step(append_to_log, started)
    answer = await ctx.step(lambda: ask("a", since=started))
    await ctx.sleep(minutes(1))
    return answer


@program(result="read ok", repeated=["read"], signals=GO)
async def partial_binds_token(ctx: Context) -> str:
    page = await ctx.step(partial(work, auth=token()), "read")
    await ctx.wait("go")
    return page


class Session:
    def __init__(self) -> None:
        self.auth = token()

    async def complete(self, prompt: str) -> str:
        return await ask(prompt, auth=self.auth)


@program(result=["re: a", "re: b"], ledger=["ask a", "ask b"], signals=GO)
async def method_of_object_with_token(ctx: Context) -> list[str]:
    session = Session()
    first = await ctx.step(session.complete, "a")
    await ctx.wait("go")
    return [first, await ctx.step(session.complete, "b")]


@program(result="pay ok", ledger=["pay"], signals=GO)
async def time_in_effect(ctx: Context) -> str:
    receipt = await ctx.once(act, "pay", at=now(), key="pay")
    await ctx.wait("go")
    ping()
    return receipt


@program(result="pay ok", ledger=["pay"], signals=GO)
async def effect_captures_token(ctx: Context) -> str:
    auth = token()
    receipt = await ctx.once("pay", lambda: act_idempotently("pay", auth=auth), repeatable=True)
    await ctx.wait("go")
    return receipt


@program(result="done", repeated=["alert"])
async def attempt_in_key_of_effect(ctx: Context) -> str:
    """The author wants one alert for each attempt."""
    await ctx.once(act, "alert", key=f"alert-{ctx.attempt}")
    fail_once()
    return "done"


@program(result="yes", repeated=["log in"], signals=GO)
async def attempt_in_key_of_step(ctx: Context) -> str:
    await ctx.step(work, "log in", key=f"session-{ctx.attempt}")
    answer = await ctx.wait("go")
    fail_once()
    return answer


@program(result="yes", ledger=["prepare"], signals=GO)
async def time_in_timeout_and_sleep(ctx: Context) -> str:
    await ctx.step(work, "prepare")
    await ctx.sleep(60_000 - now() % 1_000)
    return await ctx.wait("go", timeout_ms=3_600_000 - now() % 1_000)
