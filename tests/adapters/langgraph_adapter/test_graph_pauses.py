"""A paused graph starts no further node, leaves its worker, and repeats no finished node."""

import asyncio
import gc
import operator
from typing import Annotated, TypedDict

import pytest

from tests.support.extras import needs_extra
from tests.support.strict import claiming_as_last_release

needs_extra("langgraph")

from langgraph.func import entrypoint, task
from langgraph.graph import START, StateGraph
from langgraph.types import Send, interrupt

from agentnode import Agent, Context, current_context
from coord.client import OutputChunk, TaskState
from coord.integrations.langgraph import run_graph
from tests.support.deployments import check_state
from tests.support.questions import answer_next

pytestmark = pytest.mark.slow
started: list[str] = []


class State(TypedDict):
    done: Annotated[list[str], operator.add]


async def work(name: str, seconds: int = 2) -> dict:
    started.append(name)
    current_context().emit(name)
    await asyncio.sleep(seconds)
    return {"done": [name]}


def node(name: str, seconds: int = 2):
    async def run(state):
        return await work(name, seconds)

    return run


def chain(*nodes):
    named = [(f"n{number}", one) for number, one in enumerate(nodes)]
    return StateGraph(State).add_sequence(named).add_edge(START, "n0")


def sequence():
    return chain(*map(node, "abc")).compile()


def caught():
    async def delegate(state):
        try:
            return await sequence().ainvoke(state)
        except Exception:
            return {"done": ["fallback"]}

    return chain(delegate).compile()


def in_thread():
    def plain(name):
        def run(state):
            started.append(name)
            (ctx := current_context()).emit(name)
            asyncio.run_coroutine_threadsafe(asyncio.sleep(2), ctx._services.loop).result()
            return {"done": [name]}

        return run

    inner = chain(*map(plain, "abc")).compile()
    return chain(lambda state: inner.invoke({"done": []})).compile()


def with_sibling():
    graph = chain(chain(node("a"), node("c")).compile())
    return graph.add_node("slow", node("b", 20)).add_edge(START, "slow").compile()


def queued():
    async def each(name):
        return await work(name)

    async def fan_out(state):
        return [Send("each", name) for name in "abc"]

    graph = StateGraph(State).add_node(each).add_conditional_edges(START, fan_out)
    return graph.compile().with_config(max_concurrency=1)


def functional():
    @entrypoint()
    async def main(state):
        return {"done": [(await task(work)(name))["done"][0] for name in "abc"]}

    return main


def in_step():
    async def both() -> dict:
        return await chain(node("a"), node("b")).compile().ainvoke({"done": []})

    async def delegate(state):
        return await current_context().step(both)

    return chain(delegate, node("c")).compile()


def application(graph, **options):
    agent = Agent()
    started.clear()

    @agent.task(name="run", max_attempts=1, durable_output=True, retention_ms=10**8)
    async def run(ctx: Context) -> list[str]:
        return (await run_graph(ctx, graph, {"done": []}, **options))["done"]

    return agent, run


# LangGraph does not close the queued nodes of a cancelled graph.
@pytest.mark.filterwarnings("ignore:coroutine 'arun_with_retry' was never awaited")
@pytest.mark.parametrize(
    ("shape", "finishes"),
    [(one, "a") for one in (sequence, caught, queued, functional)]
    + [(with_sibling, "ab"), (in_step, "ab")]
    + [pytest.param(in_thread, "a", marks=pytest.mark.long)],  # virtual time waits for threads
)
async def test_only_running_nodes_finish_and_another_worker_continues(cluster, shape, finishes):
    agent, run = application(shape())
    workers, handle = cluster.work(agent), await run.submit()
    await cluster.advance(1)
    await handle.pause()
    await cluster.advance(60)
    assert (sorted(started), await handle.status()) == ([*finishes], TaskState.SUSPENDED)
    workers.kill()
    await handle.resume()
    assert sorted(await handle.result()) == sorted(started) == [*"abc"]
    assert len([one async for one in handle.stream() if isinstance(one, OutputChunk)]) == 3
    cluster.check_replays()
    if shape is queued:
        gc.collect()


async def test_a_graph_that_was_paused_is_withheld_from_a_lower_journal_format(
    cluster, monkeypatch
):
    agent, run = application(sequence())
    with claiming_as_last_release():
        workers, handle = cluster.work(agent), await run.submit()
        await cluster.advance(1)
        await handle.pause()
        await cluster.advance(60)
        await workers.stop()
    with monkeypatch.context() as old:
        for module in "claims", "work_link":
            old.setattr(f"coord.client.tasks.{module}.JOURNAL_FORMAT", 5)
        workers = cluster.work(agent)
        await handle.resume()
        await cluster.advance(10)
        assert started == ["a"]
        assert (
            "journal_format 6 or more"
            in (await cluster.client.tasks.explain(handle.task_id)).summary
        )
        await workers.stop()
    cluster.work(agent)
    assert await handle.result() == started == [*"abc"]


async def test_a_resume_releases_a_node_while_its_sibling_runs(cluster):
    agent, run = application(with_sibling())
    cluster.work(agent)
    handle = await run.submit()
    for action in handle.pause, handle.status, handle.status, handle.resume, handle.status:
        await cluster.advance(1)
        await action()
    assert sorted(started) == [*"abc"]
    assert sorted(await handle.result()) == [*"abc"]


@pytest.mark.parametrize("deploys", [False, True])
async def test_an_answer_counts_once_across_a_pause(cluster, deploys):
    async def ask(state):
        first = interrupt("first?")
        await sequence().ainvoke({"done": []})
        return {"done": [first, interrupt("second?")]}

    agent, run = application(chain(ask).compile())
    workers, handle = cluster.work(agent), await run.submit()
    await handle.signal("resume", "yes")
    await cluster.advance(1)
    await handle.pause()
    await cluster.advance(60)
    assert started == ["a"]
    await workers.stop()
    cluster.work(application(chain(ask, *[node("d")] * deploys).compile())[0])
    await handle.resume()
    await answer_next(cluster, handle, "no")
    assert await handle.result(timeout_ms=600_000) == ["yes", "no", *"d" * deploys]
    assert started == [*"bc", *"d" * deploys]


@pytest.mark.long
@pytest.mark.timeout(600)
async def test_a_thousand_paused_graphs(cluster):
    agent, run = application(sequence())
    handles = [await run.submit() for _ in range(1_000)]
    cluster.work(agent, workers=4, slots=250)
    await cluster.advance(1)
    await asyncio.gather(*(one.pause() for one in handles))
    await cluster.advance(60)
    assert started == ["a"] * 1_000
    assert {await one.status() for one in handles} == {TaskState.SUSPENDED}
    check_state(cluster)
    await asyncio.gather(*(one.resume() for one in handles))
    assert [await one.result() for one in handles] == [[*"abc"]] * 1_000
    assert len(started) == 3_000
