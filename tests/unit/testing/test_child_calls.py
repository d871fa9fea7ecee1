"""`ctx.call` and `ctx.start`: children that are journaled, cancelled and hedged."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from datetime import timedelta
from uuid import UUID

import pytest

from agentnode import Agent, Context, PermanentError, Retry, TaskContext, as_completed, gather
from coord.client import DeadlineError, TaskFailedError, TaskFilter, TaskState, WorkflowFailedError
from coord.testing import LocalCluster, crash_everywhere
from tests.support.pages import Page

agent = Agent()
log = []
broken = set()


@pytest.fixture(autouse=True)
def _clean():
    log.clear()
    broken.clear()


@pytest.fixture
async def cluster():
    async with LocalCluster() as running:
        running.work(agent, slots=1)
        yield running


async def run(function, *args):
    handle = await function.submit(*args)
    return await handle.result(timeout_ms=timedelta(minutes=10))


async def states_of_children(handle):
    return sorted(child.state for child in (await handle.info()).relatives.children)


@dataclass
class Receipt:
    who: str
    seconds: int


@agent.task(retry=Retry(1))
async def pay(ctx: Context, who: str, seconds: int = 0) -> Receipt:
    await ctx.sleep(seconds * 1_000)
    if who in broken:
        raise PermanentError(f"{who} has no account")
    await ctx.once(log.append, who, key="pay", repeatable=True)
    return Receipt(who, seconds)


@agent.workflow()
def payment(who: str, seconds: int = 0):
    return pay.node(who, seconds)


@agent.task(retry=Retry(1))
async def payroll(ctx: Context) -> list[Receipt]:
    first = await ctx.call(pay, "ann", seconds=5)
    others = await asyncio.gather(
        ctx.call(pay, "bob", 9), ctx.call(payment, "cy", 3), ctx.call(pay, "bob", 9)
    )
    return [first, *others]


RECEIPTS = [Receipt("ann", 5), Receipt("bob", 9), Receipt("cy", 3), Receipt("bob", 9)]


@pytest.mark.slow
async def test_a_parent_suspends_while_tasks_and_workflows_run(cluster):
    parent = await payroll.submit()
    await cluster.advance(1)
    assert await parent.status() is TaskState.SUSPENDED
    assert (
        "is waiting for its child t" in (await cluster.client.tasks.explain(parent.task_id)).summary
    )
    assert await parent.result() == RECEIPTS
    assert log == ["ann", "cy", "bob", "bob"]


@agent.task(retry=Retry(1))
async def echo(text: str) -> str:
    return text


@agent.workflow()
def echoes(text: str):
    return echo.node(text)


@agent.task(retry=Retry(1))
async def both(ctx: Context) -> list[str]:
    return await asyncio.gather(ctx.call(echo, "a"), ctx.call(echoes, "a"))


@pytest.mark.slow
@pytest.mark.parametrize("sample", [8, pytest.param(None, marks=pytest.mark.long)])
async def test_no_child_is_created_twice_wherever_a_worker_crashes(sample):
    async def test(cluster):
        cluster.work(agent)
        assert await run(both) == ["a", "a"]
        (queue,) = await cluster.client.queues.list()
        assert queue.submitted_total == 3

    assert await crash_everywhere(test, sample=sample) >= (sample or 11)


@agent.task(retry=Retry(1))
def in_a_thread(ctx: TaskContext) -> list[Receipt]:
    handles = [ctx.start(pay, "bob", 9), ctx.start(payment, "cy", 3), ctx.start(pay, "dan", 99)]
    with pytest.raises(DeadlineError):
        handles[0].result(timeout_ms=1_000)
    handles.pop().cancel("not today")
    return [ctx.call(pay, "ann", 5), *[one.result() for one in handles]]


async def test_a_plain_function_has_blocking_forms(cluster):
    assert await run(in_a_thread) == RECEIPTS[:3]
    await cluster.advance(200)
    assert log == ["cy", "ann", "bob"]


@agent.task(retry=Retry(1))
async def in_order(ctx: Context) -> list[str]:
    delays = {"ann": 30, "bob": 10, "cy": 20}
    handles = [await ctx.start(pay, who, seconds) for who, seconds in delays.items()]
    seen = []
    async for handle in as_completed(handles):
        try:
            seen.append((await handle.result()).who)
        except TaskFailedError as error:
            seen.append(error.state)
    await ctx.sleep(1_000)  # all of this is replayed
    outcomes = await gather(*handles, return_exceptions=True)
    return [*seen, *[type(one).__name__ for one in outcomes]]


async def test_gather_and_as_completed_replay_their_order_and_failures(cluster):
    broken.add("cy")
    assert await run(in_order) == ["bob", "DEAD", "ann", "Receipt", "Receipt", "TaskFailedError"]


@agent.task(retry=Retry(1))
async def one_payment(ctx: Context, as_workflow: bool = False) -> Receipt:
    return await ctx.call(payment if as_workflow else pay, "ann", 5)


async def test_an_operator_retries_a_dead_child_and_its_parent(cluster):
    broken.add("ann")
    parent = await one_payment.submit()
    with pytest.raises(TaskFailedError, match="ann has no account"):
        await parent.result()
    (child,) = (await parent.info()).relatives.children
    broken.clear()
    await cluster.client.queues.pause("default")
    await cluster.client.tasks.retry(child.id)
    await cluster.client.tasks.retry(parent.task_id)
    await cluster.client.queues.resume("default")  # the parent is older, so it runs first
    assert await parent.result() == Receipt("ann", 5)
    assert log == ["ann"]


@agent.task(retry=Retry(1))
async def fallback(ctx: Context) -> str:
    try:
        await ctx.call(payment, "ann")
    except WorkflowFailedError as error:
        await ctx.sleep(1_000)
        return error.state
    return "paid"


async def test_the_failure_of_a_workflow_is_replayed(cluster):
    broken.add("ann")
    assert await run(fallback) == "FAILED"


@pytest.mark.parametrize("as_workflow", [False, True])
async def test_a_child_is_cancelled_with_its_suspended_parent(cluster, as_workflow):
    parent = await one_payment.submit(as_workflow)
    await cluster.advance(1)
    await parent.cancel()
    await cluster.advance(30)
    assert (await states_of_children(parent), log) == (["cancelled"], [])


async def test_a_retried_parent_retries_the_child_that_was_cancelled_with_it(cluster):
    parent = await one_payment.submit()
    await cluster.advance(1)
    await parent.cancel()
    await cluster.client.tasks.retry(parent.task_id)
    assert await parent.result() == Receipt("ann", 5)


@pytest.mark.parametrize("how", ["task", "workflow", "bulk"])
@pytest.mark.parametrize(
    "reason",
    [
        "its parent has cancelled the call",
        "its parent {} was cancelled",
        "its parent {} was cancelled by Ann",
    ],
)
async def test_no_reason_brings_back_a_child_that_a_user_has_cancelled(cluster, how, reason):
    client, parent = cluster.client, await one_payment.submit(how == "workflow")
    await cluster.advance(1)
    (child,) = (await parent.info()).relatives.children
    reason = reason.format(parent.task_id)
    if how == "bulk":
        await client.bulk.run(
            await client.bulk.count("cancel", TaskFilter(type=pay.name)), reason=reason
        )
    else:
        await (client.workflows if child.is_workflow else client.tasks).cancel(child.id, reason)
    with pytest.raises(TaskFailedError, match=reason):
        await parent.result()
    await client.tasks.retry(parent.task_id)
    with pytest.raises(TaskFailedError, match=reason):
        await parent.result()
    assert log == []


@agent.task(retry=Retry(1))
async def race(ctx: Context, then_sleep: bool) -> str:
    calls = [asyncio.create_task(ctx.call(pay, *one)) for one in (("ann", 60), ("bob", 5))]
    (winner,), losers = await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
    for loser in losers:
        loser.cancel()
    if then_sleep:
        await ctx.sleep(100_000)
    return winner.result().who


@pytest.mark.slow
@pytest.mark.parametrize("then_sleep", [False, True])
async def test_the_loser_of_a_race_is_cancelled(cluster, then_sleep):
    parent = await race.submit(then_sleep)
    assert await parent.result() == "bob"
    await cluster.advance(100)
    assert (await states_of_children(parent), log) == (["cancelled", "completed"], ["bob"])


@agent.task(retry=Retry(2))
async def grouped(ctx: Context) -> str:
    async def flaky() -> None:
        await asyncio.sleep(1)
        if ctx.attempt == 1:
            raise ConnectionError

    async with asyncio.TaskGroup() as group:
        paying = group.create_task(ctx.call(pay, "ann", 60))
        group.create_task(ctx.step(flaky))
    return paying.result().who


async def test_the_next_attempt_resumes_a_child_that_a_task_group_cancelled(cluster):
    assert await run(grouped) == "ann"
    assert log == ["ann"]
    (queue,) = await cluster.client.queues.list()
    assert (queue.submitted_total, queue.cancelled_total) == (2, 1)


@agent.task(retry=Retry(1))
async def busy(ctx: Context) -> str:
    receipt, _ = await asyncio.gather(ctx.call(pay, "ann", 200), ctx.step(asyncio.sleep, 100))
    return receipt.who


@pytest.mark.slow
@pytest.mark.parametrize("how", ["drain", "crash"])
async def test_a_child_survives_the_worker_of_its_parent(how):
    async with LocalCluster() as cluster:
        workers = cluster.work(agent)
        parent = await busy.submit()
        await cluster.advance(1)
        if how == "drain":
            await workers.stop()
            cluster.work(agent)
        else:
            workers.kill()
        assert await parent.result() == "ann"
        assert (await cluster.client.queues.list())[0].cancelled_total == 0


@agent.task(retry=Retry(1), queue="models")
async def ask(ctx: Context, plans: list[int]) -> int:
    """Take as many seconds as the plan of this copy says, and fail if that is negative."""
    log.append(ctx.task_id)
    seconds = plans[len(log) - 1]
    await asyncio.sleep(abs(seconds))
    if seconds < 0:
        raise PermanentError(f"failed after {-seconds} s")
    return seconds


@agent.task(retry=Retry(1))
async def hedging(ctx: Context, plans: list[int]) -> int:
    return await ctx.call(ask.options(hedge_after_ms=timedelta(seconds=10)), plans)


@agent.task(retry=Retry(1))
def hedging_in_a_thread(ctx: TaskContext, plans: list[int]) -> int:
    return ctx.call(ask.options(hedge_after_ms=10_000), plans)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("function", "plans", "result", "states"),
    [
        (hedging, [5], 5, ["completed"]),
        (hedging, [100, 3], 3, ["cancelled", "completed"]),
        (hedging, [15, 100], 15, ["cancelled", "completed"]),
        (hedging, [-15, 20], 20, ["completed", "dead"]),
        (hedging_in_a_thread, [100, 3], 3, ["cancelled", "completed"]),
    ],
)
async def test_the_first_result_of_a_hedged_child_wins(function, plans, result, states):
    async with LocalCluster() as cluster:
        cluster.work(agent)
        parent = await function.submit(plans)
        assert await parent.result() == result
        assert await states_of_children(parent) == states


async def test_a_hedged_child_fails_when_both_copies_have():
    async with LocalCluster() as cluster:
        cluster.work(agent)
        with pytest.raises(TaskFailedError, match="failed after 15 s"):
            await run(hedging, [-15, -20])
        assert len(log) == 2


async def test_a_child_that_is_still_queued_gets_no_copy():
    async with LocalCluster() as cluster:
        cluster.work(agent, queues=["default"])
        parent = await hedging.submit([1])
        await cluster.advance(100)
        assert await states_of_children(parent) == ["ready"]


@agent.task(retry=Retry(1))
async def misuse(ctx: Context, how: str) -> None:
    async def inside() -> None:
        await ctx.call(echo, "a")

    async def mixed() -> None:
        submitted = await echo.options(idempotency_key="b").submit("b")
        await gather(await ctx.start(echo, "a"), submitted)

    await {
        "effect": lambda: ctx.call(pay.options(hedge_after_ms=1, max_attempts=9), "ann"),
        "submit": lambda: echo.options(hedge_after_ms=1).submit("a"),
        "concurrency": lambda: ctx.call(echo.options(hedge_after_ms=1, concurrency=1), "a"),
        "key": lambda: ctx.call(echo.options(idempotency_key="k"), "a"),
        "function": lambda: ctx.call(inside),
        "arguments": lambda: ctx.call(echo, 1, 2),
        "step": lambda: ctx.step(inside),
        "mixed": mixed,
    }[how]()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "message"),
    [
        ("effect", "PermanentError: a hedged task cannot use ctx.once"),
        ("submit", "echo: hedge_after_ms needs a parent"),
        ("concurrency", "two copies at a time"),
        ("key", "remove idempotency_key"),
        ("function", "'inside' is neither a task nor a workflow"),
        ("arguments", "echo: too many positional arguments"),
        ("step", "outside the step"),
        ("mixed", "wait for each kind separately"),
    ],
)
async def test_misuse_names_the_remedy(cluster, how, message):
    with pytest.raises(TaskFailedError, match=message):
        await run(misuse, how)
    assert log == []


@agent.task()
async def total(amounts: dict[UUID, int]) -> int:
    return sum(amounts.values())


@agent.task(retry=Retry(1))
async def with_odd_keys(ctx: Context) -> int:
    return await ctx.call(total, {UUID(int=1): 2, UUID(int=2): 3})


async def test_a_child_takes_whatever_a_task_takes(cluster):
    assert await run(with_odd_keys) == 5


@agent.task()
def direct(ctx: TaskContext) -> str:
    return ctx.call(echo, "a")


async def test_a_parent_that_is_called_directly_runs_its_children_in_place():
    assert await one_payment() == Receipt("ann", 5)
    assert direct() == "a"
    with pytest.raises(RuntimeError, match="LocalCluster"):
        await one_payment(as_workflow=True)
    broken.add("ann")
    with pytest.raises(TaskFailedError, match="ann has no account"):
        await one_payment()


@pytest.mark.slow
async def test_the_examples_of_the_guide_work():
    names = vars(Page("guides/children.md").module())
    async with LocalCluster() as cluster:
        cluster.work(names["agent"])
        for parent in ("count_all", "count_in_a_thread"):
            assert await run(names[parent], ["a b", "c"]) == 3
        assert await run(names["report"], ["a b"]) is None
        assert await run(names["count_quickly"], "a b") == 2
        research = await names["research"].submit("raft")
        (child,) = await cluster.client.tasks.claim(["tools"], wait_ms=1_000)
        assert (child.type, child.payload) == ("search", b'{"query":"raft","limit":3}')
        await cluster.client.tasks.complete(child, b'["a paper"]')
        assert await research.result() == ["a paper"]


@agent.task(retry=Retry(1))
async def several_waiters(ctx: Context, who: str) -> list[str]:
    child = await ctx.start(pay, who, 100)
    waits = [child.result(timeout_ms=one) for one in (None, 1_000, 200_000, 300_000)]
    outcomes = await asyncio.gather(*waits, return_exceptions=True)
    await ctx.sleep(400_000)  # the replay comes after every deadline
    return [type(one).__name__ for one in outcomes]


@pytest.mark.slow
@pytest.mark.parametrize(("who", "outcome"), [("ann", "Receipt"), ("bob", "TaskFailedError")])
async def test_each_waiter_for_a_child_has_its_own_timeout(cluster, who, outcome):
    broken.add("bob")
    assert await run(several_waiters, who) == [outcome, "DeadlineError", outcome, outcome]
    cluster.check_replays()
