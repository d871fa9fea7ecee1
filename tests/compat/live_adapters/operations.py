"""Forks, bulk actions, debounce and versions. Each generator yields when it has started its work,
and again after each moment of the upgrade: MIXED, UPGRADED and REPLACED."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from functools import partial
from itertools import count

from agentnode import Agent, Context, Debounce, Node, PermanentError, key
from coord.client import BulkAction, Client, TaskFilter, TaskSpec, TaskState, WorkflowFilter
from tests.compat.in_flight import is_idle, until
from tests.compat.in_flight_level9 import is_in
from tests.compat.live_adapters import ledger
from tests.compat.live_adapters.ledger import MIXED, REPLACED, UPGRADED, WAIT_MS, pay

TARGETS = 1_510  # four batches of a bulk action, one for each moment

agent = Agent(queue="operations")
v1, v2 = Agent(queue="versions", version="v1"), Agent(queue="versions", version="v2")


@agent.task()
async def settle(ctx: Context) -> list[str]:
    quote = await ctx.step(pay, "quote")
    deposit = await ctx.once(pay, "deposit", key="deposit")
    buyer = await ctx.wait("buyer")
    return [quote, deposit, await ctx.once(pay, f"rest of {buyer}", key="rest")]


@agent.task()
async def research(ctx: Context) -> str:
    await ctx.board.set("notes", ["research"])
    return await ctx.step(pay, "research")


@agent.task()
async def publish(ctx: Context, text: str) -> list[str]:
    notes = [*await ctx.board.get("notes"), await ctx.step(pay, f"draft of {text}")]
    await ctx.board.set("notes", notes)
    await ctx.receive(f"press/{text}")
    return await ctx.board.get("notes")


@agent.workflow()
def article() -> Node[list[str]]:
    return publish.node(research.node())


async def forks(client: Client) -> AsyncIterator[None]:
    """Fork a waiting task and a waiting workflow at every moment, and finish all of them last."""
    tasks = {"source": await settle.submit()}
    articles = {"research": await article.start(id="article")}
    await until(partial(is_idle, client, "operations"))
    ledger.expect("quote", "deposit", "research")
    for name in ("before", "mixed", "upgraded", "replaced"):
        tasks[name] = await tasks["source"].fork(after=2)
        articles[name] = await articles["research"].fork("publish", id=name, input=name)
        if name != "replaced":
            await until(partial(is_in, client, tasks[name].task_id, TaskState.SUSPENDED))
            yield
    for name, task in tasks.items():
        ledger.expect(f"rest of {name}")
        await task.signal("buyer", name)
        assert await task.result() == ["quote", "deposit", f"rest of {name}"]
    for name, run in articles.items():
        ledger.expect(f"draft of {name}")
        await client.mailboxes.send(f"press/{name}", "ready")
        notes = await run.result()
        assert notes == ["research", f"draft of {name}"], (name, notes)
    yield


async def _bounce(client: Client) -> None:
    """Run the retried tasks. They die again, so that a second retry would repeat them."""
    while tasks := await client.tasks.claim(["bulk"], max_tasks=100, lease_ttl_ms=WAIT_MS):
        for task in tasks:
            ledger.write(f"bounce {task.payload.decode()}")
        await asyncio.gather(*(client.tasks.fail(one, "bounced", retryable=False) for one in tasks))


async def _in_batches(
    client: Client, action: BulkAction, queue: str, **options: int
) -> AsyncIterator[None]:
    plan = await client.bulk.count(action, TaskFilter(queue=queue), **options)
    assert plan.count == TARGETS, plan
    batches = client.bulk.run_batches(plan)
    for changed in (500, 1_000, 1_500):
        progress = await anext(batches)
        assert progress.changed == changed, (action, progress)
        yield
    *_, last = [one async for one in batches]
    assert (last.changed, last.failed, last.skipped) == (TARGETS, 0, 0), (action, last)
    assert (await client.bulk.run(plan)).changed == 0, action


async def bulk_retry(client: Client) -> AsyncIterator[None]:
    await client.tasks.submit_many([TaskSpec("bulk", b"%d" % number) for number in range(TARGETS)])
    await client.bulk.run(await client.bulk.count(BulkAction.CANCEL, TaskFilter(queue="bulk")))
    ledger.expect(*(f"bounce {number}" for number in range(TARGETS)))
    async for _ in _in_batches(client, BulkAction.RETRY, "bulk"):
        await _bounce(client)
        yield
    await _bounce(client)
    yield


async def bulk_cancel(client: Client) -> AsyncIterator[None]:
    await client.tasks.submit_many([TaskSpec("unwanted", b"")] * TARGETS)
    async for _ in _in_batches(client, BulkAction.CANCEL, "unwanted"):
        await client.tasks.submit("unwanted", type="bystander")
        yield
    left = await client.tasks.list("unwanted", [TaskState.READY])
    assert [one.spec.type for one in left] == ["bystander"] * 3
    yield


async def bulk_priorities(client: Client) -> AsyncIterator[None]:
    """One action follows another, so that some are under way when the leader changes."""

    async def repeat() -> None:
        where = TaskFilter(queue="shuffled")
        for priority in count(1):
            plan = await client.bulk.count(BulkAction.PRIORITIZE, where, priority=priority % 2)
            done = await client.bulk.run(plan)
            assert (plan.count, done.changed) == (20, 20), (plan, done)
            if ledger.has_come(REPLACED):
                return
            await asyncio.sleep(0.05)

    await client.tasks.submit_many([TaskSpec("shuffled", b"")] * 20)
    repeating = asyncio.create_task(repeat())
    for _ in range(3):
        yield
    await repeating
    yield


@agent.task()
async def supply(ctx: Context, order: str, moment: str) -> str:
    await ctx.once(pay, f"reserve {order} {moment}", key="reserve")
    if not ledger.has_come(moment):
        raise PermanentError(f"the supplier is down until {moment}")
    return await ctx.step(pay, f"supply {order} {moment}")


@agent.task()
async def fulfil(ctx: Context, moment: str) -> str:
    await ctx.once(pay, f"charge order {moment}", key="charge")
    return await ctx.call(supply, "order", moment)


@agent.workflow()
def restock(moment: str) -> Node[str]:
    return supply.node("stock", moment)


async def bulk_recovery(client: Client, moment: str) -> AsyncIterator[None]:
    """Plans from before the upgrade recover a parent with its child, and a workflow."""
    order = await fulfil.submit(moment)
    stock = await restock.start(moment, id=f"restock-{moment}")
    await client.tasks.wait([order.task_id], timeout_ms=WAIT_MS)
    await client.workflows.wait(f"restock-{moment}", wait_ms=WAIT_MS)
    scopes = (TaskFilter(error=f"until {moment}"), WorkflowFilter(ids=[f"restock-{moment}"]))
    plans = [await client.bulk.count(BulkAction.RETRY, one) for one in scopes]
    leaves_child_to_parent = (await client.cluster.level()).level >= 10
    assert [one.count for one in plans] == [1 if leaves_child_to_parent else 2, 1], plans
    yield
    for now in (MIXED, UPGRADED, REPLACED):
        if now == moment:
            for plan in plans:
                await client.bulk.run(plan)
            assert await order.result() == f"supply order {moment}"
            assert await stock.result() == f"supply stock {moment}"
            paid = (
                "charge order",
                "reserve order",
                "supply order",
                "reserve stock",
                "supply stock",
            )
            ledger.expect(*(f"{one} {moment}" for one in paid))
        yield


@agent.task(debounce=Debounce(key("page"), quiet_ms=WAIT_MS))
async def reindex(page: str, text: str) -> str:
    return await pay(f"index {text}")


async def debounce(client: Client) -> AsyncIterator[None]:
    """One burst lasts for the whole upgrade."""
    handles = []
    for text in ("H", "He", "Hel"):
        handles.append(await reindex.submit("home", text))
        yield
    await reindex.options(debounce_ms=1).submit("home", "Hello")
    assert [await one.result() for one in handles] == ["index Hello"] * 3
    ledger.expect("index Hello")
    yield


@v1.task()
async def quote(ctx: Context) -> str:
    amount = await ctx.step(pay, "quote of v1")
    await ctx.wait("accepted")
    return amount


@v2.task(name="quote")
async def quote_v2(ctx: Context) -> str:
    return await ctx.step(pay, "quote of v2")


async def versions(client: Client) -> AsyncIterator[None]:
    """The new worker also brings a new version. The old run stays on its own."""
    await client.deployments.set("v1")
    pinned = await quote.submit()
    await until(partial(is_in, client, pinned.task_id, TaskState.SUSPENDED))
    for _ in range(3):
        yield
    await client.deployments.set("v2")
    await pinned.signal("accepted")
    assert await pinned.result() == "quote of v1"
    assert await (await quote.submit()).result() == "quote of v2"
    ledger.expect("quote of v1", "quote of v2")
    yield


SCENARIOS = (
    forks,
    bulk_retry,
    bulk_cancel,
    bulk_priorities,
    debounce,
    versions,
    *(partial(bulk_recovery, moment=one) for one in (UPGRADED, REPLACED)),
)
