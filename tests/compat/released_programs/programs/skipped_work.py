"""Handlers that take another path when they restart, because the world has changed."""

from __future__ import annotations

from agentnode import Agent, Context, minutes
from tests.compat.released_programs.program import RETRY, program
from tests.compat.released_programs.world import (
    act,
    ask,
    child_runs,
    fail_once,
    first_time,
    ping,
    work,
    world,
)

agent = Agent()
GO = [("go", "yes")]


@agent.task(retry=RETRY)
async def build(target: str = "app") -> None:
    child_runs(f"build {target}")


@program(agent=agent, result="deploy ok", ledger=["child build app", "deploy"])
async def child_unless_built(ctx: Context) -> str:
    if not world.has("child build app"):
        await ctx.call(build)
    return await ctx.step(work, "deploy")


@program(agent=agent, result="done", ledger=["child build app"])
async def child_unless_built_then_return(ctx: Context) -> str:
    if not world.has("child build app"):
        await ctx.call(build)
    return "done"


@program(agent=agent, result="deploy ok", ledger=["child build app", "deploy"], signals=GO)
async def child_unless_built_then_commitments(ctx: Context) -> str:
    if not world.has("child build app"):
        await ctx.call(build)
    await ctx.wait("go")
    return await ctx.once(act, "deploy", key="deploy")


@program(agent=agent, result="done", ledger=["child build a", "child build b"])
async def children_for_missing_targets(ctx: Context) -> str:
    for target in "ab":
        if not world.has(f"child build {target}"):
            await ctx.call(build, target)
    return "done"


@program(result="re: a", ledger=["ask a"], signals=GO)
async def cache_skips_paid_step(ctx: Context) -> str:
    if "answer" not in world.state:
        world.state["answer"] = await ctx.step(ask, "a")
    await ctx.wait("go")
    return world.state["answer"]


@program(result="re: b", ledger=["ask a", "ask b", 'user <- "re: b"'], signals=GO)
async def cache_skips_one_of_two_steps(ctx: Context) -> str:
    if "outline" not in world.state:
        world.state["outline"] = await ctx.step(ask, "a")
    text = await ctx.step(ask, "b")
    await ctx.send("user", text)
    await ctx.wait("go")
    return text


@program(result="yes", ledger=["download"], optional=["read cache"], signals=GO)
async def cache_selects_other_step(ctx: Context) -> str:
    async def read_cache() -> str:
        return await work("read cache")

    if world.has("download"):
        await ctx.step(read_cache)
    else:
        await ctx.step(work, "download")
    return await ctx.wait("go")


@program(result="done", ledger=["copy a", "copy b", 'log <- "a"', 'log <- "b"'])
async def loop_over_remaining_files(ctx: Context) -> str:
    for file in sorted(world.state.setdefault("inbox", {"a", "b"})):
        await ctx.step(work, f"copy {file}")
        await ctx.send("log", file)
        world.state["inbox"].remove(file)
        ping()
    return "done"


@program(result="done", ledger=["ask a", "ask b", "board a = *", "board b = *"])
async def loop_over_remaining_rows_with_sleeps(ctx: Context) -> str:
    for row in sorted(world.state.setdefault("pending", {"a", "b"})):
        await ctx.board.named("status").set(row, await ctx.step(ask, row))
        world.state["pending"].remove(row)
        await ctx.sleep(minutes(1), key=row)
    return "done"


@program(result="yes", ledger=['user <- "hello"', "board greeted = true"], signals=GO)
async def flag_skips_send_and_board_write(ctx: Context) -> str:
    if "greeted" not in world.state:
        await ctx.send("user", "hello")
        await ctx.board.named("status").set("greeted", True)
        world.state["greeted"] = True
    return await ctx.wait("go")


@program(result="yes", ledger=["ask a"], optional=["warm up"], signals=GO)
async def step_only_on_resume(ctx: Context) -> str:
    if not first_time("execution"):
        await ctx.step(work, "warm up")
    await ctx.step(ask, "a")
    return await ctx.wait("go")


@program(result="yes", ledger=["write"], repeated=["clean up"], signals=GO)
async def cleanup_only_in_retries(ctx: Context) -> str:
    if ctx.attempt > 1:
        await ctx.step(work, "clean up")
    await ctx.step(work, "write")
    answer = await ctx.wait("go")
    fail_once()
    return answer


@program(result="yes", ledger=["ask a", "ask b", "ask c"], signals=GO)
async def order_of_steps_varies(ctx: Context) -> str:
    """As in a loop over a set, whose order differs between processes."""
    for prompt in "abc" if first_time("execution") else "cab":
        await ctx.step(ask, prompt)
    return await ctx.wait("go")


@program(result="yes", ledger=["mail a", "mail b", 'a <- "hi"', 'b <- "hi"'], signals=GO)
async def order_of_actions_varies(ctx: Context) -> str:
    for user in "ab" if first_time("execution") else "ba":
        await ctx.once(act, f"mail {user}", key=user)
        await ctx.send(user, "hi")
    return await ctx.wait("go")


@program(result="done", ledger=["export", 'user <- "ready"'])
async def early_return_if_finished(ctx: Context) -> str:
    if "finished" in world.state:
        return "done"
    await ctx.step(work, "export")
    await ctx.send("user", "ready")
    world.state["finished"] = True
    ping()
    return "done"


@program(result="fetch ok", ledger=["fetch"])
async def sleep_until_ready(ctx: Context) -> str:
    if first_time("not ready"):
        await ctx.sleep(minutes(1))
    return await ctx.step(work, "fetch")


@program(result="yes", ledger=["create account"], signals=GO)
async def effect_unless_done_before_signal(ctx: Context) -> str:
    """The resume passes over the effect, and reaches the recorded wait with no call in between."""
    if not world.has("create account"):
        await ctx.once(act, "create account", key="create")
    return await ctx.wait("go")


@program(result="ship ok", ledger=["pay", "ship"])
async def effect_unless_done_before_new_effect(ctx: Context) -> str:
    if not world.has("pay"):
        await ctx.once(act, "pay", key="pay")
    fail_once()
    return await ctx.once(act, "ship", key="ship")


@program(result="ship ok", ledger=["ship"], signals=GO)
async def signal_unless_approved(ctx: Context) -> str:
    if "approved" not in world.state:
        world.state["approved"] = await ctx.wait("go")
    await ctx.sleep(minutes(1))
    return await ctx.once(act, "ship", key="ship")
