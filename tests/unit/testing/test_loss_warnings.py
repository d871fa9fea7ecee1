"""Warnings and errors about behavior that can lose or repeat work."""

import asyncio
from contextlib import nullcontext
from typing import Any

import pytest
from pydantic import SecretStr
from structlog.testing import capture_logs

from agentnode import Agent, Budget, Context, Rate, Result, Results, TaskFailedError, wait_for
from agentnode.base.task_warnings import warn_once_per_process
from coord.client import LimitBudget, WorkflowFailedError
from coord.client.serializer import doubts
from coord.workflow.problems import DefinitionWarning

both_ways = pytest.mark.parametrize("is_wrong", [True, False])


def fails_if(is_wrong: bool, text: str):
    failures = TaskFailedError, WorkflowFailedError
    return pytest.raises(failures, match=text) if is_wrong else nullcontext()


@pytest.fixture(autouse=True)
def nothing_logged_yet():
    warn_once_per_process.cache_clear()
    doubts._log_once.cache_clear()


@pytest.fixture
def warned():
    with capture_logs() as logs:
        yield lambda text: sum(text in one["event"] for one in logs)


@both_ways
async def test_a_timeout_that_is_not_recorded(cluster, is_wrong):
    agent = Agent()

    @agent.task()
    async def work(ctx: Context) -> None:
        step = asyncio.create_task(ctx.step(asyncio.sleep, 5))
        await asyncio.wait([step], timeout=1 if is_wrong else 10)
        await step

    cluster.work(agent)
    with fails_if(is_wrong, "outlived a timeout"):
        await (await work.submit()).result()


@both_ways
async def test_a_submit_that_a_restart_repeats(cluster, is_wrong):
    agent = Agent()

    @agent.task()
    async def notify() -> None: ...

    @agent.task()
    async def parent(ctx: Context) -> None:
        await (notify if is_wrong else notify.options(idempotency_key="n")).submit()
        await ctx.sleep(1_000)

    cluster.work(agent)
    with fails_if(is_wrong, "every replay would submit it again"):
        await (await parent.submit()).result()
    assert len(await cluster.client.tasks.list()) == (1 if is_wrong else 2)


@both_ways
async def test_an_edited_workflow_budget(cluster, caplog, is_wrong):
    if is_wrong:
        await cluster.client.limits.set("plan/budget", budget=LimitBudget(100), by="workflow:plan")
    for amount in 100, 10:
        agent = Agent()

        @agent.workflow(budget=Budget(amount))
        def plan():
            return wait_for("go")

        async with agent.connect():
            await plan.start()
    assert ("keeps --budget 100 instead of the declared --budget 10." in caplog.text) == is_wrong


@pytest.mark.slow
@both_ways
async def test_a_renamed_subscription(cluster, warned, is_wrong):
    await cluster.client.topics.publish("orders", 1)
    for name in "bill", "invoice" if is_wrong else "bill":
        agent = Agent()

        @agent.subscribe("orders", subscription=name)
        async def handle(order: int) -> None: ...

        workers = cluster.work(agent)
        await cluster.advance(5)
        await workers.stop()
    assert warned("handles old messages again") == is_wrong


@both_ways
async def test_a_missing_field_in_the_input_of_a_child_workflow(cluster, is_wrong):
    agent = Agent()

    @agent.task()
    async def quote() -> dict:
        return {"discount": None}

    @agent.task()
    async def charge(discount: int | None) -> None: ...

    @agent.workflow()
    def payment(discount: int | None):
        return charge.node(discount)

    @agent.workflow()
    def order():
        return payment.node(quote.node()["discuont" if is_wrong else "discount"])

    cluster.work(agent)
    with fails_if(is_wrong, "which does not exist"):
        await (await order.start()).result()


@both_ways
async def test_an_effect_in_a_cached_task(cluster, is_wrong):
    agent = Agent()

    @agent.task(cache_ms=1_000 * is_wrong)
    async def pay(ctx: Context) -> None:
        await ctx.once("pay", lambda: asyncio.sleep(0))

    cluster.work(agent)
    with fails_if(is_wrong, "a cache hit skips it"):
        await (await pay.submit()).result()


