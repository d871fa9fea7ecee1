"""A model client's own method is a step, although its annotation also allows a stream."""

from __future__ import annotations

import copy
from operator import attrgetter

import pytest

from tests.support.extras import needs_extra

needs_extra("model-tests", "langgraph", "openai-agents", "pydantic-ai")

import anthropic
import openai

from agentnode import Context, TaskFailedError
from tests.support.model_api import BASE_URL
from tests.support.model_ways import CLAUDE, GEMINI, GPT
from tests.support.provider_formats import TEXT
from tests.support.scripted_provider import Provider, start

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:Model '.*' is deprecated")]

CHAT = {"model": GPT, "messages": [{"role": "user", "content": "Hi"}]}
MESSAGE = {**CHAT, "model": CLAUDE, "max_tokens": 99}
CONTENT = {"model": GEMINI, "contents": "Hi"}


def method_of(provider, path):
    ways = provider.ways()
    options = {"base_url": BASE_URL, "api_key": "dummy", "http_client": provider.blocking_http}
    ways.sync_gpt, ways.sync_claude = openai.OpenAI(**options), anthropic.Anthropic(**options)
    return attrgetter(path)(ways)


@pytest.mark.parametrize(
    ("path", "arguments"),
    [
        ("gpt.chat.completions.create", CHAT),
        ("sync_gpt.chat.completions.create", CHAT),
        ("gpt.responses.create", {"model": GPT, "input": "Hi"}),
        ("claude.messages.create", MESSAGE),
    ],
)
async def test_the_response_is_recorded_with_its_type(cluster, path, arguments):
    provider, seen = Provider(), []
    method = method_of(provider, path)

    async def work(ctx: Context):
        seen.append(await ctx.step(method, **arguments))
        await ctx.sleep(60_000)

    await (await start(cluster, work)).result()
    assert len(provider.requests) == 1
    direct = await method_of(provider, path.removeprefix("sync_"))(**arguments)
    assert [(type(one), one.model_dump()) for one in seen] == [
        (type(direct), direct.model_dump())
    ] * 2


async def test_a_library_that_changes_its_argument_works_with_a_copy(cluster):
    provider, is_fixed = Provider(), False
    llm = provider.openai()

    async def completion(messages) -> str:
        messages[0]["name"] = "ann"  # LiteLLM converts tool calls in place
        reply = await llm.chat.completions.create(model=GPT, messages=messages)
        return reply.choices[0].message.content

    async def ask(messages) -> str:
        return await completion(copy.deepcopy(messages))

    async def work(ctx: Context):
        return await ctx.step(ask if is_fixed else completion, [{"role": "user", "content": "Hi"}])

    handle = await start(cluster, work)
    with pytest.raises(TaskFailedError, match=r"step of your own that gives it a copy\.deepcopy"):
        await handle.result()
    is_fixed = True
    await cluster.client.tasks.retry(handle.task_id)
    assert await handle.result() == TEXT


@pytest.mark.parametrize(
    ("path", "arguments"),
    [
        ("gpt.chat.completions.create", {**CHAT, "stream": True}),
        ("sync_gpt.chat.completions.create", {**CHAT, "stream": True}),
        ("sync_claude.messages.create", {**MESSAGE, "stream": True}),
        ("claude.messages.stream", MESSAGE),
        ("google.aio.models.generate_content_stream", CONTENT),
    ],
)
async def test_a_stream_is_refused_with_a_remedy_that_works(cluster, path, arguments):
    provider, is_fixed = Provider(), False
    method, llm = method_of(provider, path), provider.openai()

    async def work(ctx: Context):
        async def ask(messages):
            text = ""
            async for chunk in await llm.chat.completions.create(
                model=GPT, messages=messages, stream=True
            ):
                ctx.emit(piece := chunk.choices[0].delta.content or "")
                text += piece
            return text

        if is_fixed:
            return await ctx.step(ask, CHAT["messages"])
        return await ctx.step(method, **arguments)

    handle = await start(cluster, work)
    with pytest.raises(TaskFailedError, match=r"returns a stream.*ctx\.emit"):
        await handle.result()
    assert len(provider.requests) <= 1
    is_fixed = True
    await cluster.client.tasks.retry(handle.task_id)
    assert await handle.result() == TEXT
