"""Warnings about behavior that programs may rely on, but that can lose or repeat work."""

import asyncio
import contextlib

import anyio
import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Budget, Context, wait_for
from tests.support.deploys import Deploys

both_ways = pytest.mark.parametrize("is_wrong", [True, False])


@pytest.fixture
async def app(cluster):
    return Deploys(cluster)


@pytest.fixture
def warned():
    with capture_logs() as logs:
        yield lambda text: sum(text in one["event"] for one in logs)


@both_ways
@pytest.mark.parametrize("call", ["step", "once", "send"])
async def test_a_key_that_is_reused_with_other_arguments(app, warned, call, is_wrong):
    async def body(ctx):
        for order in "abc" if is_wrong else "aaa":
            await getattr(ctx, call)("out" if call == "send" else app.pay, order, key="pay")

    await app.deploy(body)
    await app.result()
    assert warned("already used this key") == is_wrong


async def test_a_fallback_may_reuse_the_key_of_a_failed_step(app, warned):
    async def body(ctx):
        for divisor in 0, 1:
            with contextlib.suppress(ZeroDivisionError):
                await ctx.step(lambda by: 1 / by, divisor, key="divide")
        await ctx.sleep(1_000)

    await app.deploy(body)
    await app.result()
    assert not warned("already used this key")


@both_ways
async def test_a_timeout_that_is_not_recorded(app, warned, is_wrong):
    async def body(ctx):
        step = asyncio.create_task(ctx.step(app.slowly, "a", 5))
        await asyncio.wait([step], timeout=1 if is_wrong else 10)
        await step

    await app.deploy(body)
    assert warned("outlived a timeout") == is_wrong


@both_ways
async def test_an_anyio_timeout_around_a_wait(app, warned, is_wrong):
    async def body(ctx):
        with anyio.move_on_after(5 if is_wrong else None):
            await ctx.wait("approved")

    await app.deploy(body)
    assert warned("anyio timeout") == is_wrong


@both_ways
async def test_a_submit_that_a_restart_repeats(cluster, warned, is_wrong):
    agent = Agent()

    @agent.task()
    async def notify() -> None: ...

    @agent.task(name=f"repeats-{is_wrong}")
    async def parent(ctx: Context) -> None:
        await (notify if is_wrong else notify.options(idempotency_key="n")).submit()
        await ctx.sleep(1_000)
        await ctx.sleep(1_000)

    cluster.work(agent)
    await (await parent.submit()).result()
    assert warned("the work runs twice") == is_wrong


@both_ways
async def test_an_edited_workflow_budget(cluster, caplog, is_wrong):
    for amount in 100, 10 if is_wrong else 100:
        agent = Agent()

        @agent.workflow(budget=Budget(amount))
        def plan():
            return wait_for("go")

        async with agent.connect():
            await plan.start()
    assert ("but its runs get 100" in caplog.text) == is_wrong


@both_ways
async def test_a_renamed_subscriber(cluster, warned, is_wrong):
    await cluster.client.topics.publish("orders", 1)
    for name in "bill", "invoice" if is_wrong else "bill":
        agent = Agent()

        @agent.subscribe("orders", name=name)
        async def handle(order: int) -> None: ...

        workers = cluster.work(agent)
        await cluster.advance(5)
        await workers.stop()
    assert warned("handles old messages again") == is_wrong


@both_ways
@pytest.mark.parametrize("is_map", [True, False])
async def test_results_that_were_deleted_with_their_queue(cluster, warned, is_map, is_wrong):
    agent = Agent()

    @agent.task(queue="old")
    async def price(item: int) -> int:
        return item

    @agent.task()
    async def total(prices: list[int | None] | int | None = None) -> None: ...

    @agent.workflow()
    def order():
        return total.node(price.map([1, 2]) if is_map else price.node(1)).after(wait_for("go"))

    cluster.work(agent)
    run = await order.start()
    await cluster.advance(5)
    if is_wrong:
        await cluster.client.queues.delete("old")
    await run.signal("go")
    await run.result()
    assert warned("node 'price' were deleted") == is_wrong


@both_ways
async def test_a_missing_field_in_the_input_of_a_child_workflow(cluster, warned, is_wrong):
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
    await (await order.start()).result()
    assert warned("which does not exist") == is_wrong
