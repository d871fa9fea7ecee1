"""Agents whose tools run the script of `deploy_app` inside a lock, with scripted models."""

import contextlib
from typing import TypedDict

import agents
import pydantic_ai
from agents.testing import ModelStep, ScriptedModel, assistant_message, function_call
from deepagents.backends import LocalShellBackend
from deploy_base import SCRIPT, agent, blocking
from langchain_core.messages import AIMessage
from langgraph.graph import StateGraph
from langgraph.prebuilt import ToolNode
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel

from agentnode import Context, current_context
from coord.integrations.langgraph import durable_backend, run_graph
from coord.integrations.openai_agents import run_agent
from coord.integrations.pydantic_ai import CoordDurability, CoordWorkspace


def tools_on(root):
    def plain(line: str) -> str:
        """Use a thread."""
        blocking(line)
        return ""

    async def execute(line: str) -> str:
        """Use ctx.exec."""
        return (await current_context().exec(line, cwd=root)).stdout

    async def workspace(run: pydantic_ai.RunContext, line: str) -> str:
        return (await run.workspace.run(line, shell=True)).stdout

    async def deep(line: str) -> str:
        """Use Deep Agents."""
        backend = durable_backend(LocalShellBackend(root_dir=root, inherit_env=True))
        return (await backend.aexecute(line)).output

    return {one.__name__: one for one in (plain, execute, workspace, deep)}


async def pydantic(ctx, tool, line, timeout_s=None):
    async def respond(messages, info):
        if len(messages) == 1:
            return ModelResponse([ToolCallPart(tool.__name__, {"line": line})])
        print(f"the model has read: {messages[-1].parts[0].content:.30}", flush=True)
        return ModelResponse([TextPart(messages[-1].parts[0].content or "nothing")])

    tools = [pydantic_ai.Tool(tool, timeout=timeout_s)]
    extras = [CoordWorkspace()] * (tool.__name__ == "workspace") + [CoordDurability()]
    coder = pydantic_ai.Agent(FunctionModel(respond), name="a", tools=tools, capabilities=extras)
    return (await coder.run("work")).output


async def impatient(ctx, tool, line):
    return await pydantic(ctx, tool, line, timeout_s=5)


async def openai(ctx, tool, line):
    def respond(call):
        if "output" in call.input[-1]:
            return ModelStep([assistant_message(call.input[-1]["output"] or "nothing")])
        return ModelStep([function_call(tool.__name__, {"line": line}, call_id="1")])

    model = ScriptedModel([ModelStep.respond(respond)] * 2)
    coder = agents.Agent("a", model=model, tools=[agents.function_tool(tool)])
    return (await run_agent(coder, "work")).final_output


class State(TypedDict):
    messages: list


async def graph(ctx, tool, line):
    builder = StateGraph(State).add_node("tools", ToolNode([tool])).set_entry_point("tools")
    call = AIMessage("", tool_calls=[{"name": tool.__name__, "args": {"line": line}, "id": "1"}])
    return (await run_graph(ctx, builder.compile(), {"messages": [call]}))["messages"][-1].text


FRAMEWORKS = {one.__name__: one for one in (pydantic, impatient, openai, graph)}


@agent.task()
async def locked(ctx: Context, folder: str, way: str, event: str = "") -> None:
    """`way` is FRAMEWORK.TOOL. With the event "files", the agent has a workspace."""
    framework, tool = way.split(".")
    async with ctx.lock(folder), ctx.workspace() if event else contextlib.nullcontext() as root:
        await FRAMEWORKS[framework](ctx, tools_on(root)[tool], SCRIPT.format(folder=folder))


@agent.task()
async def resumed(ctx: Context, folder: str, way: str, event: str = "") -> list[str]:
    framework, tool = way.split(".")
    async with ctx.workspace() as root:
        line = f"echo ran | tee -a file {folder}/ledger"
        before = await FRAMEWORKS[framework](ctx, tools_on(root)[tool], line)
        await ctx.wait("go")
        return [before, await FRAMEWORKS[framework](ctx, tools_on(root)[tool], "cat file")]
