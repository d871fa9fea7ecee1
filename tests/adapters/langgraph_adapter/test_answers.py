"""An answer reaches only the question that the person saw, also without a deploy."""

import itertools
import operator
from typing import Annotated, TypedDict

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph")

from langgraph.graph import START, StateGraph
from langgraph.types import RetryPolicy, interrupt

from agentnode import Agent, Context, current_context, service
from coord.client import InvalidArgumentError, TaskState
from coord.integrations.langgraph import run_graph
from tests.support.questions import answer_next, next_question

pytestmark = pytest.mark.slow


class Log(TypedDict):
    log: Annotated[list[str], operator.add]


def graph_of(node, **options):
    return StateGraph(Log).add_node("n", node, **options).add_edge(START, "n").compile()


@service
class Till:
    """Prices come from outside the graph. The last one stays."""

    def __init__(self, prices):
        self._prices, self._price, self._paid = iter(prices), 0, []

    def quote(self):
        self._price = next(self._prices, self._price)
        return self._price

    @property
    def paid(self):
        return self._paid

    async def pay(self, state):
        price = self.quote()
        if interrupt(f"Pay {price}?"):
            self.paid.append(price)
        return {}


async def start(cluster, *graphs):
    agent = Agent()

    @agent.task()
    async def order(ctx: Context) -> None:
        for graph in graphs:
            await run_graph(ctx, graph, {"log": []})

    cluster.work(agent)
    return await order.submit()


@pytest.mark.parametrize("is_nested", [False, True])
async def test_a_changed_question_is_asked_again_with_a_new_id(cluster, is_nested):
    till = Till([50, 900])
    graph = graph_of(till.pay)
    handle = await start(cluster, graph_of(graph) if is_nested else graph)
    first = await next_question(cluster, handle)
    for name in first, first, "resume":  # the repeats arrive before the second question
        await handle.signal(name, True)
    second = await next_question(cluster, handle)
    for name in first, "resume":
        with pytest.raises(InvalidArgumentError, match=f"signal {handle.task_id} {second} "):
            await handle.signal(name, True)
    await cluster.advance(days=1)
    assert till.paid == []
    await handle.signal(second, True)
    await handle.result()
    assert till.paid == [900]


@pytest.mark.parametrize("policy", [None, RetryPolicy(retry_on=OSError)])
async def test_a_saved_answer_does_not_reach_a_retry_that_asks_something_else(cluster, policy):
    till, outages = Till([50, 50, 900]), [OSError("try again")]

    async def pay(state):
        price = till.quote()
        is_approved = interrupt(f"Pay {price}?")
        if outages:
            raise outages.pop()
        till.paid.append((price, is_approved))

    handle = await start(cluster, graph_of(pay, retry_policy=policy))
    await answer_next(cluster, handle, True)
    await answer_next(cluster, handle, False)
    await handle.result()
    assert till.paid == [(900, False)]


async def test_a_repeated_answer_does_not_reach_the_next_graph(cluster):
    small, large = Till([5]), Till([9000])
    handle = await start(cluster, graph_of(small.pay), graph_of(large.pay))
    await handle.signal("resume", True)
    await handle.signal("resume", True)
    await cluster.advance(days=1)
    assert (small.paid, large.paid) == ([5], [])
    why = await cluster.client.tasks.explain(handle.task_id)
    assert [one.name for one in why.blocked_by] == [await next_question(cluster, handle)]


async def test_a_repeated_answer_does_not_reach_the_graph_after_a_restart(cluster):
    agent, till = Agent(), Till([5, 5, 9000])
    graph = graph_of(till.pay)

    @agent.task()
    async def order(ctx: Context, left: int) -> None:
        await run_graph(ctx, graph, {"log": []})
        if left:
            await ctx.restart(left - 1)

    cluster.work(agent)
    handle = await order.submit(1)
    await handle.signal("resume", True)
    await handle.signal("resume", True)
    await cluster.advance(days=1)
    assert (till.paid, await handle.status()) == ([5], TaskState.SUSPENDED)


async def test_a_question_that_always_changes_parks_the_run(cluster):
    till, tasks = Till(itertools.count(50)), cluster.client.tasks
    handle = await start(cluster, graph_of(till.pay))
    await answer_next(cluster, handle, True)
    await answer_next(cluster, handle, True)
    for _ in range(2):
        await answer_next(cluster, handle, True)
        await cluster.advance(minutes=1)
        assert "in an earlier node or in ctx.step" in (await tasks.get(handle.task_id)).parked
        await tasks.resolve(handle.task_id, keep=True)  # asks once more
    await next_question(cluster, handle)
    assert till.paid == []


async def test_a_step_keeps_a_question_the_same(cluster):
    till = Till(itertools.count(50))

    async def quote() -> int:
        return till.quote()

    async def pay(state):
        price = await current_context().step(quote)
        till.paid.append((price, interrupt(f"Pay {price}?")))

    handle = await start(cluster, graph_of(pay))
    await handle.signal("resume", True)
    await handle.result()
    assert till.paid == [(50, True)]
