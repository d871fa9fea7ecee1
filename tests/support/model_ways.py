"""Every way to call a model from a handler: the metered clients and the three adapters."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import cached_property
from typing import Any

import agents
import anthropic
import openai
import pydantic_ai
from google import genai
from langchain_anthropic import ChatAnthropic
from langchain_openai import ChatOpenAI
from langgraph.graph import START, MessagesState, StateGraph
from pydantic_ai.models.anthropic import AnthropicModel
from pydantic_ai.models.openai import OpenAIResponsesModel
from pydantic_ai.providers.anthropic import AnthropicProvider
from pydantic_ai.providers.openai import OpenAIProvider

from agentnode import Context
from coord.integrations.langgraph import run_graph
from coord.integrations.openai_agents import run_agent
from coord.integrations.pydantic_ai import CoordDurability
from coord.integrations.usage import metered

GPT, CLAUDE, GEMINI = "gpt-4.1", "claude-sonnet-4-6", "gemini-2.5-flash"
ASYNC = ("openai", "anthropic", "gemini")
STREAMED = ("openai_stream", "responses_stream", "anthropic_stream", "gemini_stream")
BLOCKING = ("openai_blocking", "anthropic_blocking_stream", "gemini_blocking")
ADAPTERS = (
    "pydantic_openai",
    "pydantic_anthropic",
    "openai_agents",
    "langgraph_openai",
    "langgraph_anthropic",
)
WAYS = (*ASYNC, *STREAMED, *BLOCKING, *ADAPTERS)


def _chat(prompt: str) -> list[Any]:
    return [{"role": "user", "content": prompt}]


class Ways:
    """Each way is a method that returns the answer to a prompt, and charges the budget "tokens".
    `http` and `blocking_http` are clients of httpx or httpx2. The OpenAI and Anthropic clients
    retry `retries` times. With `twice`, the adapters get metered clients."""

    def __init__(
        self, url: str, http: Any, blocking_http: Any, *, retries: int = 0, twice: bool = False
    ) -> None:
        self._url, self._http, self._blocking_http, self._twice = url, http, blocking_http, twice
        self._options = {"base_url": url, "api_key": "dummy", "max_retries": retries}
        self._options["timeout"] = 300  # or Anthropic's client replaces that of a stream
        self._openai = openai.AsyncOpenAI(http_client=http, **self._options)
        self._anthropic = anthropic.AsyncAnthropic(http_client=http, **self._options)
        self.gpt, self.claude = metered(self._openai, "tokens"), metered(self._anthropic, "tokens")
        if twice:
            self._openai, self._anthropic = self.gpt, self.claude

    async def ask(self, ctx: Context, way: str, prompt: str) -> str:
        if way in ADAPTERS:
            return await getattr(self, way)(ctx, prompt)
        return await ctx.step(lambda: self.call(way, prompt), key="ask")

    def call(self, way: str, prompt: str) -> Awaitable[str]:
        """Call a client, without a step."""
        method: Callable[[str], Any] = getattr(self, way)
        return asyncio.to_thread(method, prompt) if way in BLOCKING else method(prompt)

    @cached_property
    def google(self) -> genai.Client:
        options = genai.types.HttpOptions(
            base_url=self._url,
            httpx_client=self._blocking_http,
            httpx_async_client=self._http,
        )
        return metered(genai.Client(api_key="dummy", http_options=options), "tokens")

    async def openai(self, prompt: str) -> str:
        response = await self.gpt.chat.completions.create(model=GPT, messages=_chat(prompt))
        return response.choices[0].message.content

    async def openai_stream(self, prompt: str) -> str:
        chunks = await self.gpt.chat.completions.create(
            model=GPT, messages=_chat(prompt), stream=True
        )
        return "".join([one.choices[0].delta.content or "" async for one in chunks])

    async def responses_stream(self, prompt: str) -> str:
        events = await self.gpt.responses.create(model=GPT, input=prompt, stream=True)
        return "".join([getattr(one, "delta", "") async for one in events])

    def openai_blocking(self, prompt: str) -> str:
        client = metered(openai.OpenAI(http_client=self._blocking_http, **self._options), "tokens")
        return client.responses.create(model=GPT, input=prompt).output_text

    async def anthropic(self, prompt: str) -> str:
        reply = await self.claude.messages.create(
            model=CLAUDE, messages=_chat(prompt), max_tokens=99
        )
        return reply.content[0].text

    async def anthropic_stream(self, prompt: str) -> str:
        request = {"model": CLAUDE, "messages": _chat(prompt), "max_tokens": 99}
        async with self.claude.messages.stream(**request) as stream:
            return await stream.get_final_text()

    def anthropic_blocking_stream(self, prompt: str) -> str:
        client = anthropic.Anthropic(http_client=self._blocking_http, **self._options)
        request = {"model": CLAUDE, "messages": _chat(prompt), "max_tokens": 99}
        with metered(client, "tokens").messages.stream(**request) as stream:
            return stream.get_final_text()

    async def gemini(self, prompt: str) -> str:
        return (await self.google.aio.models.generate_content(model=GEMINI, contents=prompt)).text

    async def gemini_stream(self, prompt: str) -> str:
        chunks = await self.google.aio.models.generate_content_stream(model=GEMINI, contents=prompt)
        return "".join([one.text async for one in chunks])

    def gemini_blocking(self, prompt: str) -> str:
        return self.google.models.generate_content(model=GEMINI, contents=prompt).text

    async def pydantic_openai(self, _: Context, prompt: str) -> str:
        model = OpenAIResponsesModel(GPT, provider=OpenAIProvider(openai_client=self._openai))
        return await self._pydantic(model, prompt, stream=False)

    async def pydantic_anthropic(self, _: Context, prompt: str) -> str:
        provider = AnthropicProvider(anthropic_client=self._anthropic)
        return await self._pydantic(AnthropicModel(CLAUDE, provider=provider), prompt, stream=True)

    async def _pydantic(self, model: Any, prompt: str, *, stream: bool) -> str:
        durability = CoordDurability(budget="tokens", stream=stream)
        agent = pydantic_ai.Agent(model, name="a", capabilities=[durability])
        return (await agent.run(prompt, model_settings={"max_tokens": 99})).output

    async def openai_agents(self, _: Context, prompt: str) -> str:
        agent = agents.Agent(name="a", model=agents.OpenAIResponsesModel(GPT, self._openai))
        return (await run_agent(agent, prompt, budget="tokens")).final_output

    async def langgraph_openai(self, ctx: Context, prompt: str) -> str:
        model = ChatOpenAI(
            model=GPT,
            api_key="dummy",
            stream_usage=True,
            http_client=self._blocking_http,
            root_async_client=self._openai,
            async_client=self._openai.chat.completions,
        )
        return await self._graph(ctx, model, prompt)

    async def langgraph_anthropic(self, ctx: Context, prompt: str) -> str:
        model = ChatAnthropic(model=CLAUDE, api_key="dummy", base_url=self._url, max_tokens=99)
        vars(model)["_async_client"] = self._anthropic  # it has no argument for a client
        return await self._graph(ctx, model, prompt)

    async def _graph(self, ctx: Context, model: Any, prompt: str) -> str:
        async def node(state: MessagesState) -> dict[str, Any]:
            return {"messages": [await model.ainvoke(state["messages"])]}

        graph = StateGraph(MessagesState).add_node(node).add_edge(START, "node").compile()
        output = await run_graph(ctx, graph, {"messages": [("user", prompt)]}, budget="tokens")
        return str(output["messages"][-1].text)
