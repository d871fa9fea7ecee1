"""A task without a retry policy outlasts server errors that its handler does not answer."""

from __future__ import annotations

import json
import struct
import zlib
from base64 import b64encode

import pytest

from tests.support.extras import needs_extra

needs_extra("model-tests", "langgraph", "openai-agents", "pydantic-ai")

import anthropic
import httpx2
import openai
from botocore.exceptions import ConnectionClosedError, EndpointConnectionError, EventStreamError

from agentnode import Agent, Context, Retry, TaskContext, TaskFailedError, current_context
from coord.client import LimitBudget
from coord.integrations.usage import metered, overloaded
from tests.support.model_api import BASE_URL
from tests.support.model_ways import CLAUDE, GPT, WAYS
from tests.support.provider_formats import TEXT
from tests.support.scripted_provider import Provider, start

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:Model '.*' is deprecated")]

CHAT = {"model": GPT, "messages": [{"role": "user", "content": "Hi"}]}
QUICK = ("anthropic_stream", "gemini")


def asking(provider, times=1):
    """Return a handler with an unmetered client."""
    llm = provider.openai()

    async def work(ctx: Context):
        for _ in range(times):
            reply = await ctx.step(llm.chat.completions.create, **CHAT)
        return reply.choices[0].message.content

    return work


@pytest.mark.parametrize(
    "way", [one if one in QUICK else pytest.param(one, marks=pytest.mark.long) for one in WAYS]
)
async def test_no_attempt_is_used_and_lost_requests_are_unknown(cluster, way):
    provider = Provider(500, 502, 504, 521, "drop", "cut", "ok")
    ways = provider.ways()

    async def work(ctx: Context):
        return await ways.ask(ctx, way, "Hi")

    handle = await start(cluster, work)
    assert (await handle.result(), len(provider.requests)) == (TEXT, 7)
    assert (await cluster.client.tasks.get(handle.task_id)).overloads == 6
    await cluster.advance(10)
    assert (await cluster.client.history.cost()).total.unknown_calls == 2


async def test_gateway_errors_are_rejected_and_use_up_no_budget(cluster):
    await cluster.client.limits.set("tokens", budget=LimitBudget(200))
    ways = Provider(502, 504, 524, 500, "ok").ways()

    async def work(ctx: Context):
        return await ways.ask(ctx, "gemini", "Hi")

    assert await (await start(cluster, work)).result(timeout_ms=600_000) == TEXT
    await cluster.advance(10)
    total = (await cluster.client.history.cost()).total
    assert (total.unknown_calls, total.rejected_calls) == (0, 4)
    assert (await cluster.client.limits.get("tokens")).spent == 120


@pytest.mark.parametrize("kind", [ConnectionClosedError, EndpointConnectionError])
@pytest.mark.parametrize(("path", "state"), [("model/m/converse", "COMPLETED"), ("bucket", "DEAD")])
async def test_a_lost_connection_of_boto3_counts_only_for_a_model(cluster, kind, path, state):
    async def ask():
        if current_context().attempt < 5:
            raise kind(endpoint_url=f"{BASE_URL}/{path}")

    async def work(ctx: Context):
        await ctx.step(ask)

    handle = await start(cluster, work)
    await cluster.advance(30)
    assert (await handle.status()).name == state


async def test_each_step_of_an_unmetered_client_gets_ten_minutes(cluster):
    provider, began = Provider(*([503, "refuse", 529] * 6 + ["ok"]) * 2), cluster.now
    handle = await start(cluster, asking(provider, times=2))
    assert await handle.result() == TEXT
    assert (await cluster.client.tasks.get(handle.task_id)).overloads == 36
    assert (cluster.now - began).total_seconds() > 600


async def test_a_lasting_error_kills_the_task_and_a_retry_waits_again(cluster):
    handle = await start(cluster, asking(Provider(500)))
    for _ in range(2):
        began = cluster.now
        with pytest.raises(TaskFailedError, match="InternalServerError"):
            await handle.result()
        assert 600 < (cluster.now - began).total_seconds() < 800
        await cluster.client.tasks.retry(handle.task_id)


@pytest.mark.parametrize(
    ("action", "declared", "submitted"),
    [
        (500, {"retry": Retry(3)}, {}),
        (500, {}, {"retry": Retry(backoff_initial_ms=10)}),
        (500, {}, {"retry": Retry(backoff_max_ms=60_000)}),
        (400, {}, {}),
        ("timeout", {}, {}),
    ],
)
async def test_other_failures_use_attempts(cluster, action, declared, submitted):
    provider, agent = Provider(action), Agent()
    task = agent.task(**declared)(asking(provider))
    cluster.work(agent)
    with pytest.raises(TaskFailedError):
        await (await task.options(**submitted).submit()).result()
    assert len(provider.requests) == 3


