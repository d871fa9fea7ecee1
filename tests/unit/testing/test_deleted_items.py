"""A queue is deleted while a map, or a parent workflow, still needs the results of its tasks."""

from contextlib import suppress
from functools import reduce
from operator import getitem
from typing import Any

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context, PermanentError, Result, WorkflowEnd, each
from coord.client import NotFoundError, WorkflowFailedError
from tests.support.waiting import eventually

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


@pytest.mark.parametrize("receipt", [None, "sent"])
@pytest.mark.parametrize("route", ["child", "map of children", "map in a child", "fork", "added"])
async def test_result_raises_only_if_the_deletion_has_changed_it(cluster, route, receipt):
    run = await start_mailing(cluster, route, receipt)
    if route == "fork":
        await cluster.client.workflows.wait(run.workflow_id)
        run = await run.fork("tidy")
    if receipt or route not in ("child", "map of children"):  # a list would lose its entries
        with pytest.raises(WorkflowFailedError, match="deleted with its queue"):
            await run.result()
    elif route == "child":
        assert await run.result() is None
    else:
        assert list(await run.result()) == [None, None]


ROUTES = ["child", "grandchild", "argument", "list", "map of children", "next round"]


@pytest.mark.parametrize("queue", ["rates", "other"])
@pytest.mark.parametrize("route", ROUTES)
async def test_a_task_is_warned_whenever_its_input_lacks_a_result(cluster, route, queue):
    agent, got = Agent(), []

    @agent.task(queue="rates")
    async def rate(order: int | None = 0) -> Result[int]:
        return Result(7, facts={"done": False})

    @agent.task()
    async def tidy() -> None:
        with suppress(NotFoundError):
            await cluster.client.queues.delete(queue)

    @agent.task()
    async def pay(amount: Any = None, order: int = 0) -> None:
        got.append(amount)

    @agent.workflow()
    def child(amount: Any):
        return pay.node(amount["0"] if route == "list" else amount)

    @agent.workflow()
    def outer(amount: Any, order: int = 0):
        return pay.node(amount, order) if route == "argument" else child.node(amount)

    @agent.workflow()
    def items(order: int, amount: Any):
        return pay.node(amount)

    @agent.workflow()
    def round_(amount: Any):
        last = rate.node(0).after(pay.node(amount))
        tidy.node().after(last)
        return last

    @agent.workflow()
    def parent():
        if route == "next round":
            one = round_.node(7)
            return one.loop(until=one.facts["done"], max_iterations=2)
        rates = rate.map([1]) if route == "list" else rate.node(1)
        if route == "map of children":
            return items.map([1], amount=rates).after(tidy.node().after(rates))
        reader = outer.node(rates, 1) if route in ("grandchild", "argument") else child.node(rates)
        return reader.after(tidy.node().after(rates))

    cluster.work(agent, slots=1)
    with capture_logs() as logs:
        await cluster.client.workflows.wait((await parent.start()).workflow_id)
    is_lost = got[-1] is None
    assert is_lost == (queue == "rates"), got
    assert (
        any("deleted with" in one["event"] and "as missing" in one["event"] for one in logs)
        == is_lost
    )


@pytest.mark.parametrize("depth", [1, 2])
@pytest.mark.parametrize("amounts", ["deleted", None, [1, None]])
async def test_a_map_in_a_child_fails_only_if_its_own_list_was_deleted(
    cluster, paid, amounts, depth
):
    agent = Agent()

    @agent.task(queue="prices")
    async def prices() -> list[int]:
        return ORDERS

    @agent.task()
    async def tidy() -> None:
        await cluster.client.queues.delete("prices")

    @agent.task()
    async def pay(amount: Any) -> None:
        paid.append(amount)

    @agent.workflow()
    def payouts(amounts: Any, unused: Any):
        return pay.map(amounts)

    @agent.workflow()
    def outer(first: Any, second: Any):
        return payouts.node(first, second)

    @agent.workflow()
    def parent():
        lost = prices.node()
        arguments = (lost, 0) if amounts == "deleted" else (amounts, lost)
        return (payouts if depth == 1 else outer).node(*arguments).after(tidy.node().after(lost))

    cluster.work(agent, slots=1)
    run = await parent.start()
    if amounts == "deleted":
        with pytest.raises(WorkflowFailedError, match=r"input.amounts.*deleted with its queue"):
            await run.result()
    else:
        await run.result()
        assert paid == (amounts or [])


