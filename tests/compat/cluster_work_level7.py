"""The kinds of work that are new in release 0.2.0, for the recordings of `cluster_recorder.py`.

The recorded journals and workflows need the handlers here to stay as they are."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from agentnode import Agent, Context, Node, PermanentError, Result, Results, approve, wait_for
from agentnode.sdk.connections import provided
from coord.client import Budget, Client, Rate, Rule, TaskSpec, TaskState
from tests.compat.cluster_work import DAY_MS, SOON_MS, outage, paid, pay, until, working

NOTES = "n" * 5_000
PASSWORD = "recorded for a test"

agent = Agent(queue="work")


def pay_now(what: str) -> str:
    paid.append(what)
    return what


@agent.task()
async def purchase(ctx: Context, text: str) -> list[Any]:
    draft = await ctx.step(pay, text)
    second = await ctx.step(pay, "second")
    named = await ctx.step(pay, "named", key="named")
    receipt = await ctx.once("charge", partial(pay, "charge"))
    return [draft, second, named, receipt, await ctx.wait("early"), await ctx.wait("late")]


@agent.task()
def in_thread(ctx: Context) -> list[Any]:
    return [ctx.step(pay_now, "thread"), ctx.wait("continue")]


@agent.task()
async def fragile(ctx: Context, text: str) -> str:
    notes = await ctx.step(pay, text)
    if outage:
        raise PermanentError("the provider is down")
    return notes


@agent.task()
async def nap(ctx: Context) -> str:
    await ctx.step(pay, "nap")
    await ctx.sleep(SOON_MS)
    return "awake"


@agent.task()
async def plan() -> Result[str]:
    return Result(await pay("plan"), items=["fast", "slow"])


@agent.task()
async def read(ctx: Context, page: str) -> str:
    text = await ctx.step(pay, page)
    if page == "slow":
        await ctx.wait("continue")
    return text


@agent.task()
async def assemble(pages: Results[str]) -> list[str]:
    return await pages.all()


@agent.workflow()
def report() -> Node[list[str]]:
    return assemble.node(read.map(plan.node().items)).when(approve("editor").approved)


@agent.workflow()
def inner() -> Node[str]:
    return fragile.node("nested")


@agent.workflow()
def outer() -> Node[str]:
    return inner.node()


@agent.task()
async def book() -> str:
    return await pay("book")


@agent.task()
async def ship(booking: str) -> None:
    raise PermanentError("out of stock")


@agent.task()
async def refund(ctx: Context, booking: str) -> None:
    await ctx.step(pay, "refund begun")
    await ctx.wait("continue")
    await ctx.step(pay, "refunded")


@agent.workflow()
def saga() -> Node[None]:
    return ship.node(book.node().compensate(refund))


@agent.task()
async def improve(ctx: Context, text: str) -> Result[str]:
    if text == "a!":
        await ctx.wait("continue")
    return Result(f"{text}!", facts={"good": text == "a!!"})


@agent.workflow()
def polish(text: str) -> Node[str]:
    better = improve.node(text)
    return better.loop(until=better.facts["good"], max_iterations=5)


@agent.task()
async def delegate(ctx: Context) -> str:
    ctx.spawn(read, "slow")
    return await pay("delegate")


@agent.workflow()
def grown() -> Node[str]:
    return delegate.node()


@agent.workflow()
def invoice() -> Node[Any]:
    return wait_for("paid")


async def start_handlers(client: Client) -> dict[str, str]:
    async def is_idle() -> bool:
        busy = [TaskState.READY, TaskState.CLAIMED, TaskState.SCHEDULED]
        return not await client.tasks.list("work", busy)

    with provided(lambda: client):
        ids = {
            "purchase": (await purchase.submit(NOTES)).task_id,
            "in_thread": (await in_thread.submit()).task_id,
            "fragile": (await fragile.submit(NOTES)).task_id,
            "nap": (await nap.submit()).task_id,
        }
        await client.tasks.signal(ids["purchase"], "early", 1)
        for name, workflow in {"running": report, "paused": report, "failed": outer}.items():
            await workflow.start(id=name)
        await saga.start(id="saga")
        await grown.start(id="grown")
        await invoice.start(id="invoice")
        await polish.start("a", id="loop")
        async with working(client, agent.registry, "work"):
            await until(is_idle)
    await client.workflows.pause("paused")
    return ids


async def hold_tasks_back(client: Client, level: int) -> dict[str, Any]:
    """Leave tasks that wait for a slot, a rate, a concurrency key, a label and their gang."""
    tasks = client.tasks
    ordered: Any = {"concurrency_strategy": "ordered"} if level >= 8 else {}
    await client.limits.set("api", slots=1)
    await client.limits.set("daily", rate=Rate(1, DAY_MS))
    await client.limits.set("tokens", budget=Budget(10))
    await client.queues.configure("small", quota_tasks=1)
    await tasks.submit("small")
    await tasks.submit("gpu", requires=["gpu=a100"])
    await tasks.submit_gang([TaskSpec("gang", b"")] * 2)
    for payload in (b"1", b"2"):
        await tasks.submit("limited", payload, limits={"api": 1})
        await tasks.submit("keyed", payload, concurrency_key="k", **ordered)
        await tasks.submit("daily", payload, limits={"daily": 1, "tokens": 1})
    await tasks.complete((await tasks.claim(["daily"]))[0], b"", charges={"tokens": 7})
    held = [(await tasks.claim([name], lease_ttl_ms=DAY_MS))[0] for name in ("limited", "keyed")]
    return {"held": [(one.task_id, one.fencing_token) for one in held]}


async def add_users(client: Client, connect: Callable[..., Client]) -> dict[str, str]:
    await client.auth.put_role("editor", [Rule("read", "queue")])
    await client.auth.put_user("ann", ["submitter"], password=PASSWORD)
    await client.auth.put_user("eve", ["admin", "editor"])
    tokens = {name: await client.auth.create_token(name) for name in ("ann", "eve")}
    tokens["revoked"] = await client.auth.create_token("ann")
    await client.auth.revoke_token(tokens["revoked"].id)
    await client.cluster.set_namespace_quota("team", limit_tasks=1)
    async with connect(namespace="team") as team:
        task = await team.tasks.submit("ready", b"team")
    return {"team": task.task_id} | {name: token.text for name, token in tokens.items()}
