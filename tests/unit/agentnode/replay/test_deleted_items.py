"""A queue is deleted while a workflow still needs the results of its tasks."""

import re
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

import pytest

from agentnode import Agent, Context, PermanentError, Result, Results, wait_for
from coord.client import FailedPreconditionError, NotFoundError, ValueLostError, WorkflowFailedError
from tests.support.cross_products import sampled

ORDERS = [1, 2, 3, 4, 5]


@pytest.fixture
def paid():
    return []


async def start(cluster, paid, *, deletes_at, queue="prices", fails=False, asks=False, **options):
    agent = Agent()

    @agent.task(queue="orders")
    async def orders() -> list[int]:
        return ORDERS

    @agent.task(queue="prices")
    async def price(order: int) -> int:
        return order

    @agent.task(**({"on_exhausted": "ask"} if asks else {}))
    async def pay(amount: int | list[int] | None = None) -> None:
        paid.append(amount)
        if len(paid) == deletes_at:
            await cluster.client.queues.delete(queue)
            if fails:
                raise PermanentError("declined")

    @agent.workflow()
    def payouts():
        return pay.map(price.map(orders.node()), **options)

    cluster.work(agent, slots=1)
    return await payouts.start()


@pytest.mark.slow
@pytest.mark.parametrize("tolerate", [0, 0.9])
@pytest.mark.parametrize(
    ("options", "first"),
    [({"window": 1}, 1), ({}, 1), ({"batch": 2}, [1, 2]), ({"asks": True}, 1)],
    ids=["tasks to be made", "tasks in the queue", "batches in the queue", "tasks that ask"],
)
async def test_the_map_fails_instead_of_skipping_items(cluster, paid, options, first, tolerate):
    run = await start(cluster, paid, deletes_at=1, tolerate=tolerate, **options)
    with pytest.raises(
        WorkflowFailedError, match=r"price.*deleted with its queue.*fork.*side effects"
    ):
        await run.result()
    assert paid == [first]


@pytest.mark.parametrize(("queue", "deletes_at"), [("prices", len(ORDERS)), ("orders", 1)])
async def test_the_map_completes_if_it_no_longer_needs_the_queue(cluster, paid, queue, deletes_at):
    run = await start(cluster, paid, deletes_at=deletes_at, queue=queue, window=2)
    await run.result()
    assert paid == ORDERS


async def test_the_map_tolerates_the_failure_of_a_task_that_had_its_item(cluster, paid):
    run = await start(cluster, paid, deletes_at=len(ORDERS), fails=True, tolerate=0.2)
    await run.result()
    assert paid == ORDERS


@pytest.mark.slow
@pytest.mark.parametrize("window", [1, 5])
async def test_a_fork_at_the_deleted_node_computes_the_items_again(cluster, paid, window):
    run = await start(cluster, paid, deletes_at=1, window=window)
    with pytest.raises(WorkflowFailedError):
        await run.result()
    fork = await cluster.client.workflows.fork(run.workflow_id, "price")
    await cluster.client.workflows.wait(fork.workflow_id)
    assert paid == [1, *ORDERS]


