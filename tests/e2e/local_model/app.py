"""An application that calls the server at MODEL_URL with each client and each adapter."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from typing import Any

import agents
import anthropic
import openai
import pydantic_ai
from langchain_anthropic import ChatAnthropic
from langchain_openai import ChatOpenAI
from langgraph.graph import START, MessagesState, StateGraph
from pydantic_ai.models.anthropic import AnthropicModel
from pydantic_ai.models.openai import OpenAIChatModel, OpenAIResponsesModel
from pydantic_ai.providers.anthropic import AnthropicProvider
from pydantic_ai.providers.openai import OpenAIProvider

from agentnode import Agent, Context, Retry
from agentnode.base.spending import Spending
from coord.integrations.langgraph import run_graph, usage
from coord.integrations.openai_agents import run_agent
from coord.integrations.pydantic_ai import CoordDurability
from coord.integrations.usage import metered
from tests.support.waiting import eventually

MODEL, PROMPT = "local", "What is the capital of France?"
MESSAGES: Any = [{"role": "user", "content": PROMPT}]
ANTHROPIC: Any = {"base_url": os.environ["MODEL_URL"], "api_key": "unused", "max_retries": 0}
OPENAI: Any = {**ANTHROPIC, "base_url": f"{ANTHROPIC['base_url']}/v1"}

if os.environ.get("PLANTED_BUG") == "no usage":
    usage._is_chat_openai = lambda _: False  # a graph does not ask for the usage of a stream
if os.environ.get("PLANTED_BUG") == "no estimates":
    _add_call = Spending.add_call  # the cluster learns only of billed calls, which have no kind
    Spending.add_call = lambda self, call, **how: "kind" in call or _add_call(self, call, **how)

agent = Agent()


def _create(api: str, budget: str, *, is_async: bool, stream: bool, tokens: int) -> Any:
    request = {"model": MODEL, "stream": stream}
    if api == "messages":
        claude = (anthropic.AsyncAnthropic if is_async else anthropic.Anthropic)(**ANTHROPIC)
        return metered(claude, budget).messages.create(
            messages=MESSAGES, max_tokens=tokens, **request
        )
    gpt = metered((openai.AsyncOpenAI if is_async else openai.OpenAI)(**OPENAI), budget)
    if api == "responses":
        return gpt.responses.create(input=PROMPT, max_output_tokens=tokens, **request)
    return gpt.chat.completions.create(messages=MESSAGES, max_tokens=tokens, **request)


async def client(ctx: Context, api: str, budget: str, stream: bool, tokens: int) -> None:
    async def call() -> None:
        reply = await _create(api, budget, is_async=True, stream=stream, tokens=tokens)
        if stream:
            async for _ in reply:
                pass

    await ctx.step(call)


async def blocking(ctx: Context, api: str, budget: str, stream: bool, tokens: int) -> None:
    def call() -> None:
        reply = _create(api, budget, is_async=False, stream=stream, tokens=tokens)
        for _ in reply if stream else ():
            pass

    await ctx.step(lambda: asyncio.to_thread(call), key="call")


async def pydantic(_: Context, api: str, budget: str, stream: bool, tokens: int) -> None:
    if api == "messages":
        provider = AnthropicProvider(anthropic_client=anthropic.AsyncAnthropic(**ANTHROPIC))
        model = AnthropicModel(MODEL, provider=provider)
    else:
        kind = OpenAIChatModel if api == "chat" else OpenAIResponsesModel
        model = kind(MODEL, provider=OpenAIProvider(openai_client=openai.AsyncOpenAI(**OPENAI)))
    durability = CoordDurability(budget=budget, stream=stream)
    assistant = pydantic_ai.Agent(model, name="assistant", capabilities=[durability])
    await assistant.run(PROMPT, model_settings={"max_tokens": tokens})


async def openai_agents(_: Context, api: str, budget: str, stream: bool, tokens: int) -> None:
    kind = agents.OpenAIChatCompletionsModel if api == "chat" else agents.OpenAIResponsesModel
    model, settings = (
        kind(MODEL, openai.AsyncOpenAI(**OPENAI)),
        agents.ModelSettings(max_tokens=tokens),
    )
    assistant = agents.Agent(name="assistant", model=model, model_settings=settings)
    await run_agent(assistant, PROMPT, budget=budget, stream=stream)


async def langgraph(ctx: Context, api: str, budget: str, stream: bool, tokens: int) -> None:
    kind, options = (ChatOpenAI, OPENAI) if api == "chat" else (ChatAnthropic, ANTHROPIC)
    model = kind(model=MODEL, max_tokens=tokens, **options)

    async def node(state: MessagesState) -> dict[str, Any]:
        return {"messages": [await model.ainvoke(state["messages"])]}

    graph = StateGraph(MessagesState).add_node(node).add_edge(START, "node").compile()
    await run_graph(ctx, graph, {"messages": MESSAGES}, budget=budget, stream=stream)


CALLERS = {one.__name__: one for one in (client, blocking, pydantic, openai_agents, langgraph)}


@agent.task(retry=Retry(1))
async def ask(ctx: Context, way: str, budget: str, tokens: int) -> None:
    caller, api, form = way.split("-")
    await CALLERS[caller](ctx, api, budget, form == "streamed", tokens)


@agent.task(retry=Retry(1))
async def ask_and_confirm(ctx: Context, way: str, budget: str, tokens: int) -> None:
    """Once the test has seen the request, confirm that the cluster has its start too. A journal
    write carries it at the latest."""

    async def seen() -> None:
        await eventually(Path(f"{budget}.seen").exists, 600)

    async def confirm() -> None:
        await ctx.step(seen)
        Path(f"{budget}.confirmed").touch()  # noqa: ASYNC240

    caller, api, form = way.split("-")
    await asyncio.gather(CALLERS[caller](ctx, api, budget, form == "streamed", tokens), confirm())
