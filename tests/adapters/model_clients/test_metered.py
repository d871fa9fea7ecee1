"""Each request of the real clients ends as billed, rejected or unknown, on every path."""

from __future__ import annotations

import asyncio
import gc
import gzip
import json
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

import pytest

from tests.support.extras import needs_extra

needs_extra("model-tests", "langgraph", "openai-agents", "pydantic-ai")

import agents
import httpx
import httpx2
import openai
import pydantic_ai
from google import genai
from langgraph.config import get_config
from pydantic_ai.messages import ModelResponse, TextPart
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.models.test import TestModel as ToolCaller
from pydantic_ai.providers.openai import OpenAIProvider
from pydantic_ai.usage import RequestUsage

from agentnode import Agent, Context, Retry, TaskFailedError
from coord.client import Budget, TaskState
from coord.integrations.model_calls import prices
from coord.integrations.openai_agents import run_agent
from coord.integrations.pydantic_ai import CoordDurability
from coord.integrations.usage import charge_usage, metered, rate_limits, set_price
from coord.testing import LocalCluster
from tests.support.model_api import BASE_URL
from tests.support.model_ways import ADAPTERS, ASYNC, BLOCKING, CLAUDE, GPT, STREAMED, WAYS, Ways
from tests.support.provider_formats import TEXT, event
from tests.support.scripted_provider import Provider

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:Model '.*' is deprecated")]

ESTIMATE = 2_000
QUESTION = {"model": GPT, "messages": [{"role": "user", "content": "Hi"}]}
TOO_LARGE = "Request too large for gpt-4.1 on tokens per min (TPM): Limit 30000, Requested 41000."


@dataclass
class Outcome:
    result: Any
    calls: list[tuple[int, int]]  # the tokens of each call; an unknown one has none
    usd: list[float | None]
    spent: int
    other: int
    minutes: float
    rejected: int


async def run(body: Callable[[Context], Awaitable[Any]], attempts: int = 1, **task: Any) -> Outcome:
    agent = Agent()

    @agent.task(limits={"tokens": ESTIMATE, "other": 1}, retry=Retry(attempts), **task)
    async def work(ctx: Context) -> Any:
        return await body(ctx)

    async with LocalCluster() as cluster:
        limits, began = cluster.client.limits, cluster.now
        for name in "tokens", "other":
            await limits.set(name, budget=Budget(10_000_000))
        cluster.work(agent)
        handle = await work.submit()
        try:
            result = await handle.result()
        except TaskFailedError as error:
            result = error
        minutes = (cluster.now - began).total_seconds() / 60
        await cluster.advance(seconds=5)
        calls = await cluster.client.history.model_calls(handle.task_id)
        tokens = [(one.input_tokens, one.output_tokens) for one in calls]
        spent = [(await limits.get(name)).spent for name in ("tokens", "other")]
        rejected = (await cluster.client.history.cost()).total.rejected_calls
        return Outcome(result, tokens, [one.usd for one in calls], *spent, minutes, rejected)


async def ask(ways: Ways, way: str, **options: Any) -> Outcome:
    return await run(lambda ctx: ways.ask(ctx, way, "Hi"), **options)


async def in_step(body: Callable[[Context], Awaitable[Any]]) -> Outcome:
    return await run(lambda ctx: ctx.step(lambda: body(ctx), key="ask"))


def replacing(old: str, new: object) -> Callable[[list[bytes]], list[bytes]]:
    """Put the fields of `new` before `old` in an answer."""
    fields = f"{json.dumps(new)[1:-1]}, {old}".encode()
    return lambda pieces: [one.replace(old.encode(), fields) for one in pieces]


@pytest.mark.parametrize("way", WAYS)
async def test_an_answer_is_billed_once(way: str) -> None:
    seen = await ask(Provider().ways(twice=True), way)
    assert (seen.result, seen.calls, seen.spent) == (TEXT, [(100, 20)], 120)
    assert seen.usd[0] > 0


