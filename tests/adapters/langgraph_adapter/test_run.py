"""Graphs as tasks: crashes, interrupts, usage and streaming, and the guide's example."""

from __future__ import annotations

import operator
import signal
from collections import Counter
from pathlib import Path
from types import SimpleNamespace
from typing import Annotated, Any, TypedDict

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph")

from langchain_core.caches import InMemoryCache
from langchain_core.language_models.fake_chat_models import GenericFakeChatModel
from langchain_core.messages import AIMessage
from langgraph.graph import START, StateGraph
from langgraph.types import Command, interrupt
from structlog.testing import capture_logs

from agentnode import Agent, Context, Retry, WaitTimeoutError, current_context, days, service
from coord.client import Budget, Client, OutputChunk, TaskFailedError, TaskState
from coord.integrations.langgraph import CoordSaver, CoordStore, run_graph
from coord.testing import LocalCluster, crash_everywhere
from tests.support.agent_processes import agent as agent_process
from tests.support.middleware import Recorder
from tests.support.pages import Page, Shell
from tests.support.questions import answer_next
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


class Log(TypedDict):
    log: Annotated[list[str], operator.add]


def chain(*nodes: Any, **options: Any) -> Any:
    named = [(f"n{number}", node) for number, node in enumerate(nodes)]
    return StateGraph(Log).add_sequence(named).add_edge(START, "n0").compile(**options)


def task_for(cluster: LocalCluster, graph: Any, task: Any = None, **options: Any) -> Any:
    agent = Agent()

    @agent.task(**(task or {}))
    async def chat(ctx: Context, text: str) -> list[str]:
        return (await run_graph(ctx, graph, {"log": [text]}, **options))["log"]

    cluster.work(agent, workers=2)
    return chat


async def ask(state: Log) -> Log:
    return {"log": [interrupt("first?"), interrupt("second?")]}


async def test_the_guide(cluster: LocalCluster) -> None:
    page = Page("guides/frameworks/langgraph.md")
    guide, shell = page.module(), Shell(cluster.client.endpoints)
    cluster.work(guide.agent)
    await shell.run(page.block("coord task signal"))
    assert await guide.chat.handle(shell.variables["task"]).result() == "Refunded."


@pytest.mark.parametrize("victim", ["a", "b", "c"])
async def test_a_crash_repeats_only_the_running_node(cluster: LocalCluster, victim: str) -> None:
    runs: Counter[str] = Counter()

    def node(name: str) -> Any:
        async def run(state: Log) -> Log:
            runs[name] += 1
            if name == victim and runs[name] == 1:
                await cluster.crash()
            return {"log": [name]}

        return run

    handle = await task_for(cluster, chain(*map(node, "abc"))).submit("input")
    assert await handle.result() == ["input", "a", "b", "c"]
    assert runs == Counter("abc" + victim)
    assert await cluster.client.kv.get_prefix("langgraph/") == []  # the thread was its own


async def test_a_crash_at_any_record_applies_input_and_answers_once() -> None:
    async def scenario(cluster: LocalCluster) -> None:
        handle = await task_for(cluster, chain(ask), thread_id="t").submit("input")
        await handle.signal("resume", "one")
        await answer_next(cluster, handle, "two")
        assert await handle.result() == ["input", "one", "two"]

    await crash_everywhere(scenario)


@pytest.mark.parametrize("is_nested", [False, True])
async def test_a_failure_between_two_interrupts_does_not_reuse_the_answer(
    cluster: LocalCluster, is_nested: bool
) -> None:
    outages = [ConnectionError("try again")]

    async def flaky(state: Log) -> Log:
        first = interrupt("first?")
        if outages:
            raise outages.pop()
        return {"log": [first, interrupt("second?")]}

    handle = await task_for(cluster, chain(chain(flaky) if is_nested else flaky)).submit("input")
    await handle.signal("resume", "yes")
    await cluster.advance(days=3)
    assert await handle.status() is TaskState.SUSPENDED
    await answer_next(cluster, handle, "no")
    assert (await handle.result())[-2:] == ["yes", "no"]


async def test_parallel_interrupts_are_answered_by_id(cluster: LocalCluster) -> None:
    builder = StateGraph(Log)
    for name in "ab":
        builder.add_node(name, lambda state, name=name: {"log": [name + interrupt(name)]})
        builder.add_edge(START, name)
    handle = await task_for(cluster, builder.compile()).submit("input")
    questions = []
    async for event in handle.stream():
        if isinstance(event, OutputChunk):
            questions.append(event.value["interrupt"])
        if len(questions) == 2:
            break
    for question in reversed(questions):
        await handle.signal(question["id"], question["value"].upper())
    assert await handle.result() == ["input", "aA", "bB"]


async def test_a_run_that_another_has_overtaken_fails(cluster: LocalCluster) -> None:
    chat = task_for(cluster, chain(ask), thread_id="t")
    first = await chat.submit("first")
    await cluster.advance(1)
    await chat.submit("second")
    await cluster.advance(1)
    await first.signal("resume", "yes")
    with pytest.raises(TaskFailedError, match="was continued by another run"):
        await first.result()


