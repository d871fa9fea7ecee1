"""Pydantic AI agents in tasks: crashes, approvals, budgets, rate limits and streaming."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from datetime import timedelta
from typing import Any

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai", "model-tests")

import httpx2
import pydantic_ai
from pydantic_ai import DeferredToolResults, ModelHTTPError, ModelRateLimitError
from pydantic_ai.capabilities import (
    AbstractCapability,
    HandleDeferredToolCalls,
    ModelFallback,
    durable_operation,
)
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import DeltaToolCall, FunctionModel
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider
from structlog.testing import capture_logs

from agentnode import (
    Agent,
    Context,
    Handle,
    UnfinishedSideEffectError,
    current_context,
    hours,
    service,
)
from coord.client import Budget, OutputChunk, TaskFailedError, TaskState
from coord.integrations.pydantic_ai import (
    CoordDurability,
    fail_external_event,
    resolve_external_event,
)
from coord.testing import LocalCluster, crash_everywhere
from tests.support.middleware import Recorder
from tests.support.model_api import BASE_URL, ChatApi, rate_limited
from tests.support.pages import Page

pytestmark = pytest.mark.slow


async def submit(
    cluster: LocalCluster, handler: Callable[[Context], Awaitable[Any]], **options: Any
) -> Handle[Any]:
    app = Agent()

    @app.task(**options)
    async def work(ctx: Context) -> Any:
        return await handler(ctx)

    cluster.work(app)
    return await work.submit()


def output_of(agent: Any) -> Callable[[Context], Awaitable[Any]]:
    async def handler(ctx: Context) -> Any:
        return (await agent.run("Refund order 7")).output

    return handler


def calling(tool: str, **arguments: Any) -> FunctionModel:
    """A model that calls a tool, and then answers with the tool's result."""

    async def respond(messages: list[Any], info: Any) -> ModelResponse:
        if len(messages) == 1:
            return ModelResponse([ToolCallPart(tool, arguments, "call-1")])
        return ModelResponse([TextPart(str(messages[-1].parts[0].content))])

    async def stream(messages: list[Any], info: Any) -> AsyncIterator[Any]:
        (part,) = (await respond(messages, info)).parts
        if isinstance(part, TextPart):
            yield part.content
        else:
            yield {0: DeltaToolCall(tool, part.args_as_json_str(), tool_call_id="call-1")}

    return FunctionModel(respond, stream_function=stream)


def model_of(api: ChatApi, name: str = "test") -> OpenAIChatModel:
    return OpenAIChatModel(name, provider=OpenAIProvider(openai_client=api.client))


@service
class Desk:
    """An agent whose refund needs an approval."""

    def __init__(self) -> None:
        self.refunds: list[int] = []
        self.tokens: asyncio.Queue[str] = asyncio.Queue()
        approvals = HandleDeferredToolCalls(self.ask, timeout=timedelta(days=7))
        self.agent = pydantic_ai.Agent(
            calling("refund", order=7), name="desk", capabilities=[approvals, CoordDurability()]
        )
        self.agent.tool_plain(requires_approval=True)(self.refund)

    async def ask(self, ctx: Any, requests: Any, token: str) -> None:
        self.tokens.put_nowait(token)

    async def refund(self, order: int) -> str:
        try:
            await current_context().once(self.pay, order, key="refund")
        except UnfinishedSideEffectError:
            if order not in self.refunds:
                await current_context().once(self.pay, order, key="refund", repeatable=True)
        return "refunded"

    async def pay(self, order: int) -> None:
        self.refunds.append(order)


APPROVED = DeferredToolResults(approvals={"call-1": True})


@pytest.mark.slow
@pytest.mark.parametrize("sample", [4, pytest.param(None, marks=pytest.mark.long)])
async def test_an_agent_that_crashes_at_every_point_refunds_once(sample: int | None) -> None:
    async def scenario(cluster: LocalCluster) -> None:
        desk = Desk()
        handle = await submit(cluster, output_of(desk.agent))
        token = await desk.tokens.get()
        await cluster.advance(minutes=5)
        assert not desk.refunds
        await resolve_external_event(cluster.client, token, APPROVED)
        assert await handle.result() == "refunded"
        assert desk.refunds == [7]

    assert await crash_everywhere(scenario, sample=sample) >= (sample or 14)


