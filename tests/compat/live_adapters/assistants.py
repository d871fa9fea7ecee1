"""One assistant in every framework, as a chat and as a plain task.

Its model calls `price`, then `buy`, which needs an approval, and then answers. The prompt is the
name of the run, which says where the run is held and until when."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from typing import Any, NamedTuple

import agents
import httpx2
import pydantic_ai
from langchain_core.messages import ToolMessage
from langchain_openai import ChatOpenAI
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.types import interrupt
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from agentnode import Agent, Context, current_context, key
from coord.integrations.chat import Turn, call_tool, chat_task
from coord.integrations.langgraph import CoordSaver, run_graph
from coord.integrations.openai_agents import ApprovalRequest, CoordSession, run_agent
from coord.integrations.pydantic_ai import CoordDurability
from coord.integrations.usage import charge_usage
from tests.compat.live_adapters import ledger
from tests.support.model_api import USAGE, openai_client

MODEL, BUDGET = "gpt-5-mini", "llm"
FRAMEWORKS = ("plain", "pydantic_ai", "openai_agents", "langgraph")
TOOLS = ("price", "buy")
RECALL = "recall"  # the model answers this prompt with the conversation that it was given

agent = Agent(queue="assistants", record_inputs=True)
agents.set_tracing_disabled(True)


class Run(NamedTuple):
    kind: str  # "chat" or "task"
    framework: str
    point: str  # where it is held: "model", "tool" or "approval"
    since: str
    until: str

    @property
    def name(self) -> str:
        return "-".join(self)

    @classmethod
    def named(cls, name: str) -> Run:
        return cls(*name.split("-"))


async def pause_at(point: str, name: str) -> None:
    run = Run.named(name)
    if run.point == point:
        await ledger.hold(name, run.until)


async def price(run: str) -> str:
    return await ledger.pay(f"price {run}")


async def buy(run: str) -> str:
    receipt = await current_context().once(ledger.pay, f"buy {run}", key="payment")
    await pause_at("tool", run)
    return receipt


async def _deltas(messages: list[dict[str, Any]]) -> AsyncIterator[dict[str, Any]]:
    name = next(one["content"] for one in messages if one["role"] == "user")
    turn = sum(one["role"] == "tool" for one in messages)
    if messages[-1]["content"] == RECALL:
        turn = RECALL
        yield {"content": "|".join(one["content"] for one in messages if one.get("content"))}
    elif turn < len(TOOLS):
        if not turn:
            yield {"content": "Let me look."}
        function = {"name": TOOLS[turn], "arguments": json.dumps({"run": name})}
        call = {"index": 0, "id": TOOLS[turn], "type": "function", "function": function}
        yield {"tool_calls": [call]}
    else:
        yield {"content": "I bought "}
        await pause_at("model", name)
        yield {"content": "tea."}
    ledger.write(f"model {turn} {name}")


async def _events(messages: list[dict[str, Any]]) -> AsyncIterator[bytes]:
    header = {"id": f"c{len(messages)}", "created": 1, "model": MODEL}

    def event(*choices: dict[str, Any], **more: Any) -> bytes:
        data = {**header, "object": "chat.completion.chunk", "choices": choices, **more}
        return f"data: {json.dumps(data)}\n\n".encode()

    async for delta in _deltas(messages):
        yield event({"index": 0, "delta": {"role": "assistant", **delta}})
    yield event({"index": 0, "delta": {}, "finish_reason": "stop"})
    yield event(usage=USAGE)


def _complete(request: httpx2.Request) -> httpx2.Response:
    events = _events(json.loads(request.content)["messages"])
    return httpx2.Response(200, headers={"content-type": "text/event-stream"}, content=events)


llm = openai_client(httpx2.MockTransport(_complete))


async def ask(messages: list[dict[str, Any]]) -> str:
    ctx, text = current_context(), ""
    async for chunk in await llm.chat.completions.create(
        model=MODEL, messages=messages, stream=True
    ):
        if chunk.usage:
            charge_usage(ctx, BUDGET, chunk)
        elif piece := chunk.choices[0].delta.content:
            ctx.emit(piece)
            text += piece
    return text


async def without_framework(ctx: Context, messages: list[dict[str, Any]]) -> str:
    name, text = messages[-1]["content"], await ctx.step(ask, messages)
    for tool in () if name == RECALL else (price, buy):
        if tool is buy:
            await ctx.approve("buy", {"run": name})
        messages = [*messages, {"role": "tool", "content": await call_tool(ctx, tool, run=name)}]
        text = await ctx.step(ask, messages)
    return text


langchain = ChatOpenAI(
    model=MODEL,
    api_key="dummy",
    streaming=True,
    stream_usage=True,
    stream_chunk_timeout=None,
    root_async_client=llm,
    async_client=llm.chat.completions,
)


async def think(state: MessagesState) -> dict[str, Any]:
    return {"messages": [await langchain.ainvoke(state["messages"])]}


async def act(state: MessagesState) -> dict[str, Any]:
    (call,) = state["messages"][-1].tool_calls
    if call["name"] == "buy":
        interrupt({"action_requests": [call]})
    result = await (buy if call["name"] == "buy" else price)(**call["args"])
    return {"messages": [ToolMessage(result, tool_call_id=call["id"])]}


async def route(state: MessagesState) -> str:
    return "act" if state["messages"][-1].tool_calls else END


builder = StateGraph(MessagesState).add_node(think).add_node(act).add_edge(START, "think")
builder.add_conditional_edges("think", route).add_edge("act", "think")
graph = builder.compile(checkpointer=CoordSaver())


def _notify(name: str, signal: str) -> None:
    ledger.write(f"asked {name}")
    ledger.write(signal, f"signal-{name}")


async def ask_manager(_: Any, requests: Any, token: str) -> None:
    _notify(requests.approvals[0].args_as_dict()["run"], token.partition("/")[2])


def tell_manager(request: ApprovalRequest) -> None:
    _notify(current_context().labels["run"], request.signal)


def _pydantic_agent(*capabilities: Any) -> pydantic_ai.Agent:
    return pydantic_ai.Agent(
        OpenAIChatModel(MODEL, provider=OpenAIProvider(openai_client=llm)),
        name="shop",
        tools=[price, pydantic_ai.Tool(buy, requires_approval=True)],
        capabilities=[*capabilities, CoordDurability(budget=BUDGET, stream=True)],
    )


pydantic_chat = _pydantic_agent()
pydantic_clerk = _pydantic_agent(HandleDeferredToolCalls(ask_manager))
openai_clerk = agents.Agent(
    name="shop",
    model=agents.OpenAIChatCompletionsModel(MODEL, llm),
    tools=[agents.function_tool(price), agents.function_tool(buy, needs_approval=True)],
)


@chat_task(
    agent, conversations="assistants/converse", user_approvals=["buy"], labels={"tenant": "ada"}
)
async def converse(ctx: Context, turn: Turn) -> None:
    name = turn.messages[0]["content"]
    match Run.named(name).framework:
        case "plain":
            await without_framework(ctx, turn.messages)
        case "pydantic_ai":
            await turn.run(pydantic_chat)
        case "openai_agents":
            await turn.run(openai_clerk, budget=BUDGET)
        case "langgraph":
            await turn.run(graph, budget=BUDGET, thread_id=name)


@agent.task(durable_output=True, labels={"tenant": "bob", "run": key("name")})
async def answer(ctx: Context, name: str, text: str) -> str:
    match Run.named(name).framework:
        case "pydantic_ai":
            return (await pydantic_clerk.run(text)).output
        case "openai_agents":
            options = {"session": CoordSession(name), "budget": BUDGET, "stream": True}
            result = await run_agent(openai_clerk, text, on_approval=tell_manager, **options)
            return result.final_output
        case "langgraph":
            given = {"messages": [("user", text)]}
            state = await run_graph(ctx, graph, given, thread_id=name, budget=BUDGET)
            return state["messages"][-1].content
    return await without_framework(ctx, [{"role": "user", "content": text}])
