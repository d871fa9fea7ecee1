"""`turn.run` gives the same transcript with each framework."""

import asyncio
import json
from typing import Any

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai", "openai-agents", "langgraph")

import agents
import httpx2
import pydantic_ai
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessageChunk, ToolMessage, convert_to_openai_messages
from langchain_core.outputs import ChatGenerationChunk
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.types import interrupt
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from agentnode import Agent
from coord.integrations.chat import chat_task
from coord.integrations.pydantic_ai import CoordDurability
from coord.testing import crash_everywhere
from tests.support.chat import Site
from tests.support.model_api import openai_client

pytestmark = pytest.mark.slow

TEA = {"item": "tea"}
BEFORE = ["Let me look. ", ("price", TEA, "cheap"), "Shall I order? "]
ASKED = [*BEFORE, ("buy", TEA, "approval-requested")]
BOUGHT = [*BEFORE, ("buy", TEA, "bought"), "That is all. "]
SCRIPT = [("Let me look.", "price"), ("Shall I order?", "buy"), ("That is all.", "")]


class Shop:
    def __init__(self, cluster, framework, user_approvals=("buy",)):
        self.prompts, self.bought = [], []
        self.client = openai_client(httpx2.MockTransport(self.complete))
        agent, assistant = Agent(), getattr(self, framework)()

        @chat_task(agent, conversations="shop", user_approvals=user_approvals)
        async def reply(ctx, turn):
            await turn.run(assistant)

        self.site, self.workers = Site(reply), cluster.work(agent)

    async def price(self, item: str) -> str:
        return "cheap"

    async def buy(self, item: str) -> str:
        self.bought.append(item)
        return "bought"

    async def model(self, messages):
        """Yield (word, "") and then ("", tool)."""
        self.prompts.append(messages)
        text, tool = SCRIPT[sum(one["role"] == "tool" for one in messages)]
        for word in text.split():
            yield f"{word} ", ""
            await asyncio.sleep(1)
        if tool:
            yield "", tool

    def complete(self, request):
        def event(**choice):
            header = {"id": "c", "created": 1, "model": "test", "object": "chat.completion.chunk"}
            return (
                f"data: {json.dumps(header | {'choices': [{'index': 0, **choice}]})}\n\n".encode()
            )

        async def events():
            async for word, tool in self.model(json.loads(request.content)["messages"]):
                function = {"name": tool, "arguments": json.dumps(TEA)}
                call = {"index": 0, "id": tool, "type": "function", "function": function}
                yield event(delta={"tool_calls": [call]} if tool else {"content": word})
            yield event(delta={}, finish_reason="stop")

        return httpx2.Response(200, headers={"content-type": "text/event-stream"}, content=events())

    def pydantic_ai(self):
        return pydantic_ai.Agent(
            OpenAIChatModel("test", provider=OpenAIProvider(openai_client=self.client)),
            name="shop",
            system_prompt="Sell.",
            tools=[self.price, pydantic_ai.Tool(self.buy, requires_approval=True)],
            capabilities=[CoordDurability(stream=True)],
        )

    def openai_agents(self):
        tool, model = agents.function_tool, agents.OpenAIChatCompletionsModel("test", self.client)
        tools = [tool(self.price), tool(self.buy, needs_approval=True)]
        return agents.Agent(name="shop", instructions="Sell.", model=model, tools=tools)

    def langgraph(self):
        async def think(state):
            prompt = [("system", "Sell."), *state["messages"]]
            return {"messages": [await ChatModel(shop=self).ainvoke(prompt)]}

        async def act(state):
            (call,) = state["messages"][-1].tool_calls
            asks = call["name"] == "buy"
            decision = interrupt({"action_requests": [call]})["decisions"][0] if asks else {}
            output = decision.get("message") or await getattr(self, call["name"])(**call["args"])
            return {"messages": [ToolMessage(output, tool_call_id=call["id"])]}

        async def route(state):
            return "act" if state["messages"][-1].tool_calls else END

        graph = StateGraph(MessagesState).add_node(think).add_node(act).add_edge(START, "think")
        return graph.add_conditional_edges("think", route).add_edge("act", "think").compile()


