"""A call's price depends on its host and endpoint, and is absent where that is not known."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Any

import pytest

from tests.support.extras import needs_extra

needs_extra("model-tests", "pydantic-ai")

import httpx2
import openai
import pydantic_ai
from genai_prices import Usage, calc_price
from pydantic_ai.capabilities import BatchModelRequests
from pydantic_ai.models.openai import OpenAIChatModel, OpenAIResponsesModel
from pydantic_ai.providers.openai import OpenAIProvider

from agentnode import Agent, Context, Retry
from coord.client import LimitBudget
from coord.integrations.pydantic_ai import CoordDurability
from coord.integrations.usage import charge_usage, metered, rate_limits
from coord.testing import LocalCluster
from tests.support.provider_formats import respond

pytestmark = pytest.mark.slow

# Every transport here is a mock, so these addresses only select price lists.
OPENAI, OWN = "https://api.openai.com/v1", "http://127.0.0.1:9/v1"
GROQ, OPENROUTER = "https://api.groq.com/openai/v1", "https://openrouter.ai/api/v1"
HI = [{"role": "user", "content": "Hi"}]
USAGE = {"input_tokens": 100_000, "output_tokens": 10_000}
TOKENS = (100_000, 10_000)


def model_server(request: httpx2.Request) -> httpx2.Response:
    form, pieces = respond(request.url.path, json.loads(request.content), *TOKENS)
    return httpx2.Response(200, headers={"content-type": form}, stream=Pieces(pieces))


class Pieces(httpx2.AsyncByteStream):
    def __init__(self, pieces: list[bytes]) -> None:
        self._pieces = pieces

    async def __aiter__(self) -> Any:
        for one in self._pieces:
            yield one


def client(url: str, server: Any = model_server) -> openai.AsyncOpenAI:
    """`server` is a function, or the JSON of every response."""
    answer = server if callable(server) else lambda _: httpx2.Response(200, json=server)
    http = httpx2.AsyncClient(transport=httpx2.MockTransport(answer))
    return openai.AsyncOpenAI(base_url=url, api_key="dummy", max_retries=0, http_client=http)


async def calls_of(
    body: Callable[[Context], Awaitable[Any]], budget: LimitBudget | None = None
) -> list[tuple[Any, ...]]:
    """Return the model, input tokens, output tokens and dollars of each recorded call."""
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> None:
        await body(ctx)

    async with LocalCluster() as cluster:
        if budget is not None:
            await cluster.client.limits.set("tokens", budget=budget)
        cluster.work(agent)
        handle = await work.submit()
        await handle.result()
        await cluster.advance(seconds=5)
        calls = await cluster.client.history.model_calls(handle.task_id)
    return [(one.model, one.input_tokens, one.output_tokens, one.usd) for one in calls]


@pytest.mark.parametrize("way", ["metered", "charge_usage", "adapter"])
async def test_an_open_model_has_the_price_of_its_host(way: str) -> None:
    open_model = "openai/gpt-oss-20b"

    async def body(ctx: Context) -> None:
        for url, name in (OWN, open_model), (GROQ, open_model), (OWN, "gpt-4o"):
            if way == "metered":
                await metered(client(url)).chat.completions.create(model=name, messages=HI)
            elif way == "charge_usage":
                with rate_limits():
                    response = await client(url).chat.completions.create(model=name, messages=HI)
                charge_usage(ctx, None, response)
            else:
                model = OpenAIChatModel(name, provider=OpenAIProvider(openai_client=client(url)))
                await pydantic_ai.Agent(model, name="a", capabilities=[CoordDurability()]).run("Hi")

    at_groq = float(calc_price(Usage(**USAGE), open_model, provider_id="groq").total_price)
    assert [one[-1] for one in await calls_of(body)] == [None, at_groq, 0.35]


@pytest.mark.parametrize("way", ["delegate", "charge_usage"])
async def test_pydantic_ai_does_not_price_an_open_model_on_an_unknown_host(way: str) -> None:
    async def body(ctx: Context) -> None:
        for url, name in (OWN, "gpt-oss-120b"), (OWN, "gpt-4o"):
            model = OpenAIChatModel(name, provider=OpenAIProvider(openai_client=client(url)))
            unmetered = pydantic_ai.Agent(model)
            if way == "charge_usage":
                response = (await unmetered.run("Hi")).response
                assert response.usage.cost
                charge_usage(ctx, None, response)
                continue

            async def tool(run: pydantic_ai.RunContext[Any]) -> str:
                for _ in range(2):
                    await unmetered.run("Hi", usage=run.usage)  # noqa: B023
                return "done"

            durable = [CoordDurability()]
            await pydantic_ai.Agent("test", name="a", tools=[tool], capabilities=durable).run("Hi")

    prices = [one[-1] for one in await calls_of(body) if one[0] != "test"]
    assert prices == [None, 0.7 if way == "delegate" else 0.35]


async def test_other_billed_endpoints_count() -> None:
    audio = {**USAGE, "input_token_details": {"audio_tokens": 100_000}}
    image = {**USAGE, "input_tokens_details": {"image_tokens": 100_000}}

    def answering(usage: object) -> openai.AsyncOpenAI:
        return metered(client(OPENAI, {"usage": usage}))

    async def body(_: Context) -> None:
        decision = {"model": "gpt-6-luna", "input": "Hi", "questions": []}
        await answering(USAGE).post("/decisions", body=decision, cast_to=object)
        await answering(image).images.edit(model="gpt-image-1", image=b"png", prompt="Brighter")
        await answering(audio).audio.transcriptions.create(model="gpt-4o-transcribe", file=b"wav")
        await answering(None).audio.speech.create(model="tts-1", input="Hi", voice="alloy")

    assert await calls_of(body) == [
        ("gpt-6-luna", *TOKENS, 0.01),  # a decision's output is free
        ("gpt-image-1", *TOKENS, 1.4),
        ("gpt-4o-transcribe", *TOKENS, 0.7),
        ("tts-1", 0, 0, None),
    ]


async def test_an_unknown_endpoint_counts_unpriced_if_it_reports_new_usage() -> None:
    async def post(path: str, answer: object) -> Any:
        llm = metered(client(OPENAI, answer))
        return await llm.post(path, body={"model": "gpt-4o"}, cast_to=object)

    async def body(ctx: Context) -> None:
        charge_usage(ctx, None, await post("/rerank", {"usage": USAGE}))  # it is not counted twice
        await post("/dubbing", {"usage": {"seconds": 3}})
        await post("/sessions", {"id": "s1", "usage": {"input_tokens": 0}})
        await post("/chat/completions/c1", {"id": "c1", "usage": USAGE})
        await post("/files", {"id": "f1"})
        with pytest.raises(openai.NotFoundError):
            await post("/missing", lambda _: httpx2.Response(404, json={"usage": USAGE}))

    assert await calls_of(body) == [("gpt-4o", *TOKENS, None), ("gpt-4o", 0, 0, None)]


async def test_none_leaves_out_the_stream_options() -> None:
    sent = []

    def server(request: httpx2.Request) -> httpx2.Response:
        sent.append(json.loads(request.content))
        return model_server(request)

    async def body(_: Context) -> None:
        create = metered(client(OWN, server)).chat.completions.create
        async for _ in await create(model="m", messages=HI, stream=True, stream_options=None):
            pass

    await calls_of(body)
    assert sent == [{"model": "m", "messages": HI, "stream": True}]


async def test_the_usage_that_openrouter_always_sends_stays_visible() -> None:
    seen = []

    def server(request: httpx2.Request) -> httpx2.Response:
        asked = {**json.loads(request.content), "stream_options": {"include_usage": True}}
        return model_server(httpx2.Request("POST", request.url, json=asked))

    async def body(_: Context) -> None:
        create = metered(client(OPENROUTER, server)).chat.completions.create
        chunks = await create(model="m", messages=HI, stream=True)
        seen.extend([one.usage.prompt_tokens async for one in chunks if one.usage])

    assert await calls_of(body) == [("m", *TOKENS, None)]
    assert seen == [100_000]


async def test_a_batch_call_counts_once_at_the_batch_price() -> None:
    ids, states = [], ["validating", "in_progress", "completed"]

    def server(request: httpx2.Request) -> httpx2.Response:
        path = request.url.path
        if "/batches" in path:
            state = states.pop(0) if len(states) > 1 else states[0]
            job = {"id": "job", "status": state, "created_at": 1, "endpoint": "/v1/responses"}
            return httpx2.Response(
                200, json={**job, "input_file_id": "in", "output_file_id": "out"}
            )
        if path.endswith("/content"):
            _, pieces = respond("/v1/responses", {"model": "gpt-4o"}, *TOKENS)
            response = {"status_code": 200, "body": json.loads(b"".join(pieces))}
            return httpx2.Response(200, json={"custom_id": ids[0], "response": response})
        ids.extend(re.findall(r'"custom_id":\s*"(.+?)"', request.read().decode()))
        return httpx2.Response(200, json={"id": "in"})

    provider = OpenAIProvider(openai_client=client(OPENAI, server))
    soon = timedelta(milliseconds=100)  # the framework spaces its polls in real time
    batching = BatchModelRequests(max_wait=soon, poll_interval=soon)
    model = OpenAIResponsesModel("gpt-4o", provider=provider)
    assistant = pydantic_ai.Agent(model, name="a", capabilities=[batching, CoordDurability()])

    assert await calls_of(lambda _: assistant.run("Hi")) == [("gpt-4o", *TOKENS, 0.35 / 2)]
    assert states == ["completed"]


async def test_a_poll_that_times_out_is_no_model_call() -> None:
    def server(request: httpx2.Request) -> httpx2.Response:
        if request.method == "GET":
            raise httpx2.ReadTimeout("no answer")
        job = {"id": "job", "status": "validating", "created_at": 1, "endpoint": "/v1/responses"}
        return httpx2.Response(200, json={**job, "input_file_id": "in"})

    provider = OpenAIProvider(openai_client=client(OPENAI, server))
    soon = timedelta(milliseconds=100)
    batching = BatchModelRequests(max_wait=soon, poll_interval=soon)
    model = OpenAIResponsesModel("gpt-4o", provider=provider)
    assistant = pydantic_ai.Agent(model, name="a", capabilities=[batching, CoordDurability()])

    async def body(_: Context) -> None:
        with pytest.raises(Exception, match="timed out"):
            await assistant.run("Hi")

    assert await calls_of(body) == []


async def test_a_request_that_is_cancelled_before_its_admission_is_no_model_call() -> None:
    model = OpenAIChatModel("gpt-4o", provider=OpenAIProvider(openai_client=client(OPENAI)))
    assistant = pydantic_ai.Agent(model, name="a", capabilities=[CoordDurability(budget="tokens")])

    async def body(_: Context) -> None:
        await assistant.run("Hi")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(assistant.run("Again"), 1)

    assert await calls_of(body, LimitBudget(1, hard=True)) == [("gpt-4o", *TOKENS, 0.35)]