async def test_an_unanswered_interrupt_times_out(cluster: LocalCluster) -> None:
    chat = task_for(cluster, chain(ask), {"retry": Retry(1)}, timeout_ms=days(1))
    with pytest.raises(TaskFailedError, match=r"WaitTimeoutError.*'first\?'"):
        await (await chat.submit("input")).result()


async def test_a_default_answer_continues_after_a_timeout(cluster: LocalCluster) -> None:
    agent, graph = Agent(), chain(lambda _: {"log": [interrupt("name?")]})

    @agent.task()
    async def chat(ctx: Context) -> dict[str, Any]:
        try:
            return await run_graph(ctx, graph, {"log": []}, thread_id="t", timeout_ms=days(1))
        except WaitTimeoutError:
            return await run_graph(ctx, graph, Command(resume="nobody"), thread_id="t")

    cluster.work(agent)
    assert await (await chat.submit()).result() == {"log": ["nobody"]}


async def test_a_wrong_answer_costs_no_attempt(cluster: LocalCluster) -> None:
    graph = chain(lambda _: {"log": [str(interrupt("age?", response_schema=int))]})
    chat = task_for(cluster, graph, {"retry": Retry(1)}, accept=lambda _, answer: answer != 0)
    handle = await chat.submit("input")
    for answer in 0, "old", 36:
        await handle.signal("resume", answer)
    assert await handle.result() == ["input", "36"]


async def test_a_model_without_usage_is_reported(cluster: LocalCluster) -> None:
    model = GenericFakeChatModel(messages=iter("ab"))

    async def answer(state: Log) -> Log:
        return {"log": [(await model.ainvoke("hi")).content]}

    with capture_logs() as logs:
        await (await task_for(cluster, chain(answer, answer), budget="tokens").submit("")).result()
    assert sum("stream_usage" in line["event"] for line in logs) == 1


async def test_a_static_breakpoint_is_refused(cluster: LocalCluster) -> None:
    chat = task_for(cluster, chain(chain(ask, interrupt_before=["n0"])))
    with pytest.raises(TaskFailedError, match=r"call interrupt\(\) in the node"):
        await (await chat.submit("input")).result()


@service
class Refunds:
    def __init__(self) -> None:
        self.paid: list[str] = []

    async def pay(self, order: str) -> None:
        self.paid.append(order)


async def test_nodes_reach_the_store_and_the_task(cluster: LocalCluster) -> None:
    store, refunds = CoordStore(), Refunds()

    def remember(state: Log) -> Log:  # runs in a thread
        store.put(("users",), "ada", {"likes": "tea"})
        return {"log": []}

    async def refund(state: Log) -> Log:
        await current_context().once(refunds.pay, "order-7", key="order-7")
        return {"log": [(await store.aget(("users",), "ada")).value["likes"], interrupt("done?")]}

    graph = chain(remember, refund, checkpointer=CoordSaver(), store=store)
    handle = await task_for(cluster, graph).submit("input")
    await handle.signal("resume", "yes")
    assert (await handle.result(), refunds.paid) == (["input", "tea", "yes"], ["order-7"])


async def test_the_output_follows_the_output_schema(cluster: LocalCluster) -> None:
    class Private(Log):
        secret: str

    builder = StateGraph(Private, output_schema=Log).add_edge(START, "n")
    graph = builder.add_node("n", lambda _: {"secret": interrupt("password?")}).compile()
    agent = Agent()

    @agent.task()
    async def chat(ctx: Context) -> dict[str, Any]:
        return await run_graph(ctx, graph, {"log": ["input"]})

    cluster.work(agent)
    handle = await chat.submit()
    await handle.signal("resume", "hunter2")
    assert await handle.result() == {"log": ["input"]}


async def test_tokens_are_streamed(cluster: LocalCluster) -> None:
    model = GenericFakeChatModel(messages=iter(["two words"]))

    async def answer(state: Log) -> Log:
        return {"log": [(await model.ainvoke("hi")).content]}

    handle = await task_for(cluster, chain(answer)).submit("input")
    chunks = [one.value async for one in handle.stream() if isinstance(one, OutputChunk)]
    assert chunks == ["two", " ", "words"]


async def test_usage_is_charged_once_and_a_rate_limit_costs_no_attempt(
    cluster: LocalCluster,
) -> None:
    usage = {"input_tokens": 30, "output_tokens": 12, "total_tokens": 42}
    model = GenericFakeChatModel(messages=iter([AIMessage("hi", usage_metadata=usage)]))
    response = SimpleNamespace(status_code=429, headers={"retry-after": "90"})
    error = type("RateLimitError", (Exception,), {"__module__": "openai"})()
    error.status_code, error.response = 429, response
    limited, times = [error], []

    async def answer(state: Log) -> Log:
        return {"log": [(await model.ainvoke("hi")).content]}

    async def throttled(state: Log) -> Log:
        times.append(cluster.now)
        if limited:
            raise limited.pop()
        return {"log": [interrupt("send?")]}

    await cluster.client.limits.set("tokens", budget=Budget(1_000, period_ms=days(1)))
    task = {"retry": Retry(1), "limits": {"tokens": 1}}
    chat = task_for(cluster, chain(answer, throttled), task, budget="tokens", stream=False)
    handle = await chat.submit("input")
    await handle.signal("resume", "yes")
    assert await handle.result() == ["input", "hi", "yes"]
    assert (times[1] - times[0]).total_seconds() >= 90
    assert (await cluster.client.limits.get("tokens")).spent == 42


