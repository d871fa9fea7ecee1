"""An agent of each framework, which calls the trial's model three times. These features are not in
the catalog, because the frameworks are optional and slow to import."""

import json
from typing import TypedDict

import agents
import httpx2
import pydantic_ai
from langgraph.graph import END, START, StateGraph
from langgraph.types import interrupt
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from agentnode import current_context
from coord.integrations.langgraph import run_graph
from coord.integrations.openai_agents import run_agent
from coord.integrations.pydantic_ai import CoordDurability, resolve_external_event
from tests.combination.parts import Feature
from tests.combination.world import Order
from tests.support.model_api import openai_client

CALLS = 3


async def look_up() -> str:
    return "found"


class _Adapter(Feature):
    asks = False  # whether a person must approve the agent's tool

    async def call_model(self) -> None:
        model = self.trial.model
        await model.respond(model.begin(current_context(), Order("", ""), "agent", "first"), 1)

    async def complete(self, request):
        await self.call_model()
        used = sum(one["role"] == "tool" for one in json.loads(request.content)["messages"])
        function = {"name": "look_up", "arguments": "{}"}
        call = {"id": f"call{used}", "type": "function", "function": function}
        message = {"tool_calls": [call]} if used < CALLS - 1 else {"content": "done"}
        choice = {"index": 0, "finish_reason": "stop", "message": {"role": "assistant", **message}}
        header = {"id": "c", "created": 1, "model": "test", "object": "chat.completion"}
        return httpx2.Response(200, json={**header, "choices": [choice]})

    async def prepare(self):
        self.llm = openai_client(httpx2.MockTransport(self.complete))
        self.inbox = []

    async def approve(self) -> None:
        """Answer the requests in the inbox."""


class PydanticAi(_Adapter):
    name = "pydantic_ai"

    def declare(self, program):
        model = OpenAIChatModel("test", provider=OpenAIProvider(openai_client=self.llm))
        tools = [pydantic_ai.Tool(look_up, requires_approval=self.asks)]
        self.agent = pydantic_ai.Agent(
            model,
            name="a",
            tools=tools,
            capabilities=[HandleDeferredToolCalls(self.ask), CoordDurability()],
        )

    async def between_calls(self, ctx, program, answer):
        await self.agent.run("go")

    async def ask(self, run, requests, token):
        self.inbox += [(token, call.tool_call_id) for call in requests.approvals]

    async def approve(self):
        while self.inbox:
            token, call = self.inbox.pop()
            results = pydantic_ai.DeferredToolResults(approvals={call: True})
            await resolve_external_event(self.client, token, results)


class OpenAiAgents(_Adapter):
    name = "openai_agents"

    def declare(self, program):
        tools = [agents.function_tool(look_up, needs_approval=self.asks)]
        model = agents.OpenAIChatCompletionsModel("test", self.llm)
        self.agent = agents.Agent(name="a", model=model, tools=tools)

    async def between_calls(self, ctx, program, answer):
        config = agents.RunConfig(tracing_disabled=True)
        await run_agent(self.agent, "go", run_config=config, on_approval=self.inbox.append)

    async def approve(self):
        while self.inbox:
            request = self.inbox.pop()
            await self.client.tasks.signal(request.task_id, request.signal, True)


class _State(TypedDict):
    calls: int


class LangGraph(_Adapter):
    name = "langgraph"

    def declare(self, program):
        async def think(state):
            if self.asks and state["calls"] == 1:
                interrupt("continue?")
            await self.call_model()
            return {"calls": state["calls"] + 1}

        async def route(state):
            return "think" if state["calls"] < CALLS else END

        graph = StateGraph(_State).add_node(think).add_edge(START, "think")
        self.graph = graph.add_conditional_edges("think", route).compile()

    async def between_calls(self, ctx, program, answer):
        await run_graph(ctx, self.graph, {"calls": 0}, signal="go")


class Subgraph(LangGraph):
    name = "subgraph"

    def declare(self, program):
        super().declare(program)
        outer = StateGraph(_State).add_node("inner", self.graph)
        self.graph = outer.add_edge(START, "inner").compile()


ADAPTERS = {one.name: one for one in (PydanticAi, OpenAiAgents, LangGraph, Subgraph)}
