"""The recorded form of each framework's stream."""

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph", "openai-agents", "pydantic-ai")

import agents
import pydantic_ai as ai
from langgraph.config import get_stream_writer
from langgraph.graph import START, StateGraph

from agentnode import OutputChunk, Retry, current_context
from coord.client import TaskFailedError
from coord.integrations.langgraph import run_graph
from coord.integrations.openai_agents import CoordSession, run_agent
from coord.integrations.pydantic_ai import CoordDurability
from coord.testing import crash_everywhere
from tests.support.pages import Page
from tests.support.scripted_provider import Provider
from tests.support.tool_agents import PYDANTIC_MODEL, REQUESTS, openai_agent, result_of, start

pytestmark = pytest.mark.slow


async def add(items, item):
    items.append(item)
    return item


async def run_streamed(agent=None, **options):
    agent, events, items = agent or openai_agent(add), [], []
    if current_context() is None:
        result = agents.Runner.run_streamed(agent, "tea|rum", context=items)
        events = [one async for one in result.stream_events()]
    else:
        result = await run_agent(agent, "tea|rum", context=items, on_event=events.append, **options)
    parts = [getattr(one, "data", getattr(one, "item", one)) for one in events]
    shown = [(type(one), getattr(one, "delta", "")) for one in parts]
    return shown, items, result.final_output, result.context_wrapper.usage.total_tokens


def pydantic_agent():
    async def act(run: ai.RunContext, item: str) -> str:
        return await add(run.deps, item)

    return ai.Agent(PYDANTIC_MODEL, name="clerk", tools=[act], capabilities=[CoordDurability()])


async def run_stream():
    async with pydantic_agent().run_stream("tea|rum", deps=(items := [])) as response:
        return [one async for one in response.stream_text()], items


async def run_stream_events():
    async with pydantic_agent().run_stream_events("tea|rum", deps=(items := [])) as events:
        return [one.event_kind async for one in events], items


every_form = pytest.mark.parametrize("program", [run_streamed, run_stream, run_stream_events])


@every_form
async def test_a_replay_gets_the_same_events_without_a_request(cluster, program):
    expected = repr(await program())
    REQUESTS.clear()
    assert (await result_of(cluster, program), len(REQUESTS)) == (expected, 3)


@pytest.mark.long
@every_form
async def test_a_stream_survives_any_crash(program):
    async def scenario(cluster):
        assert await result_of(cluster, program) == repr(await program())

    await crash_everywhere(scenario)


@pytest.mark.parametrize("failure", [429, "refuse"])
async def test_a_stream_of_the_responses_api_is_retried(cluster, failure):
    provider = Provider("ok", failure, "ok")
    agent = agents.Agent("writer", model=agents.OpenAIResponsesModel("m", provider.openai()))
    expected = repr(await run_streamed(agent))
    found = await result_of(cluster, lambda: run_streamed(agent, session=CoordSession("ada")))
    assert (found, len(provider.requests)) == (expected, 3)


async def test_a_streamed_run_waits_for_an_approval_and_its_listener_makes_steps(cluster):
    async def note(event):
        if event.type == "run_item_stream_event":
            await current_context().step(str, event.name)

    async def program():
        agent, items = openai_agent(add, needs_approval=True), []
        await run_agent(agent, "tea", context=items, on_event=note, on_approval=asked.append)
        return items

    asked = []
    handle = await start(cluster, program)
    await cluster.advance(minutes=5)
    await handle.signal(asked[0].signal, True)
    assert await handle.result(timeout_ms=600_000) == "['tea']"


async def test_a_listener_that_raises_ends_the_run(cluster):
    def program():
        return run_agent(openai_agent(add), "a|b", context=[], on_event=lambda _: 1 / 0)

    REQUESTS.clear()
    with pytest.raises(TaskFailedError, match="division by zero"):
        await result_of(cluster, program, retry=Retry(1))
    assert len(REQUESTS) <= 1


async def test_a_graph_emits_the_events_of_its_modes(cluster):
    async def count(state):
        get_stream_writer()({"__interrupt__": "only data"})
        get_stream_writer()("x" * 70_000)
        return {"count": 1}

    def program():
        return run_graph(current_context(), graph, {}, stream_mode=modes)

    graph = StateGraph(dict).add_node(count).add_edge(START, "count").compile()
    modes = ["custom", "updates"]
    handle = await start(cluster, program, durable_output=True)
    await handle.result()
    assert [one.value async for one in handle.stream() if isinstance(one, OutputChunk)] == [
        {"type": "custom", "ns": [], "data": {"__interrupt__": "only data"}},
        {"type": "custom", "ns": [], "omitted": True},
        {"type": "updates", "ns": [], "data": {"count": {"count": 1}}},
    ]
    modes = "update"
    with pytest.raises(TaskFailedError, match=r"must be among .*'updates'"):
        await result_of(cluster, program)


@pytest.mark.parametrize("sample", [4, pytest.param(None, marks=pytest.mark.long)])
async def test_a_crash_repeats_no_event_of_a_graph(sample):
    async def count(state):
        get_stream_writer()(await current_context().step(str, state["count"]))
        return {"count": state["count"] + 1}

    def program():
        return run_graph(current_context(), graph, {"count": 0}, stream_mode=["custom", "updates"])

    async def scenario(cluster):
        handle = await start(cluster, program, durable_output=True)
        assert await handle.result() == "{'count': 2}"
        shown = [one.value["data"] async for one in handle.stream() if isinstance(one, OutputChunk)]
        events = ["0", {"a": {"count": 1}}, "1", {"b": {"count": 2}}]
        is_resumed = (await handle.info()).lost_leases > 0  # earlier events may then be missing
        assert shown == events[len(events) - len(shown) if is_resumed else 0 :]

    nodes = StateGraph(dict).add_sequence([("a", count), ("b", count)])
    graph = nodes.add_edge(START, "a").compile()
    await crash_everywhere(scenario, sample=sample)


async def test_the_langgraph_guide(cluster):
    guide = Page("guides/frameworks/langgraph.md").module()
    cluster.work(guide.agent)
    handle = await guide.narrate.submit("order 7")
    await handle.signal("resume", True)
    await handle.result()
    nodes = [name async for one in guide.updates(handle.task_id) for name in one]
    assert nodes == ["draft", "__interrupt__", "review"]
