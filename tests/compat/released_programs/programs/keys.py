"""Keys that are used more than once for good reasons."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from agentnode import Context, SideEffectNotDoneError, UnfinishedSideEffectError, minutes
from tests.compat.released_programs.program import program
from tests.compat.released_programs.world import (
    RefusedError,
    act,
    act_idempotently,
    ask,
    fail_once,
    first_time,
    now,
    token,
    work,
    world,
)

GO = [("go", "yes")]


@program(result=["re: a", "re: a"], ledger=["ask a"], signals=GO)
async def same_step_twice_with_one_key(ctx: Context) -> list[str]:
    first = await ctx.step(ask, "a", key="answer")
    await ctx.wait("go")
    return [first, await ctx.step(ask, "a", key="answer")]


@program(result=["re: a", "re: a"], ledger=["ask a", "ask a"], signals=GO)
async def same_step_twice_without_key(ctx: Context) -> list[str]:
    first = await ctx.step(ask, "a")
    await ctx.wait("go")
    return [first, await ctx.step(ask, "a")]


@program(result="done", ledger=["welcome", "import a", "import b"])
async def same_effect_in_every_round(ctx: Context) -> str:
    for file in "ab":
        await ctx.once(act, "welcome", key="welcome")
        await ctx.step(work, f"import {file}")
    return "done"


@program(result="done", ledger=["mail ann", "mail bob"])
async def key_removes_duplicates(ctx: Context) -> str:
    for address in "ann", "bob", "ann":
        await ctx.once(act, f"mail {address}", key=address)
    return "done"


@program(result="done", ledger=["alert about *"])
async def effect_alerts_about_first_failure_only(ctx: Context) -> str:
    """The author uses the key to limit the task to one alert."""
    for host in "ab":
        await ctx.once(act, f"alert about {host}", key="alert")
    return "done"


@program(result="done", ledger=["welcome"])
async def same_effect_twice_with_new_token(ctx: Context) -> str:
    for _ in range(2):
        await ctx.once(act, "welcome", auth=token(), key="welcome")
    return "done"


class ModelClient:
    """Not plain data, so a step that takes it needs a key."""

    def __init__(self) -> None:
        self.auth, self.requests = token(), 0


async def complete(client: ModelClient, prompt: str) -> str:
    client.requests += 1
    return await ask(prompt, auth=client.auth)


@program(result=["re: a", "re: b", "re: a"], ledger=["ask a", "ask b"], signals=GO)
async def memo_with_client_argument(ctx: Context) -> list[str]:
    client = ModelClient()
    answers = [await ctx.step(complete, client, prompt, key=prompt) for prompt in "aba"]
    await ctx.wait("go")
    return answers


@program(result=["re: a", "re: a"], ledger=["ask a"])
async def memo_with_new_client_each_time(ctx: Context) -> list[str]:
    return [await ctx.step(complete, ModelClient(), "a", key="a") for _ in range(2)]


@program(result=["re: a", "re: a"], ledger=["ask a"])
async def memo_with_new_token_each_time(ctx: Context) -> list[str]:
    return [await ctx.step(ask, "a", auth=token(), key="a") for _ in range(2)]


@program(result=["re: a", "re: a"], ledger=["ask a"], signals=GO)
async def memo_with_two_lambdas(ctx: Context) -> list[str]:
    prompt = "a"
    first = await ctx.step(lambda: ask(prompt), key="answer")
    await ctx.wait("go")
    return [first, await ctx.step(lambda: ask(prompt), key="answer")]


@program(result=["re: a", "re: a"], ledger=["ask a"])
async def memo_with_positional_and_keyword_argument(ctx: Context) -> list[str]:
    return [await ctx.step(ask, "a", key="a"), await ctx.step(ask, prompt="a", key="a")]


@program(result=["settings ok", "settings ok"], ledger=["settings"])
async def memo_captures_list_that_grows(ctx: Context) -> list[str]:
    seen: list[str] = []

    async def load_settings() -> str:
        return await work("settings", done_so_far=len(seen))

    for _ in range(2):
        seen.append(await ctx.step(load_settings, key="settings"))  # noqa: PERF401
    return seen


async def ask_unless_busy(prompt: str, **options: object) -> str:
    if first_time("busy"):
        raise RefusedError("busy")
    return await ask(prompt, **options)


@program(result="re: a", ledger=["ask a"], signals=GO)
async def retry_loop_without_key(ctx: Context) -> str:
    while True:
        try:
            answer = await ctx.step(ask_unless_busy, "a")
            break
        except RefusedError:
            await ctx.sleep(minutes(1))
    await ctx.wait("go")
    return answer


@program(result="re: a", ledger=["ask a"], signals=GO)
async def retry_loop_with_key_and_other_arguments(ctx: Context) -> str:
    for model in "large", "small", "tiny":
        with suppress(RefusedError):
            answer = await ctx.step(ask_unless_busy, "a", model=model, key="answer")
            break
    await ctx.wait("go")
    return answer


async def pay_unless_busy(**options: object) -> str:
    if first_time("busy"):
        raise SideEffectNotDoneError("connection refused")
    return await act("pay", **options)


@program(result="pay ok", ledger=["pay"], signals=GO)
async def retry_loop_around_effect(ctx: Context) -> str:
    for number in range(4):
        try:
            receipt = await ctx.once(pay_unless_busy, number=number, at=now(), key="pay")
            break
        except SideEffectNotDoneError:
            await asyncio.sleep(1)
    await ctx.wait("go")
    return receipt


@program(result="yes", ledger=["pay"], signals=GO)
async def repeat_after_unfinished_effect(ctx: Context) -> str:
    try:
        await ctx.once(act, "pay", auth=token(), key="pay")
    except UnfinishedSideEffectError:
        if not world.has("pay"):
            await ctx.once(act, "pay", auth=token(), key="pay", repeatable=True)
    return await ctx.wait("go")


async def was_paid() -> bool:
    await work("look up payment")
    return world.has("pay")


async def pay_and_lose_response() -> None:
    await act("pay")
    fail_once("lost response")


@program(result="yes", ledger=["pay"], repeated=["look up payment"], signals=GO)
async def step_resolves_unfinished_effect(ctx: Context) -> str:
    try:
        await ctx.once(pay_and_lose_response, key="pay")
    except UnfinishedSideEffectError:
        if not await ctx.step(was_paid):
            await ctx.once(act, "pay", key="pay", repeatable=True)
    return await ctx.wait("go")


async def time_out_once() -> None:
    fail_once("timeout")
    await act("pay")


@program(
    result="yes",
    ledger=["pay", 'ops <- "checking a payment"'],
    repeated=["look up payment"],
    signals=GO,
)
async def recovery_of_effect_is_skipped_on_resume(ctx: Context) -> str:
    """Once the repeated call has succeeded, the first call no longer raises."""
    try:
        await ctx.once(time_out_once, key="pay")
    except UnfinishedSideEffectError:
        await ctx.send("ops", "checking a payment")
        if not await ctx.step(was_paid):
            await ctx.once(time_out_once, key="pay", repeatable=True)
    return await ctx.wait("go")


@program(result="yes", ledger=["pay"], signals=GO)
async def step_sends_idempotency_key(ctx: Context) -> str:
    async def charge() -> None:
        if first_time(ctx.idempotency_key):
            world.note("pay", is_effect=True)

    await ctx.step(charge)
    fail_once()
    return await ctx.wait("go")


@program(result="yes", ledger=["pay"], signals=GO)
async def step_with_token_reads_idempotency_key(ctx: Context) -> str:
    """The provider discards duplicates by order, and the key only serves as a request ID."""

    async def charge(auth: str) -> str:
        return await act_idempotently("pay", auth=auth, request_id=ctx.idempotency_key)

    await ctx.step(charge, token())
    return await ctx.wait("go")


async def read_setting(name: str, key: str = "default") -> str:
    return await work(f"read {name} from {key}")


@program(result="read a from default ok", ledger=["read a from default"], signals=GO)
async def function_with_optional_parameter_named_key(ctx: Context) -> str:
    setting = await ctx.step(read_setting, "a", key="setting")
    await ctx.wait("go")
    return setting


@program(result="read a from b ok", ledger=["read a from b"], signals=GO)
async def function_with_bound_parameter_named_key(ctx: Context) -> str:
    setting = await ctx.step(read_setting, "a", "b", key="setting")
    await ctx.wait("go")
    return setting


@program(result="yes", ledger=['user <- "hello"'], signals=GO)
async def same_send_twice_with_one_key(ctx: Context) -> str:
    for _ in range(2):
        await ctx.send("user", "hello", key="greeting")
    return await ctx.wait("go")