@pytest.mark.parametrize("route", ["zipped", "in a list"])
async def test_a_child_s_map_is_not_blamed_for_a_neighboring_result(cluster, route):
    agent = Agent()

    @agent.task(queue="rates")
    async def rate(order: int) -> int:
        return 7

    @agent.task()
    async def tidy() -> None:
        await cluster.client.queues.delete("rates")

    @agent.task()
    async def pay(amount: Any) -> None: ...

    @agent.workflow()
    def payouts(amounts: Any, unused: Any):
        return pay.map(amounts)

    @agent.workflow()
    def outer(given: Any):
        return payouts.map([None], each(given)) if route == "zipped" else pay.map(given["0"])

    @agent.workflow()
    def parent():
        rates = rate.map([1])
        done = tidy.node().after(rates)
        return outer.node([rates] if route == "zipped" else [done, rates]).after(done)

    cluster.work(agent, slots=1)
    results = list(await (await parent.start()).result())
    assert [list(one) for one in results] == ([[]] if route == "zipped" else [])


@pytest.mark.parametrize("queue", ["prices", "other"])
@pytest.mark.parametrize("route", ["next round", "field of the input", "field of an argument"])
async def test_a_child_s_map_fails_over_a_deleted_list_that_was_passed_on(
    cluster, paid, route, queue
):
    agent = Agent()

    @agent.task(queue="prices")
    async def prices() -> Result[Any]:
        return Result(ORDERS if route == "next round" else {"all": ORDERS}, facts={"done": False})

    @agent.task()
    async def tidy() -> None:
        with suppress(NotFoundError):
            await cluster.client.queues.delete(queue)

    @agent.task()
    async def pay(amount: int) -> None:
        paid.append(amount)

    @agent.workflow()
    def payouts(amounts: Any, unused: Any):
        last = prices.node().after(pay.map(amounts))
        tidy.node().after(last)
        return last

    @agent.workflow()
    def of_input(given: Any):
        return payouts.node(given["all"], 0)

    @agent.workflow()
    def of_argument(given: Any, unused: Any):
        return payouts.node(given["all"], 0)

    @agent.workflow()
    def parent():
        if route == "next round":
            one = payouts.node([], 0)
            return one.loop(until=one.facts["done"], max_iterations=2)
        lost = prices.node()
        child = of_input.node(lost) if route == "field of the input" else of_argument.node(lost, 0)
        return child.after(tidy.node().after(lost))

    cluster.work(agent, slots=1)
    ended = await cluster.client.workflows.wait((await parent.start()).workflow_id)
    assert paid == ([] if queue == "prices" else ORDERS)
    assert ("the map needs input.amounts" in ended.error) == (queue == "prices"), ended.error


@pytest.mark.parametrize("reader", ["task", "handler"])
async def test_a_loss_in_an_ancestor_does_not_hide_one_in_the_child(cluster, reader):
    agent, got = Agent(), []

    @agent.task(queue="rates")
    async def rate() -> int:
        return 7

    @agent.task()
    async def tidy() -> None:
        await cluster.client.queues.delete("rates")

    @agent.task()
    async def pay(amount: Any, fee: Any) -> None:
        got.append(fee)

    @agent.task()
    async def report(end: WorkflowEnd) -> None:
        got.append(end.input["unused"])

    @agent.workflow(**({"on_exit": report} if reader == "handler" else {}))
    def child(amounts: Any, unused: Any):
        fee = rate.node()
        return fee if reader == "handler" else pay.map(amounts, fee).after(tidy.node().after(fee))

    @agent.workflow()
    def parent():
        lost = rate.node()
        return child.node([1], lost).after(tidy.node().after(lost))

    cluster.work(agent, slots=1)
    with capture_logs() as logs:
        await cluster.client.workflows.wait((await parent.start()).workflow_id)
        await eventually(lambda: got)
    said = " ".join(one["event"] for one in logs)
    assert got == [None]
    assert "an ancestor of this workflow" in said
    assert ("the results of node 'rate'" in said) == (reader == "task")


QUOTES = {"deleted": [8], "none": None, "list": ORDERS, "fields": {"none": None}}