@pytest.mark.parametrize("way", ["openai_stream", "openai_blocking", "gemini", "gemini_blocking"])
async def test_httpx_is_observed_like_httpx2(way: str) -> None:
    provider = Provider(library=httpx)
    ways = Provider().ways()
    ways._http, ways._blocking_http = provider.http, provider.blocking_http
    ways.gpt = metered(provider.openai(), "tokens")
    seen = await ask(ways, way)
    assert (seen.calls, seen.spent, len(provider.requests)) == ([(100, 20)], 120, 1)


@pytest.mark.parametrize("way", WAYS)
async def test_an_outage_costs_nothing(way: str) -> None:
    ways = Provider(503, "refuse").ways()

    async def impatient(ctx: Context) -> str:
        with ctx.retrying(Retry(1)):
            return await ways.ask(ctx, way, "Hi")

    seen = await run(impatient, attempts=2)
    assert isinstance(seen.result, TaskFailedError)
    assert (seen.calls, seen.spent, seen.rejected) == ([], 0, 2)


@pytest.mark.parametrize("way", ["openai", "anthropic_stream", *ADAPTERS])
async def test_each_retry_of_a_client_is_a_request(way: str) -> None:
    seen = await ask(Provider("timeout", 503, "ok").ways(retries=2), way)
    assert (seen.result, sorted(seen.calls)) == (TEXT, [(0, 0), (100, 20)])
    assert (seen.spent, seen.rejected) == (ESTIMATE + 120, 1)


@pytest.mark.parametrize("way", [*ASYNC, *STREAMED, *ADAPTERS])
async def test_a_stopped_request_is_unknown(way: str) -> None:
    seen = await ask(Provider("hang").ways(), way, attempt_timeout_ms=5_000)
    assert (seen.calls, seen.usd, seen.spent) == ([(0, 0)], [None], ESTIMATE)


@pytest.mark.parametrize("way", [*ASYNC, *BLOCKING, *ADAPTERS])
async def test_a_rate_limit_is_waited_out_without_an_attempt(way: str) -> None:
    seen = await ask(Provider(429, "ok").ways(), way)
    assert (seen.result, seen.calls, seen.spent) == (TEXT, [(100, 20)], 120)
    assert seen.minutes >= 10


@pytest.mark.parametrize("way", ["openai", "pydantic_openai", "openai_agents", "langgraph_openai"])
async def test_a_request_that_can_never_fit_is_sent_once(way: str) -> None:
    provider = Provider(429, message=TOO_LARGE)
    seen = await ask(provider.ways(retries=2), way, attempts=5)
    assert TOO_LARGE in str(seen.result)
    assert (len(provider.requests), seen.spent) == (1, 0)


async def test_the_application_can_still_catch_a_rate_limit() -> None:
    ways = Provider(429, "ok").ways()

    async def body(_: Context) -> str:
        try:
            return await ways.openai("Hi")
        except openai.RateLimitError:
            return await ways.anthropic("Hi")

    seen = await in_step(body)
    assert (seen.result, seen.spent, round(seen.minutes)) == (TEXT, 120, 0)


@pytest.mark.parametrize(("events", "calls"), [(0, []), (3, [(0, 0)])])
async def test_an_overload_in_a_stream_is_waited_out(events: int, calls: list[Any]) -> None:
    error = event({"type": "error", "error": {"type": "overloaded_error"}})
    provider = Provider(lambda pieces: [*pieces[:events], error], "ok")
    seen = await ask(provider.ways(), "anthropic_stream")
    assert (seen.result, sorted(seen.calls)) == (TEXT, [*calls, (100, 20)])


SEARCH = {"type": "web_search_call", "id": "w", "status": "completed"}
SEARCHES = [{**SEARCH, "action": {"type": one, "query": "q"}} for one in ("search", "open_page")]