async def test_a_call_is_priced_and_an_answer_from_the_cache_is_not(cluster: LocalCluster) -> None:
    usage = {"input_tokens": 100, "output_tokens": 20, "total_tokens": 120}
    reply = AIMessage("hi", usage_metadata=usage, response_metadata={"model_name": "gpt-4o"})
    reply.response_metadata["model_provider"] = "openai"
    model = GenericFakeChatModel(messages=iter([reply]), cache=InMemoryCache())

    async def answer(state: Log) -> Log:
        return {"log": [(await model.ainvoke("hi")).content for _ in range(2)]}

    handle = await task_for(cluster, chain(answer), {}, stream=False).submit("input")
    await handle.result()
    (call,) = await cluster.client.history.model_calls(handle.task_id)
    assert (call.model, call.usd) == ("gpt-4o", 0.00045)


@pytest.mark.parametrize("stream", [False, True])
async def test_a_node_that_is_resumed_pays_again(cluster: LocalCluster, stream: bool) -> None:
    usage = {"input_tokens": 100, "output_tokens": 20, "total_tokens": 120}
    replies = iter([AIMessage("hi", usage_metadata=usage) for _ in range(3)])
    model = GenericFakeChatModel(messages=replies, disable_streaming=True)

    async def draft(state: Log) -> Log:
        return {"log": [(await model.ainvoke("hi")).content]}

    async def confirm(state: Log) -> Log:
        return {"log": [interrupt((await model.ainvoke("hi")).content)]}

    handle = await task_for(cluster, chain(draft, confirm), stream=stream).submit("input")
    await cluster.advance(days=1)
    await handle.signal("resume", "yes")
    await handle.result()
    total = (await cluster.client.history.cost()).total
    assert (total.calls, total.input_tokens, list(replies)) == (3, 300, [])


APP = """
import asyncio, operator, os
from typing import Annotated, TypedDict
from langgraph.graph import START, StateGraph
from agentnode import Agent, Context
from coord.integrations.langgraph import run_graph

class Log(TypedDict):
    log: Annotated[list[str], operator.add]

def node(name):
    async def run(state):
        with open("runs", "a") as runs:
            runs.write(name)
        if os.environ["VICTIM"] == name:
            await asyncio.sleep(600)
        return {"log": [name]}
    return name, run

graph = StateGraph(Log).add_sequence([*map(node, "abc")]).add_edge(START, "a").compile()
agent = Agent()

@agent.task()
async def chat(ctx: Context) -> str:
    return "".join((await run_graph(ctx, graph, {"log": [">"]}))["log"])
"""


@pytest.mark.long
@pytest.mark.integration
async def test_another_worker_continues_after_kill_9_in_each_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "app.py").write_text(APP)
    runs = tmp_path / "runs"
    runs.touch()
    async with local_node() as node, Client(node.address) as client:
        task = await client.tasks.submit("default", b"{}", type="chat")
        arguments = "run", "app:agent", "--endpoints", node.address, "--lease-ttl-ms", "5000"
        for victim in "abc":
            monkeypatch.setenv("VICTIM", victim)
            async with agent_process(tmp_path, *arguments) as worker:
                await eventually(lambda victim=victim: victim in runs.read_text(), timeout_s=120)
                worker.signal(signal.SIGKILL)
                await worker.wait()
        monkeypatch.setenv("VICTIM", "")
        async with agent_process(tmp_path, *arguments):
            assert await client.tasks.result(task.task_id, 120_000) == b'">abc"'
    assert runs.read_text() == "aabbcc"


@pytest.mark.parametrize("has_key", [True, False])
@pytest.mark.usefixtures("legacy_journal")
async def test_equal_steps_in_the_nodes_of_a_legacy_journal_are_reported(
    cluster: LocalCluster, has_key: bool
) -> None:
    async def draw() -> str:
        return "drawn"

    async def node(state: Log) -> Log:
        key = f"draw {len(state['log'])}" if has_key else None
        return {"log": [await current_context().step(draw, key=key)]}

    with capture_logs() as logs:
        await (await task_for(cluster, chain(node, node)).submit("input")).result()
    assert any("again with equal arguments" in one["event"] for one in logs) != has_key


async def test_middleware_surrounds_its_steps(cluster: LocalCluster) -> None:
    app = Agent(middleware=[seen := Recorder()])

    @app.task()
    async def work(ctx: Context) -> None:
        await run_graph(ctx, chain(lambda _: {"log": ["a"]}), {"log": []})
        await ctx.sleep(60_000)

    cluster.work(app)
    await (await work.submit()).result()
    first, again = [one for one in seen.ended if "step turn" in one]
    assert again == first.replace(" ok", " replay ok")
