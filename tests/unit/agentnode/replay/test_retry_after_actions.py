"""A retry does not contradict or repeat what a run has already done in the world."""

from __future__ import annotations

import asyncio
import json

import pytest

from agentnode import Agent, Context, PermanentError, Retry, TaskContext, days
from coord.client import FailedPreconditionError, TaskFailedError, TaskState
from tests.support.deployments import checked_cluster
from tests.support.pages import Shell

agent = Agent()
task = agent.task(retry=Retry(1))
ledger = []
down = set()
answers = []


@pytest.fixture(autouse=True)
def _reset():
    ledger.clear()
    answers.clear()
    down.clear()


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        running.work(agent, slots=4)
        yield running


def do(what: str) -> str:
    if what in down:
        raise PermanentError(f"cannot {what}")
    ledger.append(what)
    return what


@task
async def leaf(ctx: Context, what: str) -> str:
    return await ctx.step(do, what)


@task
async def order(ctx: Context, reaction: str) -> str:
    async def refund() -> None:
        await ctx.once(do, "refund", key="refund")

    try:
        return await ctx.call(leaf, "ship")
    except TaskFailedError:
        if reaction == "effect":
            await refund()
        elif reaction == "branch":
            await asyncio.gather(refund(), asyncio.sleep(0))
        elif reaction == "child":
            await ctx.call(leaf, "refund")
        elif reaction == "message":
            await ctx.publish("refunds", 1)
        elif reaction == "approval":
            await ctx.approve("again", "Try again?")
        else:
            await ctx.step(do, "alert")
        raise


@task
def blocking_order(ctx: TaskContext, reaction: str) -> str:
    try:
        return ctx.call(leaf, "ship")
    except TaskFailedError:
        ctx.once(do, "refund", key="refund")
        raise


async def dead_order(cluster, reaction):
    down.add("ship")
    run = await (blocking_order if reaction == "thread" else order).submit(reaction)
    if reaction == "approval":
        await cluster.advance(10)
        await Shell(cluster.client.endpoints).run(f"coord task reject {run.task_id} again")
    with pytest.raises(TaskFailedError):
        await run.result(timeout_ms=days(1))
    down.clear()
    return run


async def check_stays_dead(cluster, run):
    before = list(ledger)
    for _ in range(2):
        await cluster.client.tasks.retry(run.task_id)
        with pytest.raises(TaskFailedError, match=r"cannot ship|was rejected"):
            await run.result(timeout_ms=days(1))
    assert ledger == before


@pytest.mark.slow
@pytest.mark.parametrize("reaction", ["effect", "branch", "child", "message", "approval", "thread"])
async def test_a_refunded_or_rejected_order_is_not_shipped(cluster, reaction):
    await check_stays_dead(cluster, await dead_order(cluster, reaction))


@task
async def batch(ctx: Context, reaction: str) -> list[str]:
    async def ship(what: str) -> str:
        done = await ctx.call(leaf, what)
        await ctx.sleep(1_000)
        return await ctx.once(do, f"bill {done}", key=what)

    results = await asyncio.gather(ship("ship"), ship("other"), return_exceptions=True)
    if not isinstance(results[0], Exception):
        return results
    if reaction == "effect":
        await ctx.once(do, "refund", key="refund")
    elif reaction == "branch":
        await asyncio.create_task(refund_later(ctx))
    elif reaction == "child":
        await ctx.call(refunder)
    else:
        await ctx.call(leaf, "next")
    raise results[0]


async def refund_later(ctx):
    await ctx.once(do, "refund", key="refund")


@task
async def refunder(ctx: Context) -> None:
    await refund_later(ctx)


@pytest.mark.slow
@pytest.mark.parametrize("reaction", ["effect", "branch", "child", "next item"])
async def test_a_refund_outside_an_except_block_counts_too(cluster, reaction):
    down.add("ship")
    run = await batch.submit(reaction)
    with pytest.raises(TaskFailedError):
        await run.result(timeout_ms=days(1))
    down.clear()
    await check_stays_dead(cluster, run)


@pytest.mark.slow
@pytest.mark.parametrize("reaction", ["effect", "step"])
async def test_the_explanation_warns_and_names_no_retry_that_cannot_work(cluster, capsys, reaction):
    run, shell = await dead_order(cluster, reaction), Shell(cluster.client.endpoints)
    report = json.loads(await shell.run(f"coord task explain {run.task_id} -o json"))
    assert report["first_failure"]["commands"] == []
    assert "has acted on the failure" in report["advice"]
    assert "would only replay that failure, but you can submit a new task" in report["advice"]

    (child,) = (await run.info()).relatives.children
    await shell.run(f"coord task retry {child.id}")
    assert "stays dead. A retry cannot continue it" in capsys.readouterr().err


@task
async def two_orders(ctx: Context) -> list[str]:
    async def with_refund() -> str:
        await ctx.sleep(5_000)
        try:
            return await ctx.call(leaf, "ship b")
        except TaskFailedError:
            return await ctx.once(do, "refund b", key="refund")

    found = await asyncio.gather(ctx.call(leaf, "ship a"), with_refund(), return_exceptions=True)
    if isinstance(found[0], Exception):
        raise found[0]
    return found


async def test_the_refund_of_another_branch_does_not_stop_a_retry(cluster):
    down.update(["ship a", "ship b"])
    run = await two_orders.submit()
    await cluster.advance(60)
    down.clear()
    await cluster.client.tasks.retry(run.task_id)
    assert await run.result(timeout_ms=days(1)) == ["ship a", "refund b"]
    assert ledger == ["refund b", "ship a"]


@task
async def paying(ctx: Context, draw: str) -> str:
    answer = await ctx.step(lambda: answers.pop(0), key="ask")
    if draw:
        key = await ctx.uuid() if draw == "uuid" else (await ctx.random()).random()
        await ctx.once(do, "pay", key=f"pay {key}")
    else:
        await ctx.once(do, "pay", key="pay")
    return await ctx.step(do, answer)


async def retry_from_question(cluster, run):
    await cluster.advance(10)
    assert await run.status() is TaskState.DEAD
    entries = await cluster.client.journal.read(run.task_id)
    number = max(one.number for one in entries if one.key.startswith("ask:"))
    with pytest.raises(FailedPreconditionError, match="preview_retry"):
        await cluster.client.tasks.retry(run.task_id, from_entry=number)
    change = await cluster.client.tasks.preview_retry(run.task_id, number)
    assert [one for one in change.passes if one.key.startswith("pay")]
    await cluster.client.tasks.retry(run.task_id, from_entry=change)


@pytest.mark.parametrize("draw", ["uuid", "random"])
async def test_a_retry_from_a_step_keeps_a_random_key(cluster, draw):
    answers.extend(["bad", "good"])
    down.add("bad")
    await retry_from_question(cluster, run := await paying.submit(draw))
    assert await run.result(timeout_ms=days(1)) == "good"
    assert ledger == ["pay", "good"]


async def test_a_second_retry_from_a_step_still_shows_the_effect_after_it(cluster):
    answers.extend(["bad", "bad", "good"])
    down.add("bad")
    run = await paying.submit("")
    await retry_from_question(cluster, run)
    await retry_from_question(cluster, run)
    assert await run.result(timeout_ms=days(1)) == "good"
    assert ledger == ["pay", "good"]