@pytest.mark.parametrize("policy", [{}, {"max_attempts": 3}], ids=str)
@pytest.mark.parametrize(
    "way", ["function", "name", "early", "child", "node", "schedule", "fork", "retry", "restart"]
)
async def test_a_policy_that_equals_the_defaults_counts(cluster, way, policy):
    agent, tasks = Agent(), cluster.client.tasks
    ask = asking(provider := Provider(500))

    @agent.task(priority=1)
    async def work(ctx: Context, restarts: bool = False) -> None:
        await (ctx.restart(False) if restarts else ask(ctx))

    chosen = work.options(retry=Retry(**policy))

    @agent.task(retry=Retry(1))
    async def parent(ctx: Context) -> None:
        await ctx.call(chosen)

    @agent.workflow()
    def flow():
        return chosen.node()

    if way == "early":
        await tasks.submit("default", b"false", type="work", **policy)
    cluster.work(agent)
    await cluster.advance(1)
    if way == "name":
        await tasks.submit("default", b"false", type="work", **policy)
    elif way == "schedule":
        for one in work, chosen:
            await cluster.client.schedules.put("s", "@yearly", task=one.spec())
        await cluster.client.schedules.trigger("s")
    elif way in ("fork", "retry"):
        handle = await chosen.options(delay_ms=1_000).submit()
        await handle.cancel()
        await getattr(tasks, way)(handle.task_id, **{"after": 0} if way == "fork" else {})
    elif way in ("child", "node"):
        await (parent.submit() if way == "child" else flow.start())
    elif way != "early":
        await chosen.submit(way == "restart")
    await cluster.advance(30)
    assert min(len(provider.requests), 4) == (3 if policy else 4)


@pytest.mark.parametrize(("path", "requests"), [("chat/completions", 5), ("orders", 3)])
async def test_plain_httpx_counts_only_for_a_model_endpoint(cluster, path, requests):
    provider = Provider(*[500] * 4, "ok")
    http = provider.blocking_http

    def post() -> None:
        http.post(f"{BASE_URL}/{path}", json=CHAT).raise_for_status()

    def work(ctx: TaskContext):
        ctx.step(post)

    await cluster.client.tasks.wait([(await start(cluster, work)).task_id], timeout_ms=600_000)
    assert len(provider.requests) == requests


async def test_the_handler_sees_the_first_error_and_its_answer_is_final(cluster):
    first, second = Provider(500), Provider(*[502] * 4, "ok")
    primary, fallback = asking(first), asking(second)

    async def work(ctx: Context):
        try:
            return await primary(ctx)
        except openai.InternalServerError:
            return await fallback(ctx)

    assert await (await start(cluster, work)).result() == TEXT
    assert (len(first.requests), len(second.requests)) == (1, 5)


@pytest.mark.parametrize("form", [b"data: %b\n\n", b"%b\n"])
async def test_an_overload_in_a_gemini_stream_uses_no_attempt(cluster, form):
    error = form % json.dumps({"error": {"code": 503, "status": "UNAVAILABLE"}}).encode()
    ways = Provider(lambda pieces: [pieces[0], error], "ok").ways()

    async def work(ctx: Context):
        return await ways.ask(ctx, "gemini_stream", "Hi")

    assert await (await start(cluster, work, retry=Retry(1))).result() == TEXT


def bedrock(answer):
    http = httpx2.AsyncClient(transport=httpx2.MockTransport(answer))
    keys = {"aws_access_key": "a", "aws_secret_key": "b", "aws_region": "us-east-1"}
    return anthropic.AsyncAnthropicBedrock(base_url=BASE_URL, http_client=http, **keys)


def frame(kind, name, body):
    """Return a message of AWS's binary event stream."""
    fields = {b":message-type": kind, b":%b-type" % kind: name}
    headers = b"".join(bytes([len(k), *k, 7, 0, len(v), *v]) for k, v in fields.items())
    payload = json.dumps(body).encode()
    data = struct.pack(">II", len(headers + payload) + 16, len(headers))
    data += zlib.crc32(data).to_bytes(4) + headers + payload
    return data + zlib.crc32(data).to_bytes(4)


@pytest.mark.parametrize("is_metered", [True, False])
async def test_throttling_in_a_bedrock_stream_uses_no_attempt(cluster, is_metered):
    requests = []

    async def content():
        data = frame(b"event", b"chunk", {"bytes": b64encode(b'{"type":"message_stop"}').decode()})
        if len(requests) < 5:
            data += frame(b"exception", b"throttlingException", {"message": "Too many tokens"})
        for at in range(0, len(data), 7):
            yield data[at : at + 7]

    def answer(request):
        requests.append(request)
        headers = {"content-type": "application/vnd.amazon.eventstream"}
        return httpx2.Response(200, headers=headers, content=content())

    llm = metered(bedrock(answer)) if is_metered else bedrock(answer)

    async def ask():
        events = await llm.messages.create(**CHAT | {"model": CLAUDE}, max_tokens=9, stream=True)
        return [one.type async for one in events]

    async def work(ctx: Context):
        return await ctx.step(ask)

    handle = await start(cluster, work, **{"retry": Retry(1)} if is_metered else {})
    assert (await handle.result(), len(requests)) == (["message_stop"], 5)


@pytest.mark.parametrize("code", ["throttlingException", "validationException"])
def test_throttling_in_a_stream_of_boto3_is_an_overload(code):
    error = EventStreamError({"Error": {"Code": code, "Message": "no"}}, "ConverseStream")
    assert (overloaded(error) is not None) == (code == "throttlingException")


async def test_a_request_that_waits_in_place_is_signed_again(cluster, monkeypatch):
    monkeypatch.setattr("botocore.auth.get_current_datetime", lambda: cluster.now)
    signatures = []

    def answer(request):
        signatures.append((request.headers["x-amz-date"], request.headers["authorization"]))
        return httpx2.Response(503 if len(signatures) < 3 else 200, json={"id": "m"})

    llm = metered(bedrock(answer))

    async def ask():
        return (await llm.messages.create(**CHAT | {"model": CLAUDE}, max_tokens=9)).id

    async def work(ctx: Context):
        return await ctx.once(ask, key="ask")

    assert await (await start(cluster, work)).result() == "m"
    assert len({date for date, _ in signatures}) == 3
    assert len({one.partition("Signature=")[0] for _, one in signatures}) == 1
