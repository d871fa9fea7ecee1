"""Ordinary programs and responses for which a meter easily records a wrong amount."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Any

import pytest

from tests.support.extras import needs_extra

needs_extra("model-tests", "langgraph", "openai-agents", "pydantic-ai")

import agents
import openai
from langchain_core.caches import InMemoryCache
from structlog.testing import capture_logs

from agentnode import Agent, Context, Retry, TaskFailedError
from coord.client import Budget
from coord.integrations.model_calls import threads
from coord.integrations.openai_agents import run_agent
from coord.integrations.usage import charge_usage, metered, rate_limits
from coord.testing import LocalCluster
from tests.adapters.model_clients.test_metered import QUESTION, Outcome, Provider, ask, in_step, run
from tests.support.model_api import BASE_URL
from tests.support.model_ways import GEMINI, GPT
from tests.support.provider_formats import TEXT, event

pytestmark = pytest.mark.slow

CALL = (100, 20)


async def in_node(body: Callable[[Context, Any], Awaitable[Any]]) -> Outcome:
    """Run `body` in the node of a graph, with a LangChain model."""
    ways = Provider().ways()
    graph = ways._graph

    class Node:
        def __init__(self, ctx: Context, model: Any) -> None:
            self.ainvoke = lambda _: body(ctx, model)

    ways._graph = lambda ctx, model, prompt: graph(ctx, Node(ctx, model), prompt)
    return await ask(ways, "langgraph_openai")


async def test_a_call_by_hand_during_the_stream_of_an_adapter_counts_once() -> None:
    plain = Provider().openai()

    async def body(ctx: Context, model: Any) -> str:
        async for chunk in model.astream("Hi"):
            if chunk.text == ".":
                charge_usage(ctx, "tokens", await plain.responses.create(model=GPT, input="Safe?"))
        return "done"

    seen = await in_node(body)
    assert (seen.result, seen.calls, seen.spent) == ("done", [CALL] * 2, 240)


async def test_answers_from_langchains_cache_are_free() -> None:
    async def body(_: Context, model: Any) -> Any:
        model.cache = InMemoryCache()
        return [await model.ainvoke("Hi") for _ in range(3)][-1]

    seen = await in_node(body)
    assert (seen.result, seen.calls, seen.spent) == (TEXT, [CALL], 120)


async def until_finished(llm: Any) -> str:
    text = ""
    async with await llm.chat.completions.create(**QUESTION, stream=True) as chunks:
        async for chunk in chunks:
            if chunk.choices[0].finish_reason:
                return text
            text += chunk.choices[0].delta.content
    return "no finish reason"


@pytest.mark.parametrize(
    ("change", "calls"),
    [
        ("ok", [CALL]),
        (lambda pieces: [bytes([one]) for one in b"".join(pieces)], [CALL]),
        (lambda pieces: pieces[:-2], [(0, 0)]),  # a server without usage and without [DONE]
    ],
)
async def test_a_stream_that_is_left_at_its_finish_reason(change: Any, calls: list[Any]) -> None:
    llm = metered(Provider(change).openai(), "tokens")
    seen = await in_step(lambda _: until_finished(llm))
    assert (seen.result, seen.calls) == (TEXT, calls)


async def test_rate_limits_adds_no_estimate_to_a_finished_stream() -> None:
    llm = Provider().openai()

    async def body(ctx: Context) -> None:
        with rate_limits():
            await until_finished(llm)
        ctx.charge("tokens", 120)

    seen = await in_step(body)
    assert (seen.calls, seen.spent) == ([], 120)


async def test_a_prompt_that_gemini_blocks_is_billed_its_usage() -> None:
    usage = {"promptTokenCount": 100, "totalTokenCount": 100}
    blocked = event({"promptFeedback": {"blockReason": "SAFETY"}, "usageMetadata": usage})
    models = Provider(lambda _: [blocked]).ways().google.aio.models

    async def body(_: Context) -> None:
        async for _chunk in await models.generate_content_stream(model=GEMINI, contents="Hi"):
            pass

    seen = await in_step(body)
    assert (seen.calls, seen.spent) == ([(100, 0)], 100)


async def test_a_huge_response_is_not_priced_as_the_model_of_its_tool() -> None:
    def with_image(pieces: list[bytes]) -> list[bytes]:
        whole = json.loads(pieces[0])
        whole["output"].append({"type": "image_generation_call", "result": "A" * 5_000_000})
        del whole["tools"]
        whole["tools"] = [{"type": "image_generation", "model": "gpt-image-1"}]
        return [json.dumps(whole).encode()]

    llm = metered(Provider("ok", with_image).openai())

    async def body(_: Context) -> None:
        for prompt in "Write", "Draw":
            await llm.responses.create(model=GPT, input=prompt)

    small, huge = (await in_step(body)).usd
    assert small == huge > 0


async def test_the_model_attribute_of_a_wrapper_need_not_be_a_name() -> None:
    inner = agents.OpenAIResponsesModel(GPT, Provider().openai())

    class Wrapper(agents.Model):
        model, get_response, stream_response = inner, inner.get_response, inner.stream_response

    async def body(_: Context) -> str:
        return (await run_agent(agents.Agent(name="a", model=Wrapper()), "Hi")).final_output

    seen = await run(body)
    assert (seen.result, seen.calls) == (TEXT, [CALL])


async def test_a_call_without_a_budget_in_a_pool_gets_a_warning() -> None:
    options = {"base_url": BASE_URL, "api_key": "dummy"}
    client = metered(openai.OpenAI(http_client=Provider().blocking_http, **options))
    ask_model = partial(client.responses.create, model=GPT, input="Hi")
    threads._warn_of_thread.cache_clear()

    async def in_pool() -> None:
        for _ in range(2):
            await asyncio.get_running_loop().run_in_executor(pool, ask_model)

    async def body(ctx: Context) -> list[str]:
        with capture_logs() as logs:
            await ctx.step(in_pool)
        return [one["event"] for one in logs if one["log_level"] == "warning"]

    with ThreadPoolExecutor(1) as pool:
        pool.submit(int).result()
        (warning,) = (await run(body)).result
    assert "thread pool" in warning


@pytest.mark.parametrize(("recovers", "spent"), [(True, [0, 1, 3]), (False, [0, 0, 0])])
async def test_a_task_that_succeeds_without_its_model_pays_its_other_budgets(
    recovers: bool, spent: list[int]
) -> None:
    agent, llm = Agent(), Provider(503).openai()

    @agent.task(limits={"tokens": 2_000, "emails": 1}, retry=Retry(1))
    async def notify(ctx: Context) -> None:
        async with ctx.limit("texts", cost=3):
            with suppress(*[openai.APIError] * recovers), rate_limits():
                await llm.chat.completions.create(**QUESTION)

    async with LocalCluster() as cluster:
        limits, names = cluster.client.limits, ("tokens", "emails", "texts")
        for name in names:
            await limits.set(name, budget=Budget(10_000))
        cluster.work(agent)
        with suppress(TaskFailedError):
            await (await notify.submit()).result()
        assert [(await limits.get(name)).spent for name in names] == spent
