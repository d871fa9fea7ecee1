"""The handlers that the activities use. A worker runs this module."""

from __future__ import annotations

import asyncio

from agentnode import Agent, Concurrency, Context, Debounce, Node, Results, WorkflowBudget, key
from coord.integrations.chat import Turn, chat_task

DAY_MS = 86_400_000
agent = Agent(queue="ageing")


async def enlarge(name: str) -> str:
    """Return an outcome that is large enough for the value store."""
    return name * 300


@agent.task()
async def echo(name: str) -> str:
    return name


@agent.task()
def echo_in_a_thread(name: str) -> str:
    return name


@agent.task(max_attempts=2, backoff_initial_ms=1)
async def fail(name: str) -> None:
    raise ValueError(name)


@agent.task(
    concurrency=Concurrency(key("name"), strategy="ordered"),
    fairness=key("name"),
    affinity=key("name"),
    cache_ms=60_000,
)
async def keyed(name: str) -> str:
    return name


@agent.task(debounce=Debounce(key("name"), quiet_ms=20))
async def debounced(name: str) -> str:
    return name


@agent.task()
async def split(name: str) -> list[str]:
    return [f"{name}-a", f"{name}-b"]


@agent.task()
async def count(names: Results[str]) -> int:
    return len(names)


@agent.workflow()
def fan_out(name: str) -> Node[int]:
    return count.node(echo.map(split.node(name).items))


@agent.task()
async def take_steps(ctx: Context, name: str) -> None:
    await ctx.step(enlarge, name, key=name)
    await ctx.once(enlarge, name, key=f"{name}-once")
    await ctx.sleep(5)
    await ctx.patched(name)


@agent.task()
async def call_children(ctx: Context, name: str) -> None:
    await asyncio.gather(ctx.call(echo, name), ctx.call(fan_out, name))
    await ctx.on_exit(echo, name)


@agent.task()
async def ask(ctx: Context, name: str) -> None:
    await ctx.wait(name)
    await ctx.approve(name, "content")


@agent.task()
async def hang(ctx: Context, name: str) -> None:
    ctx.emit(name)
    await asyncio.sleep(3_600)


@agent.task()
async def share(ctx: Context, name: str) -> None:
    async with ctx.lock(name):
        board = ctx.board.named(name)
        await board.set(name, 1)
        await board.clear()


@agent.task()
async def spend(ctx: Context, name: str) -> None:
    ctx.emit(name)
    ctx.charge("money", 1)
    ctx.charge(f"{name}-units", 1)


@agent.task()
async def run_a_command(ctx: Context, name: str) -> None:
    async with ctx.workspace() as root:
        await ctx.exec(["touch", name], cwd=root, check=True)


@agent.subscribe("orders", subscription="billing")
async def bill(ctx: Context, name: str) -> None:
    await ctx.step(enlarge, name)


@agent.task()
async def spend_in_a_workflow(ctx: Context, name: str) -> None:
    ctx.charge("budgeted/budget", 1)


@agent.workflow(budget=WorkflowBudget(100))
def budgeted(name: str) -> Node[None]:
    return spend_in_a_workflow.node(name)


@agent.mailbox("cart")
async def cart(ctx: Context) -> None:
    await ctx.reply(await ctx.receive_message(), "added")


@chat_task(agent, conversations="help", expire_after_ms=DAY_MS)
async def chat(ctx: Context, turn: Turn) -> str:
    return "hello"
