"""The errors of the real `openai` and `anthropic` clients become `Overloaded`."""

from __future__ import annotations

import email.utils
import json
import time

import pytest

from tests.support.extras import needs_extra

needs_extra("model-tests")

import anthropic
import httpx2
import openai

from agentnode import Agent, Context, Overloaded
from coord.client import Budget
from coord.integrations.usage import metered, rate_limits
from coord.testing import LocalCluster, crash_everywhere
from tests.support.model_api import BASE_URL, USAGE, ChatApi, event_stream, rate_limited
from tests.support.pages import Page, Shell

pytestmark = pytest.mark.slow

QUESTION = {"model": "test", "messages": [{"role": "user", "content": "Hi"}], "max_tokens": 9}


async def call(provider: str, response: httpx2.Response) -> None:
    with rate_limits():
        if provider == "openai":
            create = ChatApi(response).client.chat.completions.create
        else:
            http = httpx2.AsyncClient(transport=httpx2.MockTransport(lambda _: response))
            create = anthropic.AsyncAnthropic(
                base_url=BASE_URL, api_key="dummy", max_retries=0, http_client=http
            ).messages.create
        async for _ in await create(**QUESTION, stream=True):
            pass


@pytest.mark.parametrize("provider", ["openai", "anthropic"])
@pytest.mark.parametrize(
    ("status", "headers", "delay_ms"),
    [
        (429, {"retry-after": "7"}, 7_000),
        (429, {"retry-after": "2", "retry-after-ms": "1500.2"}, 1_501),
        (429, {"retry-after": "1e99"}, 86_400_000),
        (429, {"retry-after": "soon", "retry-after-ms": "nan"}, None),
        (429, {"retry-after": "-1"}, None),
        (529, {}, None),
    ],
)
async def test_the_delay_is_the_providers(
    provider: str, status: int, headers: dict[str, str], delay_ms: int | None
) -> None:
    with pytest.raises(Overloaded) as raised:
        await call(provider, httpx2.Response(status, headers=headers, text="busy"))
    assert raised.value.retry_after_ms == delay_ms


async def test_the_delay_may_be_a_date(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(time, "time", lambda: 2_000_000_000)
    headers = {"retry-after": email.utils.formatdate(2_000_000_090, usegmt=True)}
    with pytest.raises(Overloaded) as raised:
        await call("openai", httpx2.Response(429, headers=headers))
    assert raised.value.retry_after_ms == 90_000


@pytest.mark.parametrize(
    ("provider", "error"),
    [("openai", {"code": "rate_limit_exceeded"}), ("anthropic", {"type": "overloaded_error"})],
)
async def test_an_overload_in_a_stream_counts(provider: str, error: dict[str, str]) -> None:
    data = json.dumps({"type": "error", "error": error})
    with pytest.raises(Overloaded):
        await call(provider, event_stream(f"event: error\ndata: {data}\n\n"))


@pytest.mark.parametrize(("status", "code"), [(429, "insufficient_quota"), (400, "bad"), (500, "")])
async def test_other_errors_are_unchanged(status: int, code: str) -> None:
    with pytest.raises(openai.APIStatusError):
        await call("openai", httpx2.Response(status, json={"error": {"code": code}}))


async def test_the_guide_waits_out_rate_limits_and_charges(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OPENAI_BASE_URL", BASE_URL)
    monkeypatch.setenv("OPENAI_API_KEY", "dummy")
    guide = Page("guides/costs.md").module()
    guide.llm = metered(ChatApi(*(rate_limited(600) for _ in range(5)), "Short.").client, "tokens")
    async with LocalCluster() as cluster:
        await cluster.client.limits.set("tokens", budget=Budget(10_000))
        cluster.work(guide.agent)
        assert await (await guide.summarize.submit("acme", "A long text")).result() == "Short."
        assert cluster.now.hour * 60 + cluster.now.minute >= 50
        assert (await cluster.client.limits.get("tokens")).spent == 120
    assert guide.PRICES["usd"](guide.Tokens(input=100, output=20)) == 600


async def test_a_replayed_rate_limit_is_still_an_overload() -> None:
    agent, apis = Agent(), [None]

    async def ask() -> str:
        return (await apis[0].client.chat.completions.create(**QUESTION)).choices[0].message.content

    @agent.task()
    async def outside_the_step(ctx: Context) -> str:
        with rate_limits():
            return await ctx.step(ask)

    async def scenario(cluster: LocalCluster) -> None:
        apis[0] = ChatApi(rate_limited(5), "Hello", "Hello")
        cluster.work(agent)
        assert await (await outside_the_step.submit()).result() == "Hello"

    assert await crash_everywhere(scenario) > 3


async def test_the_guide_to_costs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OPENAI_BASE_URL", BASE_URL)
    monkeypatch.setenv("OPENAI_API_KEY", "dummy")
    page, choices = Page("guides/costs.md"), [{"message": {"content": "Short."}}]
    reply = {"model": "gpt-5-mini-2025-08-07", "choices": choices, "usage": USAGE}
    guide = page.module()
    guide.llm = metered(ChatApi(httpx2.Response(200, json=reply)).client, "tokens")
    async with LocalCluster() as cluster:
        cluster.work(guide.agent)
        await Shell(cluster.client.endpoints).run(page.block("coord limit set"))
        handle = await guide.summarize.submit("acme", "A long text")
        await handle.result()
        commands = page.block("coord cost").replace("t42", handle.task_id)
        assert (await Shell(cluster.client.endpoints).run(commands)).count("$0.0001") == 4

        guide.llm = metered(ChatApi("Very |short.").client, "tokens")
        assert await (await guide.answer.submit(QUESTION["messages"])).result() == "Very short."
        spending = await Shell(cluster.client.endpoints).run("coord limit keys tokens")
        assert spending.count(" 120 ") == 2