@pytest.mark.parametrize(
    ("how", "told"), [("denied", "denied"), ("failed", "on vacation"), ("late", "within 7 days")]
)
async def test_without_an_approval_the_tool_does_not_run(
    cluster: LocalCluster, how: str, told: str
) -> None:
    desk = Desk()
    handle = await submit(cluster, output_of(desk.agent))
    token = await desk.tokens.get()
    await cluster.advance(days=3)
    assert await handle.status() is TaskState.SUSPENDED
    if how == "denied":
        await resolve_external_event(cluster.client, token, {"approvals": {"call-1": False}})
    elif how == "failed":
        await fail_external_event(cluster.client, token, "on vacation")
    assert told in await handle.result()
    assert not desk.refunds
    assert desk.tokens.empty()


async def test_a_repeated_answer_does_not_approve_the_next_call(cluster: LocalCluster) -> None:
    desk = Desk()

    async def twice(ctx: Context) -> None:
        for _ in range(2):
            await output_of(desk.agent)(ctx)

    handle = await submit(cluster, twice)
    token = await desk.tokens.get()
    for _ in range(2):
        await handle.signal(token.partition("/")[2], {"approvals": {"call-1": True}})
    assert await desk.tokens.get() != token
    await cluster.advance(days=1)
    assert await handle.status() is TaskState.SUSPENDED
    with pytest.raises(ValueError, match="is not a resume token"):
        await resolve_external_event(cluster.client, handle.task_id, APPROVED)


async def test_answers_are_collected_and_bad_ones_ignored(cluster: LocalCluster) -> None:
    async def respond(messages: list[Any], info: Any) -> ModelResponse:
        calls = [ToolCallPart("refund", {"order": at}, f"call-{at}") for at in range(3)]
        return ModelResponse(calls if len(messages) == 1 else [TextPart("Done")])

    async def handler(ctx: Context) -> str:
        return (await desk.agent.run("Refund them")).output

    desk = Desk()
    desk.agent = pydantic_ai.Agent(
        FunctionModel(respond),
        name="desk",
        capabilities=[HandleDeferredToolCalls(desk.ask), CoordDurability()],
    )
    desk.agent.tool_plain(name="refund", requires_approval=True)(desk.pay)
    handle = await submit(cluster, handler, max_attempts=1)
    token = await desk.tokens.get()
    await handle.signal(token.partition("/")[2], b"yes")
    first = [{"approvals": {"call-0": True}}, {"approvals": {"call-1": False}}]
    for answer in ("yes", None, {"approved": True}, {"approvals": {"other": True}}, *first):
        await resolve_external_event(cluster.client, token, answer)
    await cluster.advance(days=1)
    assert (await handle.status(), desk.refunds) == (TaskState.SUSPENDED, [])
    await resolve_external_event(cluster.client, token, True)
    assert await handle.result() == "Done"
    assert sorted(desk.refunds) == [0, 2]


async def test_concurrent_runs_keep_their_own_results(cluster: LocalCluster) -> None:
    agent = pydantic_ai.Agent(calling("whose"), name="a", capabilities=[CoordDurability()])
    calls = []

    @agent.tool
    async def whose(ctx: pydantic_ai.RunContext[int]) -> int:
        calls.append(ctx.deps)
        await asyncio.sleep(10 - ctx.deps)
        return ctx.deps

    async def handler(ctx: Context) -> list[str]:
        results = await asyncio.gather(*(agent.run("Same", deps=one) for one in range(4)))
        await ctx.sleep(hours(1))
        return [one.output for one in results]

    assert await (await submit(cluster, handler)).result() == ["0", "1", "2", "3"]
    assert sorted(calls) == [0, 1, 2, 3]


@pytest.mark.parametrize("stream", [False, True])
async def test_a_rate_limit_frees_the_worker_and_usage_is_charged_once(
    cluster: LocalCluster, stream: bool
) -> None:
    api = ChatApi(rate_limited(600), rate_limited(600), "Hel|lo")
    durability = CoordDurability(budget="tokens", stream=stream)
    agent = pydantic_ai.Agent(model_of(api, "gpt-4o"), name="a", capabilities=[durability])

    async def handler(ctx: Context) -> str:
        output = await output_of(agent)(ctx)
        await ctx.wait("read")
        return output

    await cluster.client.limits.set("tokens", budget=Budget(10_000))
    handle = await submit(cluster, handler, max_attempts=1, limits={"tokens": 1})
    await cluster.advance(minutes=19)
    assert len(api.requests) == 2
    await cluster.advance(minutes=2)
    await handle.signal("read")
    assert await handle.result() == ("Hello" if stream else "Hel|lo")
    assert (await cluster.client.limits.get("tokens")).spent == 120
    (call,) = await cluster.client.history.model_calls(handle.task_id)
    assert (call.model, call.input_tokens, call.usd) == ("gpt-4o", 100, 0.00045)
    assert call.step in [entry.key for entry in await cluster.client.journal.read(handle.task_id)]