async def start_mailing(cluster, route, receipt):
    """Start a workflow whose result is a copy of what `send` has returned."""
    agent = Agent()

    @agent.task()
    async def orders() -> list[int]:
        return [1, 2]

    @agent.task(queue="mail")
    async def send(order: int = 0) -> str | None:
        return receipt

    @agent.task()
    async def delegate(ctx: Context, order: int):
        ctx.spawn(send, order)

    @agent.task()
    async def tidy() -> None:
        with suppress(NotFoundError):
            await cluster.client.queues.delete("mail")

    def then_tidy(node):
        tidy.node().after(node)
        return node

    @agent.workflow()
    def one(order: int = 0):
        return then_tidy(send.node())

    @agent.workflow()
    def many():
        return then_tidy(send.map(orders.node()))

    @agent.workflow()
    def parent():
        if route in ("added", "fork"):
            return then_tidy(delegate.map(orders.node()))
        if route == "map of children":
            return one.map([1, 2], window=1)
        return one.node() if route == "child" else many.node()

    cluster.work(agent, slots=1)
    return await parent.start()


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("receipt", [None, "sent"]),
    pytest.mark.parametrize(
        "route", ["child", "map of children", "map in a child", "fork", "added"]
    ),
)
async def test_result_raises_for_a_copy_of_a_deleted_result(cluster, route, receipt):
    run = await start_mailing(cluster, route, receipt)
    if route == "fork":
        await cluster.client.workflows.wait(run.workflow_id)
        run = await run.fork("tidy")
    with pytest.raises(WorkflowFailedError, match="deleted with its queue"):
        await run.result()
    with pytest.raises(ValueLostError, match="deleted with its queue"):
        await cluster.client.workflows.results(run.workflow_id)


def rates_app(cluster, deleted, got, **options):
    """Return an agent whose task `tidy` deletes a queue, and whose `rate` runs on "rates"."""
    agent = Agent()

    @agent.task(queue="rates")
    async def rate(order: Any = 0) -> Result[Any]:
        return Result([7], facts={"done": False})

    @agent.task()
    async def tidy() -> None:
        with suppress(NotFoundError):
            await cluster.client.queues.delete(deleted)

    @agent.task(**options)
    async def pay(amount: Any = None, order: Any = 0) -> None:
        got.append(amount)

    @agent.workflow()
    def payment(amount: Any = None, order: Any = 0):
        return pay.node(amount)

    @agent.workflow()
    def quote(order: Any = 0):
        last = rate.node(0)
        tidy.node().after(last)
        return last

    return SimpleNamespace(agent=agent, rate=rate, tidy=tidy, pay=pay, payment=payment, quote=quote)


def after_tidy(app, source, reader):
    return reader(source).after(app.tidy.node().after(source))


READERS = {
    "task": lambda a: after_tidy(a, a.rate.node(), a.pay.node),
    "field": lambda a: after_tidy(a, a.rate.node(), lambda one: a.pay.node(one["0"])),
    "in a list": lambda a: after_tidy(a, a.rate.node(), lambda one: a.pay.node([1, one])),
    "results of a map": lambda a: after_tidy(a, a.rate.map([1, 2]), a.pay.node),
    "map": lambda a: after_tidy(a, a.rate.node(), a.pay.map),
    "map over items": lambda a: after_tidy(a, a.rate.node(), lambda one: a.pay.map(one.items)),
    "map's argument": lambda a: after_tidy(a, a.rate.node(), lambda one: a.pay.map([1], one)),
    "child": lambda a: after_tidy(a, a.rate.node(), a.payment.node),
    "children": lambda a: after_tidy(a, a.rate.node(), lambda one: a.payment.map([1], one)),
    "child's output": lambda a: a.pay.node(a.quote.node(0)),
    "children's outputs": lambda a: a.pay.node(a.quote.map([1], window=1)),
    "child of a child's output": lambda a: a.payment.node(a.quote.node(0)),
    "children of their outputs": lambda a: a.payment.map(a.quote.map([1], window=1)),
}


@pytest.mark.slow
@pytest.mark.parametrize("queue", ["rates", "other"])
@pytest.mark.parametrize("reader", READERS)
async def test_every_reader_of_a_deleted_result_fails(cluster, paid, reader, queue):
    app = rates_app(cluster, queue, paid)

    @app.agent.workflow()
    def order():
        return READERS[reader](app)

    cluster.work(app.agent, slots=1)
    ended = await cluster.client.workflows.wait((await order.start()).workflow_id)
    if queue == "other":
        assert (ended.error, len(paid)) == ("", 1)
    else:
        assert re.search(r"deleted with its queue.*fork the workflow", ended.error)
        assert paid == []