async def test_searches_and_the_served_tier_have_one_price() -> None:
    def answer(pieces: list[bytes]) -> list[bytes]:
        items = f'"output": [{json.dumps(SEARCHES * 2)[1:-1]}, {{'.encode()
        pieces = replacing('"output"', {"service_tier": "priority"})(pieces)
        return [one.replace(b'"output": [{', items) for one in pieces]

    provider = Provider(answer)

    async def by_hand(ctx: Context) -> None:
        charge_usage(ctx, None, await provider.openai().responses.create(model=GPT, input="Hi"))

    ways = ["responses_stream", "openai_blocking", "pydantic_openai", "openai_agents"]
    seen = [await in_step(by_hand), *[await ask(provider.ways(), one) for one in ways]]
    assert [one.usd for one in seen] == [[pytest.approx(0.02 + 100 * 3.5e-6 + 20 * 14e-6)]] * 5


@pytest.mark.parametrize("way", [one for one in WAYS if "anthropic" in one])
async def test_anthropics_searches_and_compaction_have_one_price(way: str) -> None:
    plain = {"cache_creation_input_tokens": 0, "cache_read_input_tokens": 0, "model": CLAUDE}
    usage = {"server_tool_use": {"web_search_requests": 3, "web_fetch_requests": 0}}
    usage["iterations"] = [
        {"type": "compaction", "input_tokens": 900, "output_tokens": 80, **plain},
        {"type": "message", "input_tokens": 100, "output_tokens": 20, **plain},
    ]
    seen = await ask(Provider(replacing('"output_tokens": 20', usage)).ways(), way)
    assert (seen.usd, seen.spent) == ([pytest.approx(0.03 + 1_000 * 3e-6 + 100 * 15e-6)], 1_100)


@pytest.mark.parametrize("way", ["openai", "openai_stream", "anthropic_blocking_stream", "gemini"])
async def test_a_compressed_answer_in_small_pieces(way: str) -> None:
    def compressed(pieces: list[bytes]) -> list[bytes]:
        data = gzip.compress(b"".join(pieces))
        return [data[at : at + 7] for at in range(0, len(data), 7)]

    seen = await ask(Provider(compressed).ways(), way)
    assert (seen.result, seen.calls) == (TEXT, [(100, 20)])


async def test_running_totals_count_once_even_if_each_is_passed_to_charge_usage() -> None:
    def repeating(pieces: list[bytes]) -> list[bytes]:
        usage = '{{"prompt_tokens": 100, "completion_tokens": {}}}'
        return [one.replace(b"null", usage.format(n).encode()) for n, one in enumerate(pieces)]

    llm = metered(Provider(repeating).openai(), "tokens")

    async def body(ctx: Context) -> None:
        with rate_limits():
            async for chunk in await llm.chat.completions.create(**QUESTION, stream=True):
                charge_usage(ctx, {"tokens": sum, "other": sum}, chunk.usage, model=chunk.model)

    seen = await in_step(body)
    assert (seen.calls, seen.spent, seen.other) == ([(100, 20)], 120, 120)


@pytest.mark.parametrize("budget", [None, "tokens"])
@pytest.mark.parametrize("part", [lambda one: one, lambda one: one.usage.model_dump()])
async def test_charge_usage_counts_only_what_is_not_metered(budget: str | None, part: Any) -> None:
    plain = Provider().openai()
    llm = metered(metered(plain, budget)).with_options(timeout=9)

    async def body(ctx: Context) -> None:
        for client in llm, plain, llm:
            with rate_limits():
                response = await client.chat.completions.create(**QUESTION)
            charge_usage(ctx, "tokens", part(response))

    seen = await in_step(body)
    assert (seen.calls, seen.spent) == ([(100, 20)] * 3, 360)


