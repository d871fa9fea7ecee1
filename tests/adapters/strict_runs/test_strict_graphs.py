"""LangGraph in strict runs: a call belongs to its node, and the input identifies a run."""

import asyncio
import operator
from typing import Annotated, TypedDict

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph", "sql")

from langchain_core.messages import HumanMessage
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.types import RetryPolicy, interrupt

from agentnode import Agent, Context, Retry, current_context
from coord.client import TaskFailedError
from coord.integrations.langgraph import run_graph
from coord.integrations.sql import transaction
from coord.testing import crash_everywhere
from tests.support.databases import book, sqlite

pytestmark = pytest.mark.slow

RAN: list[str] = []


@pytest.fixture(autouse=True)
def _nothing_has_run():
    RAN.clear()


class Log(TypedDict):
    log: Annotated[list[str], operator.add]


def graph_of(*nodes, **options):
    """Return a graph whose nodes run in parallel."""
    builder = StateGraph(Log)
    for node in nodes:
        builder.add_node(node, **options).add_edge(START, node.__name__)
    return builder.compile()


async def start(cluster, graph, **options):
    agent = Agent()

    @agent.task()
    async def work(ctx: Context) -> list[str]:
        return (await run_graph(ctx, graph, {"log": []}, **options))["log"]

    cluster.work(agent)
    return await work.submit()


async def draw() -> str:
    RAN.append(current_context().idempotency_key)
    return RAN[-1]


@pytest.mark.parametrize("sample", [5, pytest.param(None, marks=pytest.mark.long)])
async def test_each_round_of_a_loop_makes_its_own_calls_through_any_crash(sample):
    async def node(state):
        return {"log": [await current_context().step(draw)]}

    builder = StateGraph(Log).add_node(node).add_edge(START, "node")
    builder.add_conditional_edges("node", lambda state: END if state["log"][1:] else "node")

    async def scenario(cluster):
        RAN.clear()
        first, second = await (await start(cluster, builder.compile())).result()
        assert first != second
        assert set(RAN) == {first, second}

    await crash_everywhere(scenario, sample=sample)


@pytest.mark.parametrize("suspends", [False, True])
async def test_a_node_that_asks_keeps_what_it_did_before(cluster, tmp_path, suspends):
    async def node(state):
        ctx = current_context()
        drafts = [await ctx.step(draw), await ctx.step(draw), str(await ctx.uuid())]
        await transaction(ctx, database.engine, book, drafts[0])
        await ctx.send("editors", drafts)
        shown.append(drafts)
        interrupt("Publish?")
        return {"log": drafts}

    shown = []
    with sqlite(tmp_path) as database:
        handle = await start(cluster, graph_of(node))
        if suspends:
            await cluster.advance(days=1)
        await handle.signal("resume", True)
        assert shown == [await handle.result()] * 2
        assert (shown[0][:2], database.texts()) == (RAN, RAN[:1])
    entries = await cluster.client.journal.read(handle.task_id)
    assert sum(one.key.startswith("send") for one in entries) == 1


async def fail_twice() -> str:
    RAN.append(current_context().idempotency_key)
    if RAN.count(RAN[-1]) <= 2:
        raise ConnectionError("try again")
    return "done"


@pytest.mark.parametrize("by", ["graph", "task", "ctx.retrying"])
async def test_a_retried_node_repeats_only_its_failed_call(cluster, by):
    async def node(state):
        ctx = current_context()
        await ctx.step(draw)
        with ctx.retrying(Retry(3 if by == "ctx.retrying" else 1)):
            return {"log": [await ctx.step(fail_twice)]}

    async def sibling(state):
        await current_context().step(asyncio.sleep, 60)

    policy = RetryPolicy(max_attempts=3 if by == "graph" else 1)
    handle = await start(cluster, graph_of(node, sibling, retry_policy=policy))
    assert await handle.result() == ["done"]
    assert RAN[1:] == [RAN[-1]] * 3


@pytest.mark.parametrize("sample", [6, pytest.param(None, marks=pytest.mark.long)])
async def test_a_call_that_a_failing_sibling_cancelled_runs_again_after_any_crash(sample):
    async def slow(state):
        return {"log": [await current_context().step(asyncio.sleep, 5, "slept")]}

    async def flaky(state):
        await asyncio.sleep(1)
        if not RAN:
            RAN.append("failed")
            raise ConnectionError("try again")

    async def scenario(cluster):
        RAN.clear()
        assert await (await start(cluster, graph_of(slow, flaky))).result() == ["slept"]

    await crash_everywhere(scenario, sample=sample)


async def test_a_restarted_node_does_not_commit_again_with_other_data(cluster, tmp_path):
    async def node(state):
        RAN.append(f"text {len(RAN)}")  # as from a model
        await transaction(current_context(), database.engine, book, RAN[-1])
        if not cluster.crashes:
            await cluster.crash()

    with sqlite(tmp_path) as database:
        handle = await start(cluster, graph_of(node))
        await cluster.advance(minutes=5)
        assert "makes step 'book' with other data" in (await handle.info()).parked
        assert database.texts() == ["text 0"]


async def test_a_call_in_a_subgraph_without_checkpoints_is_rejected(cluster):
    async def inner(state):
        await current_context().step(draw)

    async def outer(state):
        await graph_of(inner).ainvoke(state, durability="exit")

    with pytest.raises(TaskFailedError, match="subgraph without checkpoints"):
        await (await start(cluster, graph_of(outer))).result()
    assert not RAN


async def test_a_node_cannot_change_the_context(cluster):
    async def node(state, runtime):
        runtime.context["seen"] = True

    with pytest.raises(TaskFailedError, match="context changed while the graph ran"):
        await (await start(cluster, graph_of(node), context={"seen": False})).result()


@pytest.mark.parametrize("changed", [None, "input", "context", "configurable"])
async def test_a_run_is_identified_by_what_it_is_given(cluster, changed):
    settings, agent = dict.fromkeys(["input", "context", "configurable"], "old"), Agent()

    async def reply(state):
        return {"messages": [("ai", await current_context().step(repr, state["messages"]))]}

    graph = StateGraph(MessagesState).add_node(reply).add_edge(START, "reply").compile()

    @agent.task()
    async def work(ctx: Context) -> str:
        given = {"messages": [HumanMessage(settings["input"]), HumanMessage("Please.", id=None)]}
        config = {"configurable": {"model": settings["configurable"]}}
        for _ in range(2):  # the first run must leave the message as it is
            state = await run_graph(ctx, graph, given, context=settings["context"], config=config)
        await ctx.step(len, state)
        return await ctx.wait("go")

    cluster.work(agent)
    handle = await work.submit()
    await cluster.advance(days=1)
    settings[changed] = "new"
    await handle.signal("go", "done")
    await cluster.advance(minutes=1)
    if changed:
        assert f"argument {changed!r}" in (await handle.info()).parked
    else:
        assert await handle.result() == "done"


async def test_ctx_retrying_continues_a_graph_at_its_checkpoint(cluster):
    agent = Agent()

    async def first(state):
        RAN.append("first")

    async def second(state):
        RAN.append("second")
        if len(RAN) < 4:
            raise ConnectionError("try again")

    graph = StateGraph(Log).add_sequence([first, second]).add_edge(START, "first").compile()

    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> list[str]:
        with ctx.retrying(Retry(3, backoff_initial_ms=60_000)):
            return (await run_graph(ctx, graph, {"log": ["input"]}))["log"]

    cluster.work(agent)
    assert await (await work.submit()).result() == ["input"]
    assert ["first", *["second"] * 3] == RAN
