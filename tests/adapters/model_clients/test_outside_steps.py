"""A model request outside a step ends the task at its next durable call. A spared run continues,
but its replay does not silently repeat the request."""

from __future__ import annotations

import linecache
import re

import pytest
from structlog.testing import capture_logs

from tests.support.extras import needs_extra

needs_extra("model-tests", "langgraph", "openai-agents", "pydantic-ai")

import agents
import httpx
import pydantic_ai
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from agentnode import Context, TaskContext, TaskFailedError
from tests.support.model_ways import GPT
from tests.support.provider_formats import TEXT
from tests.support.scripted_provider import Provider, start
from tests.support.strict import claiming_as_last_release

pytestmark = pytest.mark.slow


async def unmetered(provider):
    return (await provider.openai().responses.create(model=GPT, input="Hi")).output_text  # sends


async def second_agent(provider):
    model = OpenAIChatModel(GPT, provider=OpenAIProvider(openai_client=provider.ways().gpt))
    return (await pydantic_ai.Agent(model).run("Hi")).output  # sends


async def streamed(provider):
    agent = agents.Agent("a", model=agents.OpenAIResponsesModel(GPT, provider.openai()))
    config = agents.RunConfig(tracing_disabled=True)
    result = agents.Runner.run_streamed(agent, "Hi", run_config=config)
    async for _ in result.stream_events():  # sends
        pass
    return result.final_output


async def reason_of(cluster, handle):
    await cluster.advance(120)
    return (await cluster.client.tasks.get(handle.task_id)).parked


@pytest.fixture
def spared():
    with claiming_as_last_release():
        yield


async def test_the_next_durable_call_does_not_run(cluster):
    provider, sent = Provider(), []

    def send(text):
        sent.append(text)

    async def work(ctx: Context):
        await ctx.step(lambda: None, key="before")
        await ctx.once(send, await unmetered(provider), key="send")

    with pytest.raises(TaskFailedError, match=r"request at test_outside_steps.py:\d+ is outside"):
        await (await start(cluster, work)).result()
    assert (len(provider.requests), sent) == (1, [])


@pytest.mark.usefixtures("spared")
@pytest.mark.parametrize("ask", [unmetered, second_agent, streamed])
async def test_it_warns_then_parks_and_keep_allows_it(cluster, ask):
    provider = Provider()

    async def work(ctx: Context):
        text = await ask(provider)
        await ctx.wait("send")
        return text

    with capture_logs() as logs:
        handle = await start(cluster, work)
        assert not await reason_of(cluster, handle)
    (line,) = re.findall(r"request at test_outside_steps.py:(\d+) is outside a step", str(logs))
    assert "# sends" in linecache.getline(__file__, int(line))
    await handle.signal("send", True)
    assert f":{line} is outside a step" in await reason_of(cluster, handle)
    assert len(provider.requests) == 1
    await cluster.client.tasks.resolve(handle.task_id, keep=True)
    assert (await handle.result(), len(provider.requests)) == (TEXT, 2)


@pytest.mark.usefixtures("spared")
async def test_a_step_and_a_rerun_fix_a_plain_handler(cluster):
    provider, is_fixed = Provider(), False
    ways = provider.ways()

    def ask():
        return ways.openai_blocking("Hi")

    def work(ctx: TaskContext):
        try:
            text = ctx.step(ask) if is_fixed else ask()
        except Exception:
            text = "fallback"
        ctx.sleep(60_000)
        return text

    handle = await start(cluster, work)
    assert "outside a step" in await reason_of(cluster, handle)
    is_fixed = True
    await cluster.client.tasks.resolve(handle.task_id, rerun=True)
    assert (await handle.result(), len(provider.requests)) == (TEXT, 2)


@pytest.mark.parametrize("sleeps", ["never", "before"])
async def test_other_handlers_retry_as_usual(cluster, sleeps):
    provider = Provider(400, "ok")

    async def work(ctx: Context):
        if sleeps == "before":
            await ctx.sleep(60_000)
        return await unmetered(provider)

    assert await (await start(cluster, work)).result() == TEXT


@pytest.mark.parametrize(
    ("path", "fields", "fails"),
    [
        ("/api/chat", "model messages", True),
        ("/api/generate", "model prompt", True),
        ("/v1/chat", "model message", True),
        ("/v2/rerank", "model documents", True),
        ("/openai/deployments/d/embeddings", "input", True),
        ("/models/chat/completions", "messages", True),
        ("/model/m/converse", "messages", True),
        ("/api/chat", "room message", False),
        ("/api/generate", "model", False),
    ],
)
async def test_the_endpoints_of_other_providers_are_checked(cluster, path, fields, fails):
    sent = []
    transport = httpx.MockTransport(lambda one: sent.append(one) or httpx.Response(200))

    async def work(ctx: Context):
        async with httpx.AsyncClient(base_url="http://127.0.0.1", transport=transport) as client:
            await client.post(path, json=dict.fromkeys(fields.split(), "x"))
        await ctx.sleep(60_000)

    handle = await start(cluster, work)
    await cluster.advance(120)
    error = (await cluster.client.tasks.get(handle.task_id)).last_error
    assert ("outside a step" in error, len(sent)) == (fails, 1 if fails else 2)
