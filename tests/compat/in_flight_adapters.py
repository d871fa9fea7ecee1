"""Runs that use each adapter, for `in_flight_replay.py`. The prompt of a run is its name.

The recorded journals need everything here to stay as it is."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Optional

import agents
import httpx2
import mcp.types
import pydantic_ai
from a2a import types as a2a
from a2a.server.cluster import TaskVersion
from a2a.server.context import ServerCallContext
from agents.mcp import MCPServer
from deepagents import create_deep_agent
from deepagents.backends import LocalShellBackend
from langchain.agents import create_agent
from langchain_openai import ChatOpenAI
from langgraph.config import get_store
from langgraph.func import entrypoint, task
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import interrupt
from mcp.server import MCPServer as Toolbox
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.mcp import MCPToolset
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider
from sqlalchemy import Engine, text
from sqlalchemy.orm import Session

from agentnode import Context, current_context
from coord.integrations.a2a import CoordTaskStore
from coord.integrations.chat import Turn, chat_task
from coord.integrations.langgraph import CoordSaver, CoordStore, durable_backend, run_graph
from coord.integrations.openai_agents import CoordSession, run_agent
from coord.integrations.pydantic_ai import CoordDurability
from coord.integrations.sql import transaction
from coord.integrations.usage import metered
from tests.compat.in_flight_cases import Cases, pay, rest, spend, stall
from tests.support.model_api import BASE_URL, USAGE, openai_client

cases = Cases("adapters")
agents.set_tracing_disabled(True)

ENDS = "answers", "asks", "stalls"  # where the recording catches an agent
MAYBE = Optional[int]  # noqa: UP045
TEA = {"item": "tea"}
# The tools that the model calls for each prompt, in turn. Then it answers.
PLANS: dict[str, list[tuple[str, dict[str, str]]]] = {
    "answers": [("price", TEA)],
    "asks": [("price", TEA), ("buy", TEA)],
    "stalls": [("price", TEA), ("ship", TEA)],
    "stock": [("stock", TEA), ("buy", TEA)],
    "basket": [("add", TEA), ("buy", TEA)],
    "files": [
        ("write_file", {"file_path": "/notes", "content": "tea\n"}),
        ("execute", {"command": "echo jam >> notes"}),
    ],
}


def complete(request: httpx2.Request) -> httpx2.Response:
    body = json.loads(request.content)
    last = max(at for at, one in enumerate(body["messages"]) if one["role"] == "user")
    prompt, *later = body["messages"][last:]
    prompt = prompt["content"] if type(prompt["content"]) is str else prompt["content"][0]["text"]
    turn = sum(one["role"] == "tool" for one in later)
    spend(f"{prompt}: model {turn}")
    reply: dict[str, Any] = {"role": "assistant", "content": f"Read {last + turn + 1} messages."}
    for name, arguments in PLANS.get(prompt, [])[turn : turn + 1]:
        function = {"name": name, "arguments": json.dumps(arguments)}
        call = {"index": 0, "id": f"{name}-{last}", "type": "function", "function": function}
        reply = {"role": "assistant", "tool_calls": [call]}
    header = {"id": f"{prompt}-{last}-{turn}", "created": 1, "model": "test"}
    end = {"index": 0, "finish_reason": "tool_calls" if "tool_calls" in reply else "stop"}
    if not body.get("stream"):
        whole = {"object": "chat.completion", "choices": [end | {"message": reply}], "usage": USAGE}
        return httpx2.Response(200, json=header | whole)
    header["object"] = "chat.completion.chunk"
    chunks = [{"choices": [{"index": 0, "delta": reply}]}, {"choices": [end | {"delta": {}}]}]
    chunks.append({"choices": [], "usage": USAGE})
    events = "".join(f"data: {json.dumps(header | one)}\n\n" for one in chunks)
    return httpx2.Response(200, headers={"content-type": "text/event-stream"}, text=events)


transport = httpx2.MockTransport(complete)
llm = openai_client(transport)


def _own(what: str) -> str:
    """Tell the runs of one handler apart."""
    return f"{what} in {current_context().task_id}"


async def price(item: str) -> str:
    """Return the price of an item."""
    return await pay(_own("price"))


async def buy(item: str) -> str:
    """Buy an item."""
    return await current_context().once(pay, _own("buy"), key="buy")


async def ship(item: str) -> str:
    """Ship an item."""
    label = await current_context().step(pay, _own("label"))
    await stall()
    return label


@dataclass
class Basket:
    schema: Any
    items: list[str] = field(default_factory=list)


BASKETS = {"plain": int, "typed": MAYBE}


# ---- LangGraph


async def draft(state: MessagesState) -> dict[str, Any]:
    await get_store().aput(("drafts",), _own("draft"), TEA)
    return {"messages": [("ai", await pay(_own("draft")))]}


async def review(state: MessagesState) -> dict[str, Any]:
    end, ctx = state["messages"][0].content, current_context()
    checked = await ctx.step(pay, _own("check"))
    answer = interrupt({"question": checked}) if end == "asks" else await ship("tea")
    stored = await get_store().aget(("drafts",), _own("draft"))
    return {"messages": [("ai", f"{answer} {stored and stored.value}")]}


graph = StateGraph(MessagesState).add_sequence([draft, review]).add_edge(START, "draft")
durable_graph = graph.compile(CoordSaver(), store=CoordStore())


@cases.add(names=["asks", "stalls"])
async def langgraph(ctx: Context, name: str) -> list[str]:
    state = await run_graph(ctx, durable_graph, {"messages": [("user", name)]})
    return [*(one.content for one in state["messages"]), await rest(ctx, name)]


async def classify(what: str, schema: Any) -> str:
    return await pay(what)


async def typed_node(state: MessagesState) -> dict[str, Any]:
    found = await current_context().step(classify, "classify", MAYBE, key="classify")
    return {"messages": [("ai", f"{found} {interrupt('correct?')}")]}


typed_graph = StateGraph(MessagesState).add_node(typed_node).add_edge(START, "typed_node").compile()


@cases.add()
async def langgraph_with_type(ctx: Context) -> list[str]:
    state = await run_graph(ctx, typed_graph, {"messages": []}, context=Basket(MAYBE))
    return [state["messages"][-1].content, await rest(ctx)]


@task
async def outline(topic: str) -> str:
    return await pay(topic)


@entrypoint(checkpointer=CoordSaver())
async def essay(topic: str) -> list[Any]:
    return [await outline(topic), interrupt("publish?")]


@cases.add()
async def langgraph_functions(ctx: Context) -> list[Any]:
    return [*await run_graph(ctx, essay, "tea"), await rest(ctx)]


chat_model = ChatOpenAI(
    model="test",
    base_url=BASE_URL,
    api_key="dummy",
    use_responses_api=False,
    http_async_client=httpx2.AsyncClient(transport=transport),
)


async def buy_if_approved(item: str) -> str:
    """Buy an item."""
    interrupt({"action_requests": [{"name": "buy", "args": {"item": item}}]})
    return await buy(item)


buy_if_approved.__name__ = "buy"
langchain_agent = create_agent(chat_model, [price, buy_if_approved, ship])


@cases.add(names=ENDS, limits={"tokens": 1})
async def langchain(ctx: Context, name: str) -> list[str]:
    """The second turn continues the thread."""
    answers = []
    for prompt in name, f"thanks for {name}":
        given = {"messages": [("user", prompt)]}
        state = await run_graph(ctx, langchain_agent, given, thread_id=ctx.task_id, budget="tokens")
        answers.append(state["messages"][-1].text)
        if prompt == name:
            await ctx.wait("continue")
    return answers


def read_notes(root: Path) -> str:
    return (root / "notes").read_text()


@cases.add()
async def deep_agent(ctx: Context) -> list[str]:
    async with ctx.workspace() as root:
        backend = durable_backend(LocalShellBackend(root_dir=root))
        coder = create_deep_agent(chat_model, backend=backend, interrupt_on={"execute": True})
        state = await run_graph(ctx, coder, {"messages": [("user", "files")]})
        return [state["messages"][-1].text, await ctx.step(read_notes, root), await rest(ctx)]


# ---- Pydantic AI

toolbox = Toolbox("warehouse", log_level=None)


@toolbox.tool()
async def stock(item: str) -> str:
    return "in stock"


async def call_stock(run: Any, call: Any, name: str, arguments: Any) -> Any:
    spend("stock")
    return await call(name, arguments)


async def notify(run: Any, requests: Any, token: str) -> None:
    spend(_own("notify"))


async def add_to_deps(run: pydantic_ai.RunContext[Basket], item: str) -> str:
    run.deps.items.append(item)
    return await pay(_own("add"))


def pydantic_agent(name: str, *capabilities: Any, **options: Any) -> Any:
    model = OpenAIChatModel("test", provider=OpenAIProvider(openai_client=llm))
    tools = [price, ship, pydantic_ai.Tool(buy, requires_approval=True)]
    tools.append(pydantic_ai.Tool(add_to_deps, name="add"))
    return pydantic_ai.Agent(model, name=name, tools=tools, capabilities=capabilities, **options)


clerk = pydantic_agent("clerk", HandleDeferredToolCalls(notify), CoordDurability(budget="tokens"))
storekeeper = pydantic_agent(
    "storekeeper",
    HandleDeferredToolCalls(notify),
    CoordDurability(stream=True),
    toolsets=[MCPToolset(toolbox, id="warehouse", process_tool_call=call_stock)],
)


@cases.add(names=ENDS, limits={"tokens": 1})
async def pydantic_ai_agent(ctx: Context, name: str) -> list[str]:
    first = await clerk.run(name)
    await ctx.wait("continue")
    second = await clerk.run(f"thanks for {name}", message_history=first.all_messages())
    return [first.output, second.output]


@cases.add()
async def pydantic_ai_with_mcp(ctx: Context) -> list[str]:
    return [(await storekeeper.run("stock")).output, await rest(ctx)]


@cases.add(names=BASKETS, limits={"tokens": 1})
async def pydantic_ai_with_deps(ctx: Context, name: str) -> list[Any]:
    """Only the strict rules restore what a tool has changed."""
    basket = Basket(BASKETS[name])
    answer = (await clerk.run("basket", deps=basket)).output
    return [answer, basket.items, await rest(ctx, name)]


# ---- OpenAI Agents


class Warehouse(MCPServer):
    name = "warehouse"
    connect = cleanup = list_prompts = get_prompt = None

    async def list_tools(self, *_: Any, **__: Any) -> list[mcp.types.Tool]:
        return await toolbox.list_tools()

    async def call_tool(self, tool_name: str, arguments: Any, meta: Any = None) -> Any:
        spend(tool_name)
        return await toolbox.call_tool(tool_name, arguments)


async def add_to_context(run: agents.RunContextWrapper[Basket], item: str) -> str:
    run.context.items.append(item)
    return await pay(_own("add"))


seller = agents.Agent(
    name="seller",
    model=agents.OpenAIChatCompletionsModel("test", llm),
    tools=[
        *map(agents.function_tool, (price, ship)),
        agents.function_tool(buy, needs_approval=True),
        agents.function_tool(add_to_context, name_override="add"),
    ],
)
stock_seller = seller.clone(mcp_servers=[Warehouse()])


async def announce(request: Any) -> None:
    spend(_own("notify"))


@cases.add(names=ENDS, limits={"tokens": 1})
async def openai_agent(ctx: Context, name: str) -> list[str]:
    options: Any = {"session": CoordSession(ctx.task_id), "budget": "tokens"}
    first = await run_agent(seller, name, on_approval=announce, **options)
    await ctx.wait("continue")
    second = await run_agent(seller, f"thanks for {name}", **options)
    return [first.final_output, second.final_output]


@cases.add()
async def openai_agent_with_mcp(ctx: Context) -> list[str]:
    result = await run_agent(stock_seller, "stock", on_approval=announce, stream=True)
    return [result.final_output, await rest(ctx)]


@cases.add(names=BASKETS)
async def openai_agent_with_context(ctx: Context, name: str) -> list[Any]:
    basket = Basket(BASKETS[name])
    result = await run_agent(seller, "basket", context=basket, on_approval=announce)
    return [result.final_output, basket.items, await rest(ctx, name)]


# ---- chats

ASSISTANTS = {
    "langgraph": langchain_agent,
    "pydantic-ai": pydantic_agent("assistant", CoordDurability(stream=True)),
    "openai-agents": seller,
}


def chat_with(agent: Any, framework: str) -> Any:
    async def assist(ctx: Context, turn: Turn) -> None:
        await turn.run(ASSISTANTS[framework])

    name = f"chat-{framework}"
    stored = f"{'strict' if agent is cases.strict else 'default'}-{name}"
    return chat_task(agent, name=name, conversations=stored, user_approvals=["buy"])(assist)


CHATS = {
    f"{queue}-{framework}": chat_with(agent, framework)
    for agent, queue in zip((cases.default, cases.strict), cases.queues, strict=True)
    for framework in ASSISTANTS
}


# ---- model clients

metered_llm = metered(openai_client(transport), budget="tokens")


async def stream_answer(prompt: str) -> str:
    messages: Any = [{"role": "user", "content": prompt}]
    create = metered_llm.chat.completions.create
    chunks = await create(model="test", messages=messages, stream=True)
    return "".join([one.delta.content or "" async for chunk in chunks for one in chunk.choices])


@cases.add(limits={"tokens": 1})
async def metered_client(ctx: Context) -> list[Any]:
    messages: Any = [{"role": "user", "content": "hello"}]
    create = metered_llm.chat.completions.create
    message = (await ctx.step(create, model="test", messages=messages)).choices[0].message
    streamed = await ctx.step(stream_answer, "stream")
    await ctx.wait("continue")
    messages = [*messages, message, {"role": "user", "content": "goodbye"}]
    last = await ctx.step(create, model="test", messages=messages)
    return [message.content, streamed, last.choices[0].message.content]


# ---- SQL and A2A

engines: list[Engine] = []  # the last one is in use


def book(session: Session, account: str, cents: int) -> int:
    spend(f"book {cents}")
    values = {"account": account, "cents": cents}
    session.execute(text("INSERT INTO bookings VALUES (:account, :cents)"), values)
    return session.scalar(text("SELECT sum(cents) FROM bookings WHERE account = :account"), values)


@cases.add()
async def sql(ctx: Context) -> list[int]:
    first = await transaction(ctx, engines[-1], book, ctx.queue, 1)
    await ctx.wait("continue")
    return [first, await transaction(ctx, engines[-1], book, ctx.queue, 20)]


async def advance(name: str, state: int) -> int:
    """Change the state of an A2A task, and return the previous one."""
    spend(f"state {state}")
    store, context = CoordTaskStore(), ServerCallContext()
    stored = await store.get(name, context)
    version = stored.version if stored else TaskVersion.MISSING
    changed = a2a.Task(id=name, status=a2a.TaskStatus(state=state))
    await store.save(changed, event=changed, prev_version=version, context=context)
    return stored.task.status.state if stored else 0


@cases.add()
async def a2a_task(ctx: Context) -> list[int]:
    first = await ctx.step(advance, ctx.queue, a2a.TaskState.TASK_STATE_INPUT_REQUIRED)
    await ctx.wait("continue")
    return [first, await ctx.step(advance, ctx.queue, a2a.TaskState.TASK_STATE_COMPLETED)]


# ---- tasks that a webhook or an MCP tool submits


async def triage(ctx: Context, event: dict[str, str]) -> list[str]:
    return [await ctx.step(pay, event["title"]), await rest(ctx, f"{event['title']} last")]


TRIAGE = [agent.task()(triage) for agent in (cases.default, cases.strict)]
