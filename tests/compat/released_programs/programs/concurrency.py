"""Races, concurrent branches and nested steps."""

from __future__ import annotations

import asyncio

from agentnode import Agent, Context, as_completed, minutes
from tests.compat.released_programs.program import RETRY, program
from tests.compat.released_programs.world import (
    RefusedError,
    act,
    act_idempotently,
    ask,
    child_runs,
    fail_once,
    first_time,
    now,
    refuse,
    token,
    work,
)

agent = Agent()
GO = [("go", "yes")]
ANSWERS = ["re: a", "re: b", "re: c"]
QUESTIONS = ["ask a", "ask b", "ask c"]
SECONDS = {"a": 5, "b": 1, "c": 2}


@program(result=ANSWERS, ledger=QUESTIONS, signals=GO)
async def gather_with_semaphore(ctx: Context) -> list[str]:
    slots = asyncio.Semaphore(2)

    async def answer(prompt: str) -> str:
        async with slots:
            return await ctx.step(ask, prompt, SECONDS[prompt])

    answers = await asyncio.gather(*map(answer, "abc"))
    await ctx.wait("go")
    return answers


@program(result="yes", ledger=[*QUESTIONS, "mail a", "mail b", "mail c"], signals=GO)
async def branches_with_effects_and_delays(ctx: Context) -> str:
    slots = asyncio.Semaphore(2)

    async def notify(user: str) -> None:
        async with slots:
            await asyncio.sleep(4 - SECONDS[user] / 2)
            await ctx.step(ask, user, SECONDS[user])
            await ctx.once(act_idempotently, f"mail {user}", key=user, repeatable=True)

    await asyncio.gather(*map(notify, "abc"))
    return await ctx.wait("go")


@program(result=ANSWERS, ledger=[*QUESTIONS, *(f'out <- "{x}"' for x in ANSWERS)], signals=GO)
async def pool_of_coroutines_shares_a_queue(ctx: Context) -> list[str]:
    prompts, answers = list("abc"), []

    async def drain() -> None:
        while prompts:
            prompt = prompts.pop(0)
            answers.append(answer := await ctx.step(ask, prompt, SECONDS[prompt]))
            await ctx.send("out", answer)

    async with asyncio.TaskGroup() as group:
        for _ in range(2):
            group.create_task(drain())
    await ctx.wait("go")
    return sorted(answers)


@program(result=ANSWERS, ledger=[*QUESTIONS, "board done = 3"], signals=GO)
async def progress_in_order_of_completion(ctx: Context) -> list[str]:
    answers = []
    steps = [asyncio.create_task(ctx.step(ask, prompt, SECONDS[prompt])) for prompt in "abc"]
    for step in asyncio.as_completed(steps):
        answers.append(await step)
        await ctx.board.named("status").set("done", len(answers))
    await ctx.wait("go")
    return sorted(answers)


@program(result="yes", ledger=["ask a", "ask a"], signals=GO)
async def gather_of_equal_steps(ctx: Context) -> str:
    await asyncio.gather(ctx.step(ask, "a"), ctx.step(ask, "a"))
    return await ctx.wait("go")


@program(result=["read a ok", "read b ok"], repeated=["read a", "read b"], signals=GO)
async def gather_of_steps_with_token(ctx: Context) -> list[str]:
    auth = token()
    pages = await asyncio.gather(
        *(ctx.step(work, f"read {x}", SECONDS[x], auth=auth) for x in "ab")
    )
    await ctx.wait("go")
    return pages


@program(result=["re: a"], ledger=["ask a", 'out <- ["re: a"]'], repeated=["b"], signals=GO)
async def gather_ignores_refusals(ctx: Context) -> list[str]:
    outcomes = await asyncio.gather(
        ctx.step(ask, "a", 2), ctx.step(refuse, "b"), return_exceptions=True
    )
    for outcome in outcomes:
        if isinstance(outcome, Exception) and not isinstance(outcome, RefusedError):
            raise outcome
    answers = [outcome for outcome in outcomes if isinstance(outcome, str)]
    await ctx.send("out", answers)
    await ctx.wait("go")
    return answers


@program(result="yes", ledger=["ask a", "slow", "flaky", 'out <- "re: a"'], signals=GO)
async def task_group_fails_once(ctx: Context) -> str:
    async def flaky() -> None:
        await asyncio.sleep(3)
        fail_once()
        await work("flaky")

    async def answer() -> None:
        await ctx.send("out", await ctx.step(ask, "a"))
        await ctx.step(work, "slow", 10)

    async with asyncio.TaskGroup() as group:
        group.create_task(ctx.step(flaky))
        group.create_task(answer())
    return await ctx.wait("go")


async def first_of(*calls):
    """Return the result of the call that finishes first, and cancel the others."""
    tasks = [asyncio.ensure_future(call) for call in calls]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return next(task for task in tasks if task in done).result()
    finally:
        for task in tasks:
            task.cancel()


@program(result="re: fast", ledger=["ask fast", 'out <- "re: fast"'], signals=GO)
async def race_of_steps(ctx: Context) -> str:
    answer = await first_of(ctx.step(ask, "slow", 9), ctx.step(ask, "fast"))
    await ctx.send("out", answer)
    await ctx.wait("go")
    return answer