def partly_deleted(cluster, paid):
    """Return an agent, a workflow whose results are `QUOTES` less the first, and a paying task."""
    agent = Agent()

    @agent.task(queue="prices")
    async def prices(name: str) -> Any:
        return QUOTES[name]

    @agent.task()
    async def tidy(name: str) -> None:
        if name == "deleted":
            await cluster.client.queues.delete("prices")

    @agent.task()
    async def pay(amount: Any) -> None:
        paid.append(amount)

    @agent.workflow()
    def quote(name: str):
        found = prices.node(name)
        tidy.node(name).after(found)
        return found

    return agent, quote, pay


@pytest.mark.parametrize("route", ["map", "argument", "only argument", "list in a list"])
@pytest.mark.parametrize(
    ("path", "expected"), [("", None), ("0", None), ("1", []), ("2", ORDERS), ("3.none", [])]
)
async def test_a_child_s_map_fails_only_over_the_deleted_entry_of_a_list(
    cluster, paid, route, path, expected
):
    agent, quote, pay = partly_deleted(cluster, paid)

    @agent.workflow()
    def payouts(amounts: Any, unused: Any):
        return pay.map(amounts)

    @agent.workflow()
    def only(amounts: Any):
        return pay.map(amounts)

    @agent.workflow()
    def child(quotes: Any, unused: Any):
        quotes = quotes["1"] if route == "list in a list" else quotes
        part = reduce(getitem, path.split(".") if path else [], quotes)
        if route == "map":
            return pay.map(part)
        return only.node(part) if route == "only argument" else payouts.node(part, 0)

    @agent.workflow()
    def parent():
        quotes = quote.map(list(QUOTES), window=1)
        return child.node([0, quotes] if route == "list in a list" else quotes, 0)

    cluster.work(agent, slots=1)
    ended = await cluster.client.workflows.wait((await parent.start()).workflow_id)
    assert paid == (expected or [])
    assert ("deleted with its queue" in ended.error) == (expected is None), ended.error
    assert bool(ended.error) == (expected is None)


@pytest.mark.parametrize("first", ["deleted", "list"])
@pytest.mark.parametrize("route", ["results of a map", "several results"])
async def test_a_child_s_map_does_not_run_a_deleted_item_as_none(cluster, paid, route, first):
    agent, quote, pay = partly_deleted(cluster, paid)

    @agent.workflow()
    def payouts(amounts: Any):
        return pay.map(amounts)

    @agent.workflow()
    def parent():
        if route == "results of a map":
            return payouts.node(quote.map([first, "none"], window=1))
        one = quote.node(first)
        return payouts.node([one, quote.node("none").after(one)])

    cluster.work(agent, slots=1)
    ended = await cluster.client.workflows.wait((await parent.start()).workflow_id)
    assert paid == ([] if first == "deleted" else [ORDERS, None])
    assert ("deleted with its queue" in ended.error) == (first == "deleted"), ended.error


@pytest.mark.parametrize("rejected", ["deleted", "list"])
async def test_a_child_s_map_needs_no_deleted_item_at_an_index_that_it_skips(
    cluster, paid, rejected
):
    agent, quote, _ = partly_deleted(cluster, paid)

    @agent.task()
    async def approve(name: str) -> str:
        if name == rejected:
            raise PermanentError("rejected")
        return name

    @agent.task()
    async def pay_approved(amounts: Any, name: str) -> None:
        paid.append(amounts)

    @agent.workflow()
    def payouts(amounts: Any):
        return pay_approved.map(amounts, each(approve.map(["deleted", "list"], tolerate=0.5)))

    @agent.workflow()
    def parent():
        return payouts.node(quote.map(["deleted", "list"], window=1))

    cluster.work(agent, slots=1)
    ended = await cluster.client.workflows.wait((await parent.start()).workflow_id)
    assert paid == ([ORDERS] if rejected == "deleted" else [])
    assert ("the map needs input.0," in ended.error) == (rejected == "list"), ended.error


