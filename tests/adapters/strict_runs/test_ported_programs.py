"""Patterns from tutorials and examples that were written without durability in mind."""

import re
from contextlib import suppress

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph", "openai-agents", "pydantic-ai")

import agents
import pydantic_ai as ai
from langchain_core.messages import AIMessage
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode
from langgraph.store.memory import InMemoryStore
from langgraph.types import interrupt
from structlog.testing import capture_logs

from agentnode import current_context
from coord.integrations.langgraph import CoordStore, run_graph
from coord.integrations.openai_agents import run_agent
from coord.integrations.pydantic_ai import CoordDurability
from tests.support.pages import Page
from tests.support.tool_agents import OPENAI_MODEL, PYDANTIC_MODEL, result_of, start

pytestmark = pytest.mark.slow

last_item = ""
shelves = {"top": []}
stock = {}
prices = {"tea": 3}


async def with_openai(tool):
    agent = agents.Agent("clerk", model=OPENAI_MODEL, tools=[agents.function_tool(tool)])
    return (await run_agent(starting_agent=agent, input="tea")).final_output


async def with_pydantic(tool):
    agent = ai.Agent(PYDANTIC_MODEL, name="clerk", tools=[tool], capabilities=[CoordDurability()])
    return (await agent.run("tea")).output


def call_of(tool):
    call = {"id": "1", "name": tool.__name__, "args": {"item": "tea"}}
    return {"messages": [AIMessage("", tool_calls=[call])]}


async def with_graph(tool, store=None):
    builder = StateGraph(MessagesState).add_node(ToolNode([tool])).add_edge(START, "tools")
    state = await run_graph(current_context(), builder.compile(store=store), call_of(tool))
    return state["messages"][-1].content


async def echo(item: str) -> str:
    """Return the item."""
    return item


@pytest.mark.parametrize("run", [with_openai, with_pydantic, with_graph])
async def test_a_tool_that_keeps_state_in_variables_gets_warnings(cluster, run):
    basket, total = [], 0

    async def buy(item: str) -> str:
        """Change five outer variables. Reading `prices` and changing `receipt` are harmless."""
        global last_item  # noqa: PLW0603
        nonlocal total
        last_item = item
        total += prices[item]
        shelves["top"].append(item)
        stock[item] = 0
        basket.append(item)
        receipt = [item]
        receipt.append("paid")
        return " ".join(receipt)

    with capture_logs() as logs:
        assert await result_of(cluster, lambda: run(buy)) == "'tea paid'"
    text = "\n".join(one["event"] for one in logs)
    names = re.findall(r"test_ported_programs.py:\d+: 'buy' changes the variable '(\w+)'", text)
    assert set(names) == {"last_item", "total", "shelves", "stock", "basket"}


async def test_the_guides_tool_keeps_its_state_across_an_interrupt(cluster):
    guide = Page("guides/frameworks/langgraph.md").module()

    async def ask(state):
        return {"notes": [*state["notes"], interrupt("Anything else?")]}

    async def program():
        nodes = [("tools", ToolNode([guide.add_note])), ask]
        builder = StateGraph(guide.Notebook).add_sequence(nodes)
        graph = builder.add_edge(START, "tools").compile()
        return (await run_graph(current_context(), graph, call_of(guide.add_note)))["notes"]

    handle = await start(cluster, program)
    await cluster.advance(days=1)
    await handle.signal("resume", "milk")
    assert await handle.result() == "['tea', 'milk']"


@pytest.mark.parametrize("store", [InMemoryStore, CoordStore])
async def test_only_a_store_in_memory_gets_a_warning(cluster, store):
    with capture_logs() as logs:
        assert await result_of(cluster, lambda: with_graph(echo, store())) == "'tea'"
    assert ("use CoordStore()" in str(logs)) == (store is InMemoryStore)


async def test_an_exception_from_on_event_replaces_break(cluster):
    class EnoughError(Exception):
        pass

    async def program():
        seen = []

        def show(event):
            if event.type == "raw_response_event" and event.data.type.endswith("text.delta"):
                seen.append(event.data.delta)
                raise EnoughError

        with suppress(EnoughError):
            await run_agent(agents.Agent("clerk", model=OPENAI_MODEL), "tea", on_event=show)
            seen.append("finished")
        return seen

    assert await result_of(cluster, program) == "['Hello']"