@program(result="re: fast", ledger=["ask fast", "ask first", 'log <- "slow"', "pay"], signals=GO)
async def loser_of_race_has_acted(ctx: Context) -> str:
    async def slow() -> str:
        await ctx.step(ask, "first")
        await ctx.send("log", "slow")
        return await ctx.step(ask, "second", 20)

    answer = await first_of(slow(), ctx.step(ask, "fast", 4))
    await ctx.once(act, "pay", key="pay")
    await ctx.wait("go")
    return answer


@program(result="expired", ledger=["cancel"])
async def sleep_beats_signal(ctx: Context) -> str:
    answer = await first_of(ctx.wait("go"), ctx.sleep(minutes(1)))
    await ctx.once(act, "cancel", key="cancel")
    await ctx.sleep(minutes(1))
    return answer or "expired"


@program(result="report ok", ledger=["report", 'out <- "report ok"'])
async def step_beats_stop_signal(ctx: Context) -> str:
    report = await first_of(ctx.wait("stop"), ctx.step(work, "report", 3))
    await ctx.send("out", report)
    await ctx.sleep(minutes(1))
    return report


@program(result=[1, 2], ledger=["ask a", "ask b"], signals=[("b", 2), ("a", 1)])
async def branches_wait_for_signals(ctx: Context) -> list[int]:
    async def review(name: str) -> int:
        await ctx.step(ask, name, SECONDS[name])
        return await ctx.wait(name)

    return await asyncio.gather(review("a"), review("b"))


@program(result="re: a", ledger=["ask a", "board alive = *"], signals=GO)
async def background_heartbeat_on_board(ctx: Context) -> str:
    async def beat() -> None:
        while True:
            await ctx.board.named("status").set("alive", now())
            await asyncio.sleep(2)

    answer = await first_of(beat(), ctx.step(ask, "a", 5))
    await ctx.wait("go")
    return answer


@program(result="re: a", ledger=["ask a"], repeated=['user <- "typing"'], signals=GO)
async def background_typing_indicator(ctx: Context) -> str:
    async def indicate() -> None:
        while True:
            await ctx.send("user", "typing")
            await asyncio.sleep(2)

    answer = await first_of(indicate(), ctx.step(ask, "a", 5))
    await ctx.wait("go")
    return answer


@agent.task(retry=RETRY)
async def search(source: str, seconds: int) -> str:
    child_runs(source)
    await asyncio.sleep(seconds)
    return source


@program(agent=agent, result=["a", "b"], ledger=["child a", "child b", 'out <- "a"', 'out <- "b"'])
async def children_in_order_of_completion(ctx: Context) -> list[str]:
    found = []
    async for handle in as_completed([await ctx.start(search, x, SECONDS[x]) for x in "ab"]):
        found.append(await handle.result())
        await ctx.send("out", found[-1])
    return sorted(found)


@program(agent=agent, result="fast", ledger=["child fast", "child slow"], signals=GO)
async def race_of_children(ctx: Context) -> str:
    winner = await first_of(ctx.call(search, "slow", 100), ctx.call(search, "fast", 1))
    await ctx.wait("go")
    return winner


@program(result=["re: a", "re: b"], ledger=["ask a", "ask b"], signals=GO)
async def nested_steps(ctx: Context) -> list[str]:
    async def research() -> list[str]:
        first = await ctx.step(ask, "a")
        fail_once()
        return [first, await ctx.step(ask, "b")]

    answers = await ctx.step(research)
    await ctx.wait("go")
    return answers


@program(result="yes", ledger=["pay", 'user <- "paid"', "board paid = true", "ship"], signals=GO)
async def actions_inside_step(ctx: Context) -> str:
    async def checkout() -> None:
        await ctx.once(act, "pay", key="pay")
        await ctx.send("user", "paid")
        await ctx.board.named("status").set("paid", True)

    await ctx.step(checkout)
    answer = await ctx.wait("go")
    await ctx.once(act, "ship", key="ship")
    return answer


@program(result="yes", ledger=["pay"], repeated=["read"], signals=GO)
async def effect_inside_step_with_token(ctx: Context) -> str:
    async def checkout(auth: str) -> None:
        await work("read", auth=auth)
        await ctx.once(act, "pay", key="pay")

    await ctx.step(checkout, token())
    return await ctx.wait("go")


@program(result="yes", ledger=["ask a"], repeated=["read", 'log <- "at *"'], signals=GO)
async def time_and_token_inside_step(ctx: Context) -> str:
    """The body of a step may be unpredictable, and so may the calls that it makes."""

    async def research() -> None:
        await ctx.step(work, "read", auth=token())
        await ctx.send("log", f"at {now()}")
        fail_once()
        await ctx.step(ask, "a")

    await ctx.step(research)
    return await ctx.wait("go")


@program(result="yes", ledger=["ask b"], optional=["ask a"], repeated=['log <- "*"'], signals=GO)
async def retried_step_takes_other_path(ctx: Context) -> str:
    async def research() -> None:
        prompt = "a" if first_time("plan") else "b"
        await ctx.step(ask, prompt)
        await ctx.send("log", prompt)
        fail_once()

    await ctx.step(research)
    return await ctx.wait("go")
