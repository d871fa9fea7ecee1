"""The tools of agent frameworks in the recordings of `cluster_recorder.py`: commands in a workspace
from 0.6.0 on, and state with shared objects from 0.7.0 on.

The recorded journals need the handlers here to stay as they are."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, TypedDict

import pydantic_ai as ai
from deepagents.backends import LocalShellBackend
from langchain_core.messages import AIMessage
from langgraph.graph import StateGraph
from langgraph.prebuilt import ToolNode
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel

from agentnode import Agent, Context
from coord.client import Client, TaskState
from coord.integrations.langgraph import durable_backend, run_graph
from coord.integrations.pydantic_ai import CoordDurability, CoordWorkspace
from tests.compat.cluster_work import has_state, paid, until, working

CATALOG = [{"sku": 1}, {"sku": 2}]
UNIQUE = "od -An -N8 -tx8 /dev/urandom | tee file"  # its output shows whether it ran again

agents = {
    "default": Agent(queue="default-tools"),
    "strict": Agent(queue="strict-tools", strict=True),
}
outputs: dict[str, str] = {}  # of the first command of each run


class Messages(TypedDict):
    messages: list[Any]


async def with_pydantic_ai(ctx: Context, root: Any, line: str) -> str:
    async def workspace(run: ai.RunContext[None], line: str) -> str:
        return (await run.workspace.run(line, shell=True)).stdout

    async def respond(messages: Any, info: Any) -> ModelResponse:
        if len(messages) == 1:
            return ModelResponse([ToolCallPart("workspace", {"line": line})])
        return ModelResponse([TextPart(messages[-1].parts[0].content)])

    extras = [CoordWorkspace(), CoordDurability()]
    coder = ai.Agent(FunctionModel(respond), name="coder", tools=[workspace], capabilities=extras)
    return (await coder.run("work")).output


async def with_deep_agents(ctx: Context, root: Any, line: str) -> str:
    async def deep(line: str) -> str:
        """Run a command."""
        backend = durable_backend(LocalShellBackend(root_dir=root, inherit_env=True))
        return (await backend.aexecute(line)).output

    builder = StateGraph(Messages).add_node("tools", ToolNode([deep])).set_entry_point("tools")
    call = AIMessage("", tool_calls=[{"name": "deep", "args": {"line": line}, "id": "1"}])
    return (await run_graph(ctx, builder.compile(), {"messages": [call]}))["messages"][-1].text


BACKENDS = {"pydantic-ai": with_pydantic_ai, "deepagents": with_deep_agents}


async def commands(ctx: Context, backend: str) -> list[str]:
    async with ctx.workspace() as root:
        outputs[ctx.task_id] = before = await BACKENDS[backend](ctx, root, UNIQUE)
        await ctx.wait("continue")
        return [before, await BACKENDS[backend](ctx, root, "cat file")]


tasks = [one.task()(commands) for one in agents.values()]


@dataclass
class Basket:
    items: list[Any] = field(default_factory=list)
    client: object = None


@agents["strict"].task()
async def shop(ctx: Context) -> list[Any]:
    async def choose(run: ai.RunContext[Basket]) -> None:
        paid.append("choose")
        run.deps.items += [CATALOG[1], notes, {"new": True}]
        run.deps.client = asyncio.Lock()
        notes.append("chosen")

    notes: list[str] = []
    clerk = ai.Agent("test", name="clerk", tools=[choose], capabilities=[CoordDurability()])
    await clerk.run("tea", deps=(basket := Basket()))
    await ctx.wait("continue")
    return [basket.items, basket.items[0] is CATALOG[1], basket.items[1] is notes]


async def start(connect: Callable[[], Client], level: int) -> dict[str, Any]:
    specs = [task.spec(backend) for task in tasks for backend in BACKENDS]
    async with (
        connect() as client,
        connect() as other,
        working(client, agents["default"].registry, "default-tools"),
        working(other, agents["strict"].registry, "strict-tools"),
    ):
        submitted = await client.tasks.submit_many(specs + [shop.spec()] * (level > 11))
        for task in submitted:
            await until(partial(has_state, client, task.task_id, TaskState.SUSPENDED))
    return {"commands": outputs} | ({"shop": submitted[-1].task_id} if level > 11 else {})
