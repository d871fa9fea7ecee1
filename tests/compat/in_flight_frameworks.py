"""A chat for each agent framework that waits for a tool's approval, for `in_flight.py`.

The recorded journals need the handlers here to stay as they are."""

from __future__ import annotations

import json
from typing import Any

import agents
import httpx2
import pydantic_ai
from langchain_core.messages import AIMessage, ToolMessage
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.types import interrupt
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from agentnode import Agent, Context
from coord.client import Client
from coord.integrations.chat import Turn, chat_task
from coord.integrations.pydantic_ai import CoordDurability
from tests.compat.in_flight import paid, pay, working
from tests.support.chat import Site
from tests.support.model_api import openai_client

TEA = {"item": "tea"}
TOOLS = ("price", "buy")  # the model calls them in this order, and then answers

agent = Agent(queue="frameworks", record_inputs=True)
agents.set_tracing_disabled(True)


async def price(item: str) -> str:
    return await pay("price")


async def buy(item: str) -> str:
    return await pay("buy")


def complete(request: httpx2.Request) -> httpx2.Response:
    turn = sum(one["role"] == "tool" for one in json.loads(request.content)["messages"])
    paid.append(f"model {turn}")
    delta: dict[str, Any] = {"content": "Done."}
    if turn < len(TOOLS):
        function = {"name": TOOLS[turn], "arguments": json.dumps(TEA)}
        call = {"index": 0, "id": TOOLS[turn], "type": "function", "function": function}
        delta = {"tool_calls": [call]}
    header = {"id": "c", "created": 1, "model": "test", "object": "chat.completion.chunk"}
    choices = [{"index": 0, "delta": delta}, {"index": 0, "delta": {}, "finish_reason": "stop"}]
    body = "".join(f"data: {json.dumps(header | {'choices': [one]})}\n\n" for one in choices)
    return httpx2.Response(200, headers={"content-type": "text/event-stream"}, text=body)


async def think(state: MessagesState) -> dict[str, Any]:
    turn = sum(isinstance(one, ToolMessage) for one in state["messages"])
    paid.append(f"model {turn}")
    calls = [{"id": name, "name": name, "args": TEA} for name in TOOLS[turn : turn + 1]]
    return {"messages": [AIMessage("" if calls else "Done.", tool_calls=calls)]}


async def act(state: MessagesState) -> dict[str, Any]:
    (call,) = state["messages"][-1].tool_calls
    if call["name"] == "buy":
        interrupt({"action_requests": [call]})
    return {"messages": [ToolMessage(await pay(call["name"]), tool_call_id=call["id"])]}


async def route(state: MessagesState) -> str:
    return "act" if state["messages"][-1].tool_calls else END


llm = openai_client(httpx2.MockTransport(complete))
graph = StateGraph(MessagesState).add_node(think).add_node(act).add_edge(START, "think")
ASSISTANTS = {
    "pydantic-ai": pydantic_ai.Agent(
        OpenAIChatModel("test", provider=OpenAIProvider(openai_client=llm)),
        name="shop",
        tools=[price, pydantic_ai.Tool(buy, requires_approval=True)],
        capabilities=[CoordDurability(stream=True)],
    ),
    "openai-agents": agents.Agent(
        name="shop",
        model=agents.OpenAIChatCompletionsModel("test", llm),
        tools=[agents.function_tool(price), agents.function_tool(buy, needs_approval=True)],
    ),
    "langgraph": graph.add_conditional_edges("think", route).add_edge("act", "think").compile(),
}


@chat_task(agent, user_approvals=["buy"])
async def assist(ctx: Context, turn: Turn) -> None:
    await turn.run(ASSISTANTS[turn.text])


def chat_with(framework: str) -> Site:
    return Site(assist, f"ada-{framework}")


async def start(client: Client) -> None:
    async with working(client, agent):
        for framework in ASSISTANTS:
            shown = (await chat_with(framework).say(framework)).shown
            assert shown[-1] == ("buy", TEA, "approval-requested"), shown
