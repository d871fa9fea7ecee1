"""The state that adapters store since release 0.7.0, for the recording of `in_flight.py`: the
changes of tools to `deps` and `context`, and an incremental LangGraph thread.

The recorded journals need the handlers here to stay as they are."""

from __future__ import annotations

import operator
from dataclasses import dataclass, field
from decimal import Decimal
from functools import partial
from hashlib import shake_128
from typing import Annotated, Any, TypedDict

import agents
import pydantic_ai
from langgraph.graph import START, StateGraph

from agentnode import Agent, Context
from coord.client import Client
from coord.integrations.langgraph import CoordSaver
from coord.integrations.openai_agents import run_agent
from coord.integrations.pydantic_ai import CoordDurability
from tests.compat.in_flight import pay, until, working
from tests.compat.in_flight_frameworks import ASSISTANTS, price
from tests.compat.in_flight_level11 import is_suspended

FRAMEWORKS = ("pydantic-ai", "openai-agents")
# The saver stores a value in pieces only if it does not compress well.
LINES = [shake_128(bytes(number)).hexdigest(3_000) for number in range(6)]

agent = Agent(queue="framework-state", strict=True)


@dataclass
class Basket:
    items: list[str] = field(default_factory=list)
    total: Decimal = Decimal(0)

    async def add(self, item: str) -> str:
        self.items.append(item)
        self.total += Decimal("2.50")
        return await pay("buy")


async def buy_with_deps(run: pydantic_ai.RunContext[Basket], item: str) -> str:
    return await run.deps.add(item)


async def buy_with_context(run: agents.RunContextWrapper[Basket], item: str) -> str:
    return await run.context.add(item)


with_deps = pydantic_ai.Agent(
    ASSISTANTS["pydantic-ai"].model,
    name="basket",
    deps_type=Basket,
    tools=[price, pydantic_ai.Tool(buy_with_deps, name="buy")],
    capabilities=[CoordDurability(stream=True)],
)
with_context = ASSISTANTS["openai-agents"].clone(
    tools=[agents.function_tool(price), agents.function_tool(buy_with_context, name_override="buy")]
)


@agent.task()
async def shop(ctx: Context, framework: str) -> list[str]:
    basket = Basket()
    if framework == "pydantic-ai":
        await with_deps.run("tea", deps=basket)
    else:
        await run_agent(with_context, "tea", context=basket, stream=True)
    await ctx.wait("continue")
    return [*basket.items, str(basket.total)]


class Log(TypedDict):
    lines: Annotated[list[str], operator.add]


async def extend_thread(client: Client, line: str) -> list[str]:
    """Add a line to the thread, and return all of its lines."""
    graph = StateGraph(Log).add_node("read", lambda _: {}).add_edge(START, "read")
    config: Any = {"configurable": {"thread_id": "incremental"}}
    compiled = graph.compile(CoordSaver(client, incremental=True))
    return (await compiled.ainvoke({"lines": [line]}, config))["lines"]


async def start(client: Client) -> dict[str, str]:
    """Start the work, and return its IDs."""
    for line in LINES:
        await extend_thread(client, line)
    ids = {f"basket_{one}": (await shop.submit(one)).task_id for one in FRAMEWORKS}
    async with working(client, agent):
        for task_id in ids.values():
            await until(partial(is_suspended, client, task_id))
    return ids
