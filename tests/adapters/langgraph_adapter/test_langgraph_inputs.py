"""The recorded input of a graph."""

from __future__ import annotations

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph")

from langgraph.graph import START, MessagesState, StateGraph

from agentnode import Context
from coord.integrations.langgraph import run_graph
from tests.support.inputs import inputs_of

pytestmark = pytest.mark.slow


async def test_a_turn_records_the_input_of_the_graph() -> None:
    async def greet(state: MessagesState) -> dict[str, list[str]]:
        return {"messages": ["Hello"]}

    graph = StateGraph(MessagesState).add_node(greet).add_edge(START, "greet").compile()

    async def handler(ctx: Context) -> None:
        await run_graph(ctx, graph, {"messages": ["Hi"]})

    assert [one for _, one in await inputs_of(handler)] == [{"input": {"messages": ["Hi"]}}]