@both_ways
@pytest.mark.parametrize("is_workflow", [True, False])
async def test_a_schedule_that_was_removed_from_the_code(cluster, warned, is_workflow, is_wrong):
    for is_declared in True, not is_wrong:
        agent = Agent()

        @agent.task()
        async def sweep() -> None: ...

        @agent.workflow()
        def nightly():
            return sweep.node()

        if is_declared:
            target = nightly if is_workflow else sweep
            agent.schedule(every_ms=2_000, name=target.name)(target)
        workers = cluster.work(agent)
        await cluster.advance(1)
        await cluster.client.schedules.resume(target.name)  # the deploy has paused it
        await cluster.advance(5)
        await workers.stop()
    assert warned("coord schedule delete") == is_wrong


@both_ways
async def test_the_queued_runs_of_a_renamed_schedule(cluster, warned, is_wrong):
    old, new, ran = Agent(), Agent(), []

    @old.schedule(every_ms=2_000, name="sweep")
    async def sweep() -> None: ...

    @new.task(aliases=["sweep"])
    async def clean() -> None:
        ran.append(True)

    if not is_wrong:
        new.schedule(every_ms=2_000, name="sweep")(clean)
    async with cluster.work(old):
        await cluster.advance(1)
    await cluster.advance(5)
    cluster.work(new)
    await cluster.advance(0.5)
    assert ran
    assert warned("coord schedule delete") == is_wrong


@pytest.mark.parametrize("limit", [{}, {"concurrency": 2}, {"rate": Rate(5, 1_000)}])
async def test_a_rename_that_splits_a_limit(cluster, warned, limit):
    agent = Agent()

    @agent.task(aliases=["greet"], **limit)
    async def welcome() -> None: ...

    await cluster.client.tasks.submit("default", type="greet")
    cluster.work(agent)
    await cluster.advance(2)
    assert warned("twice the limit") == bool(limit)


@both_ways
async def test_a_child_workflow_without_a_result(cluster, is_wrong):
    agent = Agent()

    @agent.task()
    async def check(value: Any = None) -> Result[int]:
        return Result(1, facts={"errors": int(is_wrong)})

    @agent.workflow()
    def child():
        first = check.node()
        return check.node(first).when(first.facts["errors"] == 0)

    @agent.workflow()
    def parent():
        return check.node(child.node())

    cluster.work(agent)
    with fails_if(is_wrong, "'child' has no result"):
        await (await parent.start()).result()


@pytest.mark.parametrize("mistake", ["", "no map flattens them", "a failed item is null too"])
async def test_dropped_items_and_ambiguous_nulls_of_a_map(cluster, mistake):
    agent = Agent()

    @agent.task()
    async def read(page: int) -> Result[int | None]:
        items = [page] if "flattens" in mistake else None
        return Result(None if "null" in mistake else page, items=items)

    @agent.task()
    async def count(pages: Results[int | None]) -> None: ...

    @agent.workflow()
    def child(pages: Results[int | None]):
        return count.node(pages)

    @agent.workflow()
    def parent():
        return child.node(read.map([1, 2]))

    cluster.work(agent)
    with fails_if(bool(mistake), mistake):
        await (await parent.start()).result()


@pytest.mark.slow
@both_ways
@pytest.mark.parametrize("where", ["argument", "arguments", "result", "step"])
async def test_a_secret_without_an_annotation(cluster, where, is_wrong):
    agent, secret, kind = Agent(), SecretStr("hunter2"), Any if is_wrong else SecretStr

    @agent.task()
    async def argument(token: kind) -> None: ...

    @agent.task()
    async def arguments(token: kind, user: str = "ann") -> None: ...

    async def fetch() -> kind:
        return secret

    @agent.task()
    async def step(ctx: Context) -> None:
        await ctx.step(fetch)

    tasks = {"argument": argument, "arguments": arguments, "step": step}
    task = tasks.get(where) or agent.task()(fetch)
    cluster.work(agent)
    if "argument" in where:
        with pytest.raises(TypeError, match="SecretStr") if is_wrong else nullcontext():
            await (await task.submit(secret)).result()
    else:
        with fails_if(is_wrong, "has no annotation"):
            await (await task.submit()).result()


async def test_the_retention_of_a_node(cluster):
    agent = Agent()

    @agent.task(retention_ms=60_000)
    async def audit() -> None: ...

    @agent.workflow()
    def review():
        return audit.node()

    with pytest.warns(DefinitionWarning, match="retention_ms of 'audit' has no effect"):
        await review.start()