@pytest.mark.parametrize("charges_again", [False, True])
async def test_a_run_counts_a_call_once(charges_again: bool) -> None:
    llm = metered(Provider().openai(), "tokens")

    async def question() -> dict[str, Any]:
        return (await llm.chat.completions.create(**QUESTION)).usage.model_dump()

    async def body(ctx: Context) -> None:
        usage = await ctx.step(question)
        if charges_again:
            charge_usage(ctx, "tokens", usage)
        await ctx.sleep(60_000)

    seen = await run(body)
    assert (seen.calls, seen.spent) == ([(100, 20)], 120)
    assert ("ReplayError: charge_usage" in str(seen.result)) == charges_again


async def test_an_equal_call_in_another_step_is_not_mistaken_for_a_metered_one() -> None:
    ways = Provider().ways()

    async def body(ctx: Context) -> None:
        await ways.ask(ctx, "openai", "Hi")
        usage = {"input_tokens": 100, "output_tokens": 20}
        await ctx.step(lambda: charge_usage(ctx, "tokens", usage), key="other")

    assert (await run(body)).spent == 240


@pytest.mark.parametrize(
    ("action", "calls", "spent"),
    [(503, [], 0), ("refuse", [], 0), ("timeout", [(0, 0)], ESTIMATE), ("ok", [], ESTIMATE)],
)
async def test_rate_limits_records_only_failures(action: Any, calls: list[Any], spent: int) -> None:
    llm = Provider(action).openai()

    async def body(_: Context) -> None:
        with rate_limits():
            await llm.chat.completions.create(**QUESTION)

    seen = await in_step(body)
    assert (seen.calls, seen.spent) == (calls, spent)


async def test_a_stream_may_be_read_after_rate_limits_and_charged_by_hand() -> None:
    llm = Provider().openai()

    async def body(ctx: Context) -> None:
        with rate_limits():
            chunks = await llm.chat.completions.create(
                **QUESTION, stream=True, stream_options={"include_usage": True}
            )
            await anext(chunks)
        charge_usage(ctx, "tokens", [one async for one in chunks][-1])

    seen = await in_step(body)
    assert (seen.calls, seen.spent) == ([(100, 20)], 120)


@pytest.mark.parametrize("is_metered", [False, True])
async def test_a_loop_may_stop_at_the_finish_reason(is_metered: bool) -> None:
    llm = metered(Provider().openai(), "tokens") if is_metered else Provider().openai()

    async def body(ctx: Context) -> None:
        with rate_limits():
            async for chunk in await llm.chat.completions.create(**QUESTION, stream=True):
                if chunk.choices[0].finish_reason:
                    break
        if not is_metered:
            charge_usage(ctx, "tokens", {"input_tokens": 100, "output_tokens": 20})

    seen = await in_step(body)
    assert (seen.calls, seen.spent) == ([(100, 20)], 120)


async def test_a_node_may_pass_its_message_to_charge_usage() -> None:
    ways = Provider().ways()

    class Charging:
        def __init__(self, ctx: Context, model: Any) -> None:
            self.ctx, self.model = ctx, model

        async def ainvoke(self, messages: list[Any]) -> Any:
            charge_usage(self.ctx, "tokens", message := await self.model.ainvoke(messages))
            return message

    graph = ways._graph
    ways._graph = lambda ctx, model, prompt: graph(ctx, Charging(ctx, model), prompt)
    seen = await ask(ways, "langgraph_openai")
    assert (seen.calls, seen.spent) == ([(100, 20)], 120)