@pytest.mark.parametrize("queue", ["rates", "other"])
async def test_a_loop_fails_without_its_last_round(cluster, paid, queue):
    app = rates_app(cluster, queue, paid)

    @app.agent.workflow()
    def order():
        node = app.quote.node(0)
        return node.loop(until=node.facts["done"], max_iterations=2)

    cluster.work(app.agent, slots=1)
    ended = await cluster.client.workflows.wait((await order.start()).workflow_id)
    assert ("deleted with its queue" if queue == "rates" else "2 iterations") in ended.error


@pytest.mark.slow
@pytest.mark.parametrize("follower", ["pay", "payment"])
@pytest.mark.parametrize("source", ["rate", "quote"])
async def test_a_node_that_only_follows_a_deleted_result_runs(cluster, paid, source, follower):
    app = rates_app(cluster, "rates", paid)

    @app.agent.workflow()
    def order():
        first = getattr(app, source).node()
        return getattr(app, follower).node().after(first, app.tidy.node().after(first))

    cluster.work(app.agent, slots=1)
    await (await order.start()).result()
    assert len(paid) == 1


async def test_a_deleted_input_does_not_hit_the_cache_entry_of_none(cluster, paid):
    app = rates_app(cluster, "rates", paid, cache_ms=60_000)

    @app.agent.task()
    async def nothing() -> None: ...

    @app.agent.workflow()
    def warm_up():
        return app.pay.node(nothing.node())

    @app.agent.workflow()
    def order():
        return after_tidy(app, app.rate.node(), app.pay.node)

    cluster.work(app.agent, slots=1)
    await (await warm_up.start()).result()
    with pytest.raises(WorkflowFailedError, match="deleted with its queue"):
        await (await order.start()).result()


@pytest.mark.parametrize("is_map", [False, True])
async def test_a_queued_reader_fails_in_spite_of_tolerance_and_ask(cluster, paid, is_map):
    app = rates_app(cluster, "rates", paid, queue="payments", on_exhausted="ask")

    @app.agent.workflow()
    def order():
        rate = app.rate.node()
        return app.pay.map([1, 2], rate, tolerate=0.9) if is_map else app.pay.node(rate)

    await cluster.client.queues.pause("payments")
    cluster.work(app.agent)
    run = await order.start()
    await cluster.advance(2)
    await cluster.client.queues.delete("rates")
    await cluster.client.queues.resume("payments")
    with pytest.raises(WorkflowFailedError, match="result of node rate, which was deleted"):
        await run.result()
    with pytest.raises(FailedPreconditionError, match="needs a result that was deleted"):
        await cluster.client.workflows.redrive(run.workflow_id)
    assert paid == []

    await (await run.fork("rate")).result()
    assert paid == ([1, 2] if is_map else [[7]])


async def test_large_results_that_are_deleted_after_the_claim(cluster):
    agent, got = Agent(), []

    @agent.task(queue="pages")
    async def page(number: int) -> str:
        return "x" * 40_000

    @agent.task()
    async def summarize(pages: Results[str]) -> None:
        await cluster.client.queues.delete("pages")
        got.extend([one async for one in pages])

    @agent.workflow()
    def report():
        return summarize.node(page.map([1, 2]))

    cluster.work(agent)
    with pytest.raises(WorkflowFailedError, match="result of node page, which was deleted"):
        await (await report.start()).result()
    assert got == []


@pytest.mark.parametrize("is_queued", [False, True])
async def test_a_compensation_does_not_run_without_its_result(cluster, paid, is_queued):
    app = rates_app(cluster, "rates", paid)

    @app.agent.workflow()
    def trip():
        wait_for("go", timeout=10_000)
        return app.rate.node().compensate(app.pay)

    workers = cluster.work(app.agent)
    run = await trip.start()
    await cluster.advance(2)
    await workers.stop()
    await cluster.advance(15 if is_queued else 1)
    await cluster.client.queues.delete("rates")
    cluster.work(app.agent)
    await cluster.advance(15)
    assert ((await run.info()).node("rate").state.name, paid) == ("COMPENSATION_FAILED", [])