async def test_a_dot_in_an_argument_s_name_is_not_taken_for_a_path(cluster, paid):
    agent, quote, _ = partly_deleted(cluster, paid)
    pay = {"queue": "default", "type": "pay", "map": {"over": {"input": "rows"}}}
    payouts = await cluster.client.workflows.put({"name": "payouts", "nodes": {"pay": pay}})
    quotes = await cluster.client.workflows.put(quote.definition)
    arguments = {"rows": {"value": ORDERS}, "rows.0": "lost"}
    nodes = {
        "lost": {"workflow": {"digest": quotes.digest}, "input": [{"value": "deleted"}]},
        "payouts": {"workflow": {"digest": payouts.digest}, "after": ["lost"], "input": arguments},
    }

    cluster.work(agent, slots=1)
    await cluster.client.workflows.start({"name": "parent", "nodes": nodes}, workflow_id="w")
    assert not (await cluster.client.workflows.wait("w")).error
    assert paid == ORDERS


@pytest.mark.parametrize("index", ["5", "35"])
@pytest.mark.parametrize("name", ["lost", "lost too"])
async def test_every_entry_of_a_long_deleted_list_fails_a_map(cluster, paid, name, index):
    """Neither the length of the list nor a dot in another argument's name hides the loss."""
    agent, _, _ = partly_deleted(cluster, paid)
    pay = {"queue": "default", "type": "pay", "map": {"over": {"input": f"{name}.{index}"}}}
    payouts = await cluster.client.workflows.put({"name": "payouts", "nodes": {"pay": pay}})
    arguments = {"lost": "all", "lost too": {"value": [ORDERS] * 40}, "a.b": {"value": 0}}
    tidy = {"queue": "default", "type": "tidy", "input": [{"value": "deleted"}]}
    nodes = {
        "all": {"queue": "prices", "type": "prices", "map": {"over": {"value": ["list"] * 40}}},
        "tidy": {**tidy, "after": ["all"]},
        "payouts": {"workflow": {"digest": payouts.digest}, "after": ["tidy"], "input": arguments},
    }

    cluster.work(agent, slots=1)
    await cluster.client.workflows.start({"name": "parent", "nodes": nodes}, workflow_id="w")
    ended = await cluster.client.workflows.wait("w")
    assert ("deleted with its queue" in ended.error) == (name == "lost"), ended.error
    assert paid == ([] if name == "lost" else ORDERS)


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("given.partly.69", None),
        ("given.partly.70", ORDERS),
        ("given.partly.71", None),
        ("given.partly.72", []),  # past the end
        ("given.wholly.69", None),
        ("given.wholly.70", []),
        ("given.wholly.05", []),  # not an index
        ("given.several.39", None),
    ],
)
async def test_long_lists_hide_no_deleted_entry_from_a_grandchild(cluster, paid, path, expected):
    agent, quote, _ = partly_deleted(cluster, paid)
    put = cluster.client.workflows.put

    def in_child(stored, **more):
        return {"workflow": {"digest": stored.digest}, **more}

    def quoted(names):
        return in_child(quotes, map={"over": {"value": names}, "window": 1})

    # An argument is null in a child if its field is missing, so a map over it runs nothing.
    pay = {"queue": "default", "type": "pay", "map": {"over": {"input": "amounts"}}}
    leaf = await put({"name": "leaf", "nodes": {"pay": pay}})
    arguments = {"amounts": {"input": path}}
    picks = await put({"name": "picks", "nodes": {"leaf": in_child(leaf, input=arguments)}})
    arguments = {"given": {"input": "*"}}
    outer = await put({"name": "outer", "nodes": {"picks": in_child(picks, input=arguments)}})
    quotes = await put(quote.definition)
    arguments = {"wholly": "wholly", "partly": "partly", "several": ["one"] * 40}
    nodes = {
        "wholly": quoted(["deleted"] * 70),
        "partly": {**quoted(["deleted"] * 70 + ["list", "deleted"]), "after": ["wholly"]},
        "one": in_child(quotes, input=[{"value": "deleted"}], after=["partly"]),
        "outer": in_child(outer, input=arguments, after=["one"]),
    }

    cluster.work(agent, slots=1)
    await cluster.client.workflows.start({"name": "parent", "nodes": nodes}, workflow_id="w")
    ended = await cluster.client.workflows.wait("w")
    assert paid == (expected or [])
    assert ("deleted with its queue" in ended.error) == (expected is None), ended.error
    assert bool(ended.error) == (expected is None)