@pytest.mark.parametrize("is_durable", [False, True])
async def test_the_usage_of_parallel_delegates_is_replayed_and_charged_once(
    cluster: LocalCluster, is_durable: bool
) -> None:
    async def respond(messages: list[Any], info: Any) -> ModelResponse:
        calls = [ToolCallPart("ask", {}, f"call-{at}") for at in range(2)]
        usage = pydantic_ai.RequestUsage(input_tokens=4, output_tokens=1)
        return ModelResponse(calls if len(messages) == 1 else [TextPart("Done")], usage=usage)

    own = [CoordDurability(budget="tokens")] if is_durable else []
    expert = pydantic_ai.Agent(model_of(ChatApi("A", "B")), name="expert", capabilities=own)
    durability, seen = CoordDurability(budget="tokens"), []
    agent = pydantic_ai.Agent(FunctionModel(respond), name="a", capabilities=[durability])

    @agent.tool
    async def ask(ctx: pydantic_ai.RunContext[None]) -> str:
        return (await expert.run("Help", usage=ctx.usage)).output

    async def handler(ctx: Context) -> None:
        usage = (await agent.run("Hi")).usage
        seen.append((usage.requests, usage.tool_calls, usage.total_tokens))
        await ctx.sleep(hours(1))

    await cluster.client.limits.set("tokens", budget=Budget(10_000))
    await (await submit(cluster, handler, max_attempts=1)).result()
    assert seen == [(4, 2, 250)] * 2
    assert (await cluster.client.limits.get("tokens")).spent == 250
    total = (await cluster.client.history.cost()).total
    assert (total.calls, total.input_tokens + total.output_tokens) == (4, 250)


async def test_tokens_reach_the_readers_and_the_event_handler(cluster: LocalCluster) -> None:
    seen = []

    async def first_event_only(ctx: Any, events: Any) -> None:
        seen.append(await anext(events))

    durability = CoordDurability(stream=True, event_stream_handler=first_event_only)
    long = "é" * 40_000
    agent = pydantic_ai.Agent(model_of(ChatApi(f"A|B|{long}")), name="a", capabilities=[durability])
    handle = await submit(cluster, output_of(agent))
    chunks = [one.value async for one in handle.stream() if isinstance(one, OutputChunk)]
    assert chunks[:2] == ["A", "B"]
    assert "".join(chunks) == await handle.result() == f"AB{long}"
    assert seen[0].part.content == "A"


async def test_a_fallback_is_replayed_with_the_same_error(cluster: LocalCluster) -> None:
    first, second, errors = ChatApi(rate_limited(9)), ChatApi("Second"), []

    def should_fall_back(error: Exception) -> bool:
        errors.append(error)
        return isinstance(error, ModelHTTPError) and isinstance(error, ModelRateLimitError)

    other = model_of(second)
    fallback = ModelFallback(other, fallback_on=should_fall_back)
    durability = CoordDurability(models={"other": other})
    agent = pydantic_ai.Agent(model_of(first), name="a", capabilities=[fallback, durability])

    async def handler(ctx: Context) -> str:
        output = await output_of(agent)(ctx)
        await ctx.sleep(hours(1))
        return output

    assert await (await submit(cluster, handler, max_attempts=1)).result() == "Second"
    assert [(one.status_code, one.retry_after) for one in errors] == [(429, 9), (429, 9)]
    assert str(errors[0]) == str(errors[1])


async def test_a_stream_that_broke_off_does_not_fall_back_on_replay(cluster: LocalCluster) -> None:
    async def break_off(messages: list[Any], info: Any) -> AsyncIterator[str]:
        yield "Half an"
        yield " answer"
        raise ModelHTTPError(500, "test")

    other = model_of(ChatApi("Other"))
    capabilities = [ModelFallback(other), CoordDurability(stream=True, models={"other": other})]
    model = FunctionModel(stream_function=break_off)
    agent, seen = pydantic_ai.Agent(model, name="a", capabilities=capabilities), []

    async def handler(ctx: Context) -> None:
        try:
            seen.append(await output_of(agent)(ctx))
        except ModelHTTPError as error:
            seen.append(error.status_code)
        await ctx.sleep(hours(1))

    await (await submit(cluster, handler, max_attempts=1)).result()
    assert seen == [500, 500]


async def test_a_retry_repeats_only_the_request_that_failed(cluster: LocalCluster) -> None:
    api = ChatApi("One", httpx2.Response(500), "Two")
    agent = pydantic_ai.Agent(model_of(api), name="a", capabilities=[CoordDurability()])

    async def handler(ctx: Context) -> list[str]:
        return [await output_of(agent)(ctx) for _ in range(2)]

    assert await (await submit(cluster, handler)).result() == ["One", "Two"]