async def test_an_own_price_may_use_the_frameworks_name(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(prices, "_overrides", {})
    set_price("acme/zeta", input=1, output=1)
    model = agents.OpenAIResponsesModel("zeta", Provider().openai())

    class Prefixed(agents.Model):
        get_response, stream_response = model.get_response, model.stream_response

    Prefixed.model = "acme/zeta"

    async def body(_: Context) -> None:
        await run_agent(agents.Agent(name="a", model=Prefixed()), "Hi")

    assert (await run(body)).usd == [pytest.approx(120e-6)]


async def test_a_graph_counts_each_prompt_of_a_batch_once() -> None:
    ways = Provider("timeout", "ok").ways(retries=1)

    class Batch:
        def __init__(self, model: Any) -> None:
            self.model = model

        async def ainvoke(self, messages: list[Any]) -> Any:
            result = await self.model.agenerate([messages] * 2, callbacks=get_config()["callbacks"])
            return result.generations[0][0].message

    graph = ways._graph
    ways._graph = lambda ctx, model, prompt: graph(ctx, Batch(model), prompt)
    seen = await ask(ways, "langgraph_openai")
    assert sorted(seen.calls) == [(0, 0), (100, 20), (100, 20)]


async def test_clients_with_one_connection_pool_have_their_own_budgets() -> None:
    plain = Provider().openai()
    clients = metered(plain, "tokens"), metered(plain, {"other": lambda used: used.input / 3})

    async def body(_: Context) -> None:
        await asyncio.gather(
            *(one.chat.completions.create(**QUESTION) for one in (plain, *clients))
        )

    seen = await in_step(body)
    assert (len(seen.calls), seen.spent, seen.other) == (2, 120, 34)


async def test_a_failing_price_function_fails_the_task_without_a_second_request() -> None:
    provider = Provider()
    llm = metered(provider.openai().with_options(max_retries=2), {"tokens": lambda _: 1 / 0})
    seen = await in_step(lambda _: llm.chat.completions.create(**QUESTION))
    assert "ZeroDivisionError" in str(seen.result)
    assert (len(provider.requests), seen.calls) == (1, [(100, 20)])


@pytest.mark.parametrize("is_metered", [False, True])
async def test_an_agent_in_a_tool_counts_once(is_metered: bool) -> None:
    client = Provider().openai()
    provider = OpenAIProvider(openai_client=metered(client, "tokens") if is_metered else client)
    delegate = pydantic_ai.Agent(OpenAIChatModel(GPT, provider=provider))
    agent = pydantic_ai.Agent(
        ToolCaller(), name="a", capabilities=[CoordDurability(budget="other")]
    )

    @agent.tool
    async def consult(ctx: pydantic_ai.RunContext[None]) -> None:
        for _ in range(2):
            await delegate.run("Hi", usage=ctx.usage)

    async def body(_: Context) -> int:
        return (await agent.run("Hi")).usage.total_tokens

    seen = await run(body)
    assert sum(map(sum, seen.calls)) == seen.other == seen.result
    assert seen.spent == (240 if is_metered else ESTIMATE)


async def test_a_fallback_without_http_is_billed_or_unknown() -> None:
    delays_s = [0, 60]

    async def local(*_: object) -> ModelResponse:
        await asyncio.sleep(delays_s.pop(0))
        return ModelResponse([TextPart("Hi")], usage=RequestUsage(input_tokens=7, output_tokens=2))

    remote = OpenAIChatModel(GPT, provider=OpenAIProvider(openai_client=Provider(503).openai()))
    durability = [CoordDurability(budget="tokens")]
    first = pydantic_ai.Agent(
        FallbackModel(remote, FunctionModel(local)), name="a", capabilities=durability
    )
    second = pydantic_ai.Agent(FunctionModel(local), name="b", capabilities=durability)

    async def body(_: Context) -> None:
        await first.run("Hi")
        await second.run("Hi")

    assert sorted((await run(body, attempt_timeout_ms=5_000)).calls) == [(0, 0), (7, 2)]


async def test_outside_a_handler_nothing_changes() -> None:
    provider = Provider("ok", 429)
    ways = provider.ways()
    assert await ways.openai_stream("Hi") == TEXT
    assert "stream_options" not in provider.requests[0]
    with pytest.raises(openai.RateLimitError) as raised:
        await ways.openai("Hi")
    assert (type(raised.value), type(ways.gpt)) == (openai.RateLimitError, openai.AsyncOpenAI)


async def test_other_requests_of_a_client_are_not_calls() -> None:
    ways = Provider(lambda _: [b'{"input_tokens": 5}']).ways()

    async def count(_: Context) -> int:
        request = {"model": CLAUDE, "messages": QUESTION["messages"]}
        return (await ways.claude.messages.count_tokens(**request)).input_tokens

    seen = await in_step(count)
    assert (seen.result, seen.calls) == (5, [])


async def test_a_google_client_and_its_copy_do_not_close_each_other() -> None:
    def client() -> genai.Client:
        provider, options = Provider(), {"base_url": BASE_URL}
        options["client_args"] = {"transport": provider.blocking_http._transport}
        options["async_client_args"] = {"transport": provider.http._transport}
        return genai.Client(api_key="dummy", http_options=options)

    original, copy = client(), metered(metered(client(), "tokens"), "other")
    metered(original)
    gc.collect()

    async def body(_: Context) -> None:
        for one in original, copy:
            await asyncio.to_thread(one.chats.create(model="gemini-2.5-flash").send_message, "Hi")
            await one.aio.chats.create(model="gemini-2.5-flash").send_message("Hi")

    seen = await in_step(body)
    assert (len(seen.calls), seen.spent, seen.other) == (2, 240, 240)


async def test_googles_interactions_are_billed() -> None:
    usage = {"total_input_tokens": 100, "total_output_tokens": 15, "total_thought_tokens": 5}
    answer = {"id": "i", "status": "completed", "usage": {**usage, "total_tokens": 120}}
    google = Provider(lambda _: [json.dumps(answer).encode()]).ways().google

    async def body(_: Context) -> None:
        await google.aio.interactions.create(model="gemini-2.5-flash", input="Hi")

    assert (await in_step(body)).calls == [(100, 20)]


@pytest.mark.parametrize(("served", "usd"), [("standard", pytest.approx(0.0024)), ("", None)])
async def test_geminis_requested_tier_applies_unless_another_is_served(served: str, usd) -> None:
    answer = {"usageMetadata": {"promptTokenCount": 1_000, "candidatesTokenCount": 100}}
    headers = {"x-gemini-service-tier": served} if served else {}
    transport = httpx.MockTransport(lambda _: httpx.Response(200, json=answer, headers=headers))
    options = {"base_url": BASE_URL, "httpx_async_client": httpx.AsyncClient(transport=transport)}
    google = metered(genai.Client(api_key="dummy", http_options=options))

    async def body(_: Context) -> None:
        await google.aio.models.generate_content(
            model="gemini-3.5-flash", contents="Hi", config={"service_tier": "priority"}
        )

    assert (await in_step(body)).usd == [usd]


@pytest.mark.parametrize("client", [None, openai.AsyncOpenAI, httpx2.Client(), ToolCaller()])
def test_anything_else_is_refused(client: object) -> None:
    with pytest.raises(TypeError, match="metered takes a client of openai"):
        metered(client)


@pytest.mark.parametrize(
    "way", [one if one in ADAPTERS else pytest.param(one, marks=pytest.mark.long) for one in WAYS]
)
async def test_a_hard_budget_holds_back_the_request_without_a_worker(way: str) -> None:
    provider, agent = Provider(), Agent()
    ways = provider.ways()

    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> Any:
        return await ways.ask(ctx, way, "Hi")

    async with LocalCluster() as cluster:
        limits = cluster.client.limits
        await limits.set("tokens", budget=Budget(1, hard=True), by="tenant")
        await limits.set_key_budget("tokens", "", 0)
        cluster.work(agent)
        handle = await work.submit()
        await cluster.advance(seconds=30)
        task = await cluster.client.tasks.get(handle.task_id)
        assert (task.state, provider.requests) == (TaskState.READY, [])
        await limits.set_key_budget("tokens", "", 1)
        await handle.result()
        assert (len(provider.requests), (await limits.get_key("tokens", "")).spent) == (1, 120)
        assert not (await cluster.client.history.cost()).total.unknown_calls
