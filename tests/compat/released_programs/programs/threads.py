"""Plain `def` handlers, thread pools, and steps that run in threads."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor

from agentnode import Agent, Context, TaskContext, UnfinishedSideEffectError, minutes
from tests.compat.released_programs.program import RETRY, program
from tests.compat.released_programs.world import (
    RefusedError,
    act_blocking,
    child_runs,
    fail_once,
    first_time,
    now,
    token,
    work_blocking,
    world,
)

agent = Agent()
GO = [("go", "yes")]


@program(result="quote ok", ledger=["quote", "pay", 'user <- "paid"'], signals=GO)
def plain_handler(ctx: TaskContext) -> str:
    quote = ctx.step(work_blocking, "quote")
    ctx.wait("go")
    try:
        ctx.once(act_blocking, "pay", key="pay")
    except UnfinishedSideEffectError:
        if not world.has("pay"):
            ctx.once(act_blocking, "pay", key="pay", repeatable=True)
    ctx.send("user", "paid")
    return quote


@program(result="yes", ledger=["board seen = *"], repeated=["read"], signals=GO)
def plain_handler_with_time_and_token(ctx: TaskContext) -> str:
    ctx.step(work_blocking, "read", auth=token())
    ctx.board.named("status").set("seen", now())
    return ctx.wait("go")


@program(result="done", repeated=['log <- "attempt *"'])
def plain_handler_with_attempt_in_send(ctx: TaskContext) -> str:
    ctx.send("log", f"attempt {ctx.attempt}")
    fail_once()
    return "done"


@program(result=2, ledger=["plan", "page 0", "page 1"])
def plain_handler_with_checkpoint(ctx: TaskContext) -> int:
    first = ctx.checkpoint_json(0)
    ctx.step(work_blocking, "plan")
    for page in range(first, 2):
        ctx.step(work_blocking, f"page {page}")
        ctx.sleep(minutes(1), key=f"pause {page}")
        ctx.save_checkpoint(page + 1)
        ctx.flush()
    return 2


def upload() -> str:
    if first_time("upload"):
        raise RefusedError("try again")
    return work_blocking("upload")


@program(result="yes", ledger=["upload", 'ops <- "failed"'], signals=GO)
def plain_handler_reports_error(ctx: TaskContext) -> str:
    try:
        ctx.step(upload)
    except RefusedError:
        ctx.send("ops", "failed")
        raise
    return ctx.wait("go")


@agent.task(retry=RETRY)
async def compile_sources() -> None:
    await asyncio.sleep(1)  # so that the child does not race with its parent's thread
    child_runs("compile")


@program(agent=agent, result="link ok", ledger=["child compile", "link"])
def plain_handler_skips_child(ctx: TaskContext) -> str:
    if not world.has("child compile"):
        ctx.call(compile_sources)
    return ctx.step(work_blocking, "link")


# The threads of a pool outlive a simulated crash, so their calls can appear more than once.
@program(result=["a ok", "b ok", "c ok"], repeated=["a", "b", "c"], signals=GO)
def steps_in_thread_pool(ctx: TaskContext) -> list[str]:
    with ThreadPoolExecutor(2) as pool:
        pages = list(pool.map(lambda page: ctx.step(work_blocking, page), "abc"))
    ctx.wait("go")
    return pages


@program(result="yes", ledger=['out <- "a ok"', 'out <- "b ok"'], repeated=["a", "b"], signals=GO)
def sends_in_thread_pool(ctx: TaskContext) -> str:
    def forward(page: str) -> None:
        ctx.send("out", ctx.step(work_blocking, page))

    # With two threads, the order of the sends would vary.
    # `order_of_actions_varies` covers that case reproducibly.
    with ThreadPoolExecutor(1) as pool:
        list(pool.map(forward, "ab"))
    return ctx.wait("go")


@program(result=["a ok", "b ok"], ledger=["a", "b"], signals=GO)
async def lambdas_run_in_threads(ctx: Context) -> list[str]:
    first = await ctx.step(lambda: asyncio.to_thread(work_blocking, "a"))
    second = await ctx.step(lambda: asyncio.to_thread(work_blocking, "b"))
    await ctx.wait("go")
    return [first, second]


@program(result="a ok", ledger=["a"], signals=GO)
async def to_thread_with_key(ctx: Context) -> str:
    page = await ctx.step(asyncio.to_thread, work_blocking, "a", auth=token(), key="a")
    await ctx.wait("go")
    return page