async def test_operations_around_the_run_are_recorded_too(cluster: LocalCluster) -> None:
    calls = []

    class Audit(AbstractCapability[None]):
        id = "audit"

        @durable_operation("note")
        async def note(self, ctx: pydantic_ai.RunContext[None], text: str) -> None:
            calls.append(text)

        async def wrap_run(self, ctx: Any, *, handler: Any) -> Any:
            await self.note(ctx, "before")
            result = await handler()
            await self.note(ctx, "after")
            return result

    capabilities = [Audit(), CoordDurability()]
    agent = pydantic_ai.Agent(model_of(ChatApi("Hi")), name="a", capabilities=capabilities)

    async def handler(ctx: Context) -> None:
        await output_of(agent)(ctx)
        await ctx.sleep(hours(1))

    await (await submit(cluster, handler, max_attempts=1)).result()
    assert calls == ["before", "after"]


async def test_a_result_that_cannot_be_recorded_is_explained(cluster: LocalCluster) -> None:
    agent = pydantic_ai.Agent(calling("lock"), name="a", capabilities=[CoordDurability()])

    @agent.tool_plain
    async def lock() -> Any:
        return asyncio.Lock()

    with pytest.raises(TaskFailedError, match=r"cannot be recorded .*Lock"):
        await (await submit(cluster, output_of(agent))).result()


async def test_a_synchronous_handler_is_refused(cluster: LocalCluster) -> None:
    agent = pydantic_ai.Agent(calling("none"), name="a", capabilities=[CoordDurability()])
    app = Agent()

    @app.task()
    def blocking() -> None:
        asyncio.run(agent.run("Hi"))

    cluster.work(app)
    with pytest.raises(TaskFailedError, match="declare task 'blocking' with `async def`"):
        await (await blocking.submit()).result()


async def test_outside_a_task_the_agent_runs_as_usual() -> None:
    durability = CoordDurability(budget="tokens", stream=True)
    agent = pydantic_ai.Agent(model_of(ChatApi("Hel|lo")), name="a", capabilities=[durability])
    assert (await agent.run("Hi")).output == "Hello"


async def test_the_guide(cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OPENAI_BASE_URL", BASE_URL)
    monkeypatch.setenv("OPENAI_API_KEY", "dummy")
    guide = Page("guides/frameworks/pydantic-ai.md").module()
    CoordDurability.from_agent(guide.assistant).register_model("test", model_of(ChatApi("Hel|lo")))
    CoordDurability.from_agent(guide.clerk).register_model("test", calling("refund", order=7))
    await cluster.client.limits.set("tokens", budget=Budget(10_000))
    with guide.assistant.override(model="test"), guide.clerk.override(model="test"):
        cluster.work(guide.app)
        assert await (await guide.chat.submit("Hi")).result() == "Hello"
        handle = await guide.complain.submit("Order 7 never came")
        await cluster.advance(days=2)
        ((token, call_id),) = guide.inbox
        await guide.approve(cluster.client, token, call_id)
        assert await handle.result() == "Order 7 was refunded."
    assert (await cluster.client.limits.get("tokens")).spent == 120


@pytest.mark.parametrize("items", [[], ["tea"]])
@pytest.mark.usefixtures("legacy_journal")
async def test_a_change_that_a_legacy_journal_cannot_record_is_reported(
    cluster: LocalCluster, items: list[str]
) -> None:
    async def pick(run: pydantic_ai.RunContext[Any]) -> str:
        run.deps["cart"] += items
        return "picked"

    agent = pydantic_ai.Agent(
        calling("pick"), name="shop", tools=[pick], capabilities=[CoordDurability()]
    )

    async def handler(ctx: Context) -> None:
        await agent.run("Shop", deps={"cart": []})

    with capture_logs() as logs:
        await (await submit(cluster, handler)).result()
    assert sum("while tool 'pick' ran" in one["event"] for one in logs) == len(items)


async def test_middleware_surrounds_its_steps(cluster: LocalCluster) -> None:
    app = Agent(middleware=[seen := Recorder()])
    clerk = pydantic_ai.Agent("test", name="clerk", capabilities=[CoordDurability()])

    @app.task()
    async def work(ctx: Context) -> None:
        await clerk.run("Hello")
        await ctx.sleep(60_000)

    cluster.work(app)
    await (await work.submit()).result()
    first, again = [one for one in seen.ended if "model" in one]
    assert again == first.replace(" ok", " replay ok")