class ChatModel(BaseChatModel):
    shop: Any

    @property
    def _llm_type(self):
        return "scripted"

    def _generate(self, *args, **options):
        raise NotImplementedError

    async def _astream(self, messages, *args, **options):
        async for word, tool in self.shop.model(convert_to_openai_messages(messages)):
            calls = [{"id": tool, "name": tool, "args": TEA}] if tool else []
            yield ChatGenerationChunk(message=AIMessageChunk(word, tool_calls=calls))


each_framework = pytest.mark.parametrize("framework", ["pydantic_ai", "openai_agents", "langgraph"])


@each_framework
async def test_text_tools_and_an_approval_survive_kills(cluster, framework):
    shop = Shop(cluster, framework)
    call = shop.site.say("tea")
    await call.sees("Shall ")
    shop.workers.kill()
    assert (await call).shown == ASKED
    await cluster.advance(days=2)
    call = shop.site.post(await shop.site.decided(True))
    await call.sees("That ")
    shop.workers.kill()
    assert (await call).shown == BOUGHT
    assert (shop.bought, len(shop.prompts)) == (["tea"], 5)
    await shop.site.say("thanks")
    assert await shop.site.answers() == [BOUGHT, BOUGHT[-1:]]
    told = [one["content"] for one in shop.prompts[-1] if one.get("content")]
    assert "|".join(told) == (
        "Sell.|tea|Let me look. |cheap|Shall I order? |bought|That is all. |thanks"
    )


@each_framework
@pytest.mark.parametrize("how", ["output-denied", "output-error"])
async def test_the_conversation_continues_after_a_denial_or_a_stop(cluster, framework, how):
    shop = Shop(cluster, framework)
    await shop.site.say("tea")
    await (shop.site.decide(False) if how == "output-denied" else shop.site.stop())
    assert (await shop.site.say("thanks")).shown == BOUGHT[-1:]
    assert (await shop.site.answers())[0][:4] == [*BEFORE, ("buy", TEA, how)]
    assert shop.bought == []


@each_framework
async def test_by_default_an_operator_approves_a_tool(cluster, framework):
    shop = Shop(cluster, framework, user_approvals=())
    call = shop.site.say("tea")
    await call.sees("requested")
    await cluster.client.tasks.decide(call.events[0]["messageId"], "buy", approve=True)
    approval = "approval", {"name": "buy", "state": "approved"}
    assert (await call).shown == [*BOUGHT[:-1], approval, BOUGHT[-1]]


async def test_a_graph_with_a_thread_and_a_plain_interrupt(cluster):
    async def ask(state):
        return {"messages": [("ai", f"{interrupt('Sure?')} {len(state['messages'])}")]}

    agent, graph = Agent(), StateGraph(MessagesState).add_node(ask).add_edge(START, "ask").compile()

    @chat_task(agent, conversations="reply", user_approvals=["interrupt"])
    async def reply(ctx, turn):
        await turn.run(graph, thread_id=turn.conversation)

    cluster.work(agent)
    site = Site(reply)
    for verdict, text in (True, "True 1"), (False, "False 3"):
        assert (await site.say(text)).shown == [("interrupt", "Sure?", "approval-requested")]
        assert (await site.decide(verdict)).shown[1:] == [text]


@each_framework
@pytest.mark.long
@pytest.mark.timeout(900)
async def test_sweep_of_crashes(framework):
    async def scenario(cluster):
        site = Shop(cluster, framework).site
        assert (await site.say("tea")).shown == ASKED
        assert (await site.decide(True)).shown == BOUGHT

    assert await crash_everywhere(scenario) > 10


@each_framework
async def test_a_paused_turn_calls_no_model_and_keeps_its_text(cluster, framework):
    shop, tasks = Shop(cluster, framework), cluster.client.tasks
    call = shop.site.say("tea")
    await call.sees("Let ")
    (turn,) = await tasks.list()
    await tasks.pause(turn.task_id)
    await cluster.advance(60)
    assert (len(shop.prompts), (await tasks.get(turn.task_id)).state.name) == (1, "SUSPENDED")
    await tasks.resume(turn.task_id)
    assert (await call).shown == ASKED
    assert (await shop.site.decide(True)).shown == BOUGHT
    assert len(shop.prompts) == 3
