"""Agents of the OpenAI Agents SDK in tasks: crashes, approvals, budgets, rate limits, streaming."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

import pytest

from tests.support.extras import needs_extra

needs_extra("openai-agents")

import agents
from agents import ModelSettings, OpenAIChatCompletionsModel, RunConfig, Usage, function_tool
from agents.mcp import MCPServer
from agents.testing import ModelStep, ScriptedModel, assistant_message, function_call
from mcp import types as mcp
from structlog.testing import capture_logs

from agentnode import (
    Agent,
    Context,
    Handle,
    Overloaded,
    UnfinishedSideEffectError,
    current_context,
    days,
    hours,
    service,
)
from coord.client import Budget, OutputChunk, TaskFailedError, TaskState
from coord.integrations.openai_agents import ApprovalRequest, CoordSession, run_agent
from coord.testing import LocalCluster, crash_everywhere
from tests.support.middleware import Recorder
from tests.support.model_api import ChatApi, rate_limited
from tests.support.pages import Page

pytestmark = pytest.mark.slow

agents.set_tracing_disabled(True)


async def submit(
    cluster: LocalCluster, handler: Callable[[Context], Awaitable[Any]], **options: Any
) -> Handle[Any]:
    app = Agent()

    @app.task(**options)
    async def work(ctx: Context) -> Any:
        return await handler(ctx)

    cluster.work(app)
    return await work.submit()


def replayed(agent: Any, **options: Any) -> Callable[[Context], Awaitable[Any]]:
    """A handler that runs an agent, and returns what its replay gets."""

    async def handler(ctx: Context) -> Any:
        result = await run_agent(agent, "Refund order 7", **options)
        await ctx.sleep(hours(1))
        return result.final_output

    return handler


def calling(*calls: tuple[str, dict[str, Any]]) -> ScriptedModel:
    """A model that calls tools, and then answers with their outputs. Each call uses 10 tokens."""

    def respond(call: Any) -> ModelStep:
        ids = [f"{name}-{at}" for at, (name, _) in enumerate(calls)]
        items = [one for one in call.input if one.get("type") == "function_call_output"]
        outputs = [str(one["output"]) for one in items if one["call_id"] in ids]
        output = [function_call(*one, call_id=id_) for one, id_ in zip(calls, ids, strict=True)]
        if outputs or not calls:
            output = [assistant_message(", ".join(outputs) or "Hello")]
        return ModelStep(
            output, Usage(requests=1, input_tokens=8, output_tokens=2, total_tokens=10)
        )

    return ScriptedModel([ModelStep.respond(respond)] * 6)


@service
class Desk:
    """Triage hands off to a clerk, whose refund needs an approval."""

    def __init__(self, needs_approval: Any = True, calls: Any = ({"order": 7},)) -> None:
        self.refunds: list[int] = []
        self.requests: asyncio.Queue[ApprovalRequest] = asyncio.Queue()

        @function_tool(needs_approval=needs_approval)
        async def refund(order: int) -> str:
            try:
                await current_context().once(self.pay, order, key=f"refund {order}")
            except UnfinishedSideEffectError:
                if order not in self.refunds:
                    self.refunds.append(order)
            return "refunded"

        model = calling(*(("refund", one) for one in calls))
        self.clerk = agents.Agent(name="clerk", model=model, tools=[refund])
        transfer = calling(("transfer_to_clerk", {}))
        self.triage = agents.Agent("triage", model=transfer, handoffs=[agents.handoff(self.clerk)])
        self.clerk.handoffs.append(self.triage)

    async def pay(self, order: int) -> None:
        self.refunds.append(order)

    async def handler(self, ctx: Context) -> str:
        result = await run_agent(
            self.triage,
            "Refund order 7",
            session=CoordSession("ada"),
            context={"customer": "ada"},
            on_approval=self.requests.put,
            approval_timeout_ms=days(7),
        )
        assert result.context_wrapper.context == {"customer": "ada"}
        return result.final_output


async def test_an_agent_that_crashes_at_every_point_refunds_once() -> None:
    histories = []

    async def scenario(cluster: LocalCluster) -> None:
        desk = Desk()
        handle = await submit(cluster, desk.handler)
        request = await desk.requests.get()
        await cluster.advance(minutes=5)
        assert not desk.refunds
        await handle.signal(request.signal, True)
        assert await handle.result() == "refunded"
        assert desk.refunds == [7]
        histories.append(await CoordSession("ada", cluster.client).get_items())
        assert histories[-1] == histories[0]

    assert await crash_everywhere(scenario) >= 20
    kinds = [one.get("type", "user") for one in histories[0]]
    assert kinds == ["user", *["function_call", "function_call_output"] * 2, "message"]


@pytest.mark.parametrize(
    ("decisions", "told"),
    [
        ([False], "not approved"),
        ([b"yes", "true", 1, {"approved": "no"}, {"approved": False, "reason": "Fraud"}], "Fraud"),
        ([], "not approved in time"),
    ],
)
async def test_without_an_approval_the_tool_does_not_run(
    cluster: LocalCluster, decisions: list[Any], told: str
) -> None:
    desk = Desk()
    handle = await submit(cluster, desk.handler)
    request = await desk.requests.get()
    assert (request.tool, json.loads(request.arguments)) == ("refund", {"order": 7})
    await cluster.advance(days=3)
    assert await handle.status() is TaskState.SUSPENDED
    for decision in decisions:
        await cluster.client.tasks.signal(request.task_id, request.signal, decision)
    assert told in await handle.result()
    assert not desk.refunds
    assert desk.requests.empty()


async def test_parallel_calls_are_decided_separately_by_a_recorded_policy(
    cluster: LocalCluster,
) -> None:
    threshold = 5

    async def is_large(context: Any, parameters: dict[str, Any], call_id: str) -> bool:
        return parameters["order"] not in range(threshold)

    # Validation turns the last one into an integer, so the policy is not asked about it.
    desk = Desk(is_large, [{"order": 1}, {"order": 7}, {"order": 8}, {"order": 2.0}])
    handle = await submit(cluster, desk.handler)
    requests = [await desk.requests.get() for _ in range(3)]
    await cluster.advance(days=1)
    threshold = 100
    for request, decision in reversed([*zip(requests, [False, True, False], strict=True)]):
        await handle.signal(request.signal, decision)
        await cluster.advance(minutes=1)
    await handle.result()
    assert desk.refunds == [1, 8]


@dataclass
class Parcel:
    weight: int


@pytest.mark.parametrize(
    "output",
    [
        {"b": [1, None], "a": 2.5},
        {1: (2, 3)},
        Parcel(3),
        None,
        [agents.ToolOutputText(text="A"), agents.ToolOutputImage(image_url="data:image/png,")],
        ValueError("broken"),
    ],
    ids=lambda one: type(one).__name__,
)
async def test_the_model_sees_what_it_sees_without_the_adapter(
    cluster: LocalCluster, output: Any
) -> None:
    calls = []

    @function_tool
    async def look() -> Any:
        calls.append(1)
        if isinstance(output, Exception):
            raise output
        return output

    agent = agents.Agent(name="a", model=calling(("look", {})), tools=[look])
    durable = await (await submit(cluster, replayed(agent))).result()
    assert len(calls) == 1
    assert durable == (await agents.Runner.run(agent, "Refund order 7")).final_output


async def test_a_tool_that_timed_out_times_out_on_replay(cluster: LocalCluster) -> None:
    delays = [60]

    @function_tool(timeout=5)
    async def slow() -> str:
        await asyncio.sleep(delays.pop())
        return "done"

    agent = agents.Agent(name="a", model=calling(("slow", {})), tools=[slow])
    assert "timed out" in await (await submit(cluster, replayed(agent), max_attempts=1)).result()


async def test_a_tool_can_ask_for_a_later_retry(cluster: LocalCluster) -> None:
    errors = [Overloaded(retry_after_ms=hours(2))]

    @function_tool
    async def busy() -> str:
        if errors:
            raise errors.pop()
        return "done"

    agent = agents.Agent(name="a", model=calling(("busy", {})), tools=[busy])
    assert await (await submit(cluster, replayed(agent), max_attempts=1)).result() == "done"
    assert cluster.now.hour >= 3


async def pay_slowly() -> None:
    await asyncio.sleep(100)


async def interrupted() -> None:
    await current_context().once(pay_slowly, key="pay")


async def waiting() -> None:
    await current_context().wait("go")


def not_awaiting() -> str:
    current_context().once(pay_slowly, key="pay")
    return "paid"


@pytest.mark.parametrize(
    ("function", "message"),
    [
        (interrupted, "side effect 'pay' was started"),
        (waiting, "wait in the handler"),
        (not_awaiting, "ctx.once was called in a thread and never awaited"),
    ],
)
async def test_the_model_is_not_told_what_the_operator_must_know(
    cluster: LocalCluster, function: Any, message: str
) -> None:
    tool = function_tool(function, name_override="refund")
    agent = agents.Agent(name="a", model=calling(("refund", {})), tools=[tool])
    handle = await submit(cluster, replayed(agent), attempt_timeout_ms=5_000, max_attempts=2)
    with pytest.raises(TaskFailedError, match=message):
        await handle.result()


async def test_a_rate_limit_in_a_tool_is_waited_out(cluster: LocalCluster) -> None:
    model = OpenAIChatCompletionsModel("test", ChatApi(rate_limited(60), "Hello").client)
    expert = agents.Agent(name="expert", model=model).as_tool("expert", "Knows things")
    agent = agents.Agent(name="a", model=calling(("expert", {"input": "Help"})), tools=[expert])
    assert await (await submit(cluster, replayed(agent), max_attempts=1)).result() == "Hello"


async def test_an_annotated_output_keeps_its_class(cluster: LocalCluster) -> None:
    @function_tool
    async def weigh() -> list[Parcel]:
        return [Parcel(3)]

    agent, seen = agents.Agent("a", model=calling(("weigh", {})), tools=[weigh]), []
    agent.tool_use_behavior, agent.output_type = "stop_on_first_tool", list[Parcel]

    async def handler(ctx: Context) -> None:
        seen.append((await run_agent(agent, "Weigh it")).final_output)
        await ctx.sleep(hours(1))

    await (await submit(cluster, handler)).result()
    assert seen == [[Parcel(3)]] * 2


class Server(MCPServer):
    name, calls = "shop", 0
    connect = cleanup = list_prompts = get_prompt = None

    async def list_tools(self, run_context: Any = None, agent: Any = None) -> list[Any]:
        return [mcp.Tool(name="count", inputSchema={"type": "object", "properties": {}})]

    async def call_tool(self, tool_name: str, arguments: Any, meta: Any = None) -> Any:
        self.calls += 1
        return mcp.CallToolResult(content=[mcp.TextContent(type="text", text=f"n={self.calls}")])


async def test_mcp_tools_are_recorded(cluster: LocalCluster) -> None:
    server = Server(require_approval="always")
    agent = agents.Agent(name="a", model=calling(("count", {})), mcp_servers=[server])

    async def agree(request: ApprovalRequest) -> None:
        await cluster.client.tasks.signal(request.task_id, request.signal, True)

    assert "n=1" in await (await submit(cluster, replayed(agent, on_approval=agree))).result()
    assert server.calls == 1


class Provider(agents.ModelProvider):
    def __init__(self, **models: Any) -> None:
        self.get_model = models.__getitem__

    get_model = None


async def test_an_agent_as_a_tool_is_one_step_and_is_charged(cluster: LocalCluster) -> None:
    provider = Provider(inner=calling(), outer=calling(("expert", {"input": "Help"})))
    expert = agents.Agent(name="expert", model="inner").as_tool("expert", "Knows things")
    agent = agents.Agent(name="a", model="outer", tools=[expert])
    await cluster.client.limits.set("tokens", budget=Budget(10_000))
    handler = replayed(agent, budget="tokens", run_config=RunConfig(model_provider=provider))
    assert await (await submit(cluster, handler)).result() == "Hello"
    assert (await cluster.client.limits.get("tokens")).spent == 30
    groups = (await cluster.client.history.cost(by="model")).groups
    assert {model: cost.calls for model, cost in groups.items()} == {"outer": 2, "inner": 1}


@pytest.mark.parametrize("stream", [False, True])
async def test_a_rate_limit_frees_the_worker_and_usage_is_charged_once(
    cluster: LocalCluster, stream: bool
) -> None:
    api = ChatApi(rate_limited(600), rate_limited(600), "Hel|lo")
    agent = agents.Agent(name="a", model=OpenAIChatCompletionsModel("gpt-4o", api.client))
    await cluster.client.limits.set("tokens", budget=Budget(10_000))
    handle = await submit(cluster, replayed(agent, budget="tokens", stream=stream), max_attempts=1)
    await cluster.advance(minutes=19)
    assert len(api.requests) == 2
    assert await handle.result() == ("Hello" if stream else "Hel|lo")
    assert (await cluster.client.limits.get("tokens")).spent == 120
    (call,) = await cluster.client.history.model_calls(handle.task_id)
    assert (call.model, call.input_tokens, call.usd) == ("gpt-4o", 100, 0.00045)
    assert call.step in [entry.key for entry in await cluster.client.journal.read(handle.task_id)]


async def test_the_sdks_own_retry_is_replayed(cluster: LocalCluster) -> None:
    api = ChatApi(rate_limited(3), "Hello")
    retry = agents.ModelRetrySettings(max_retries=1, policy=agents.retry_policies.retry_after())
    model = OpenAIChatCompletionsModel("test", api.client)
    agent = agents.Agent(name="a", model=model, model_settings=ModelSettings(retry=retry))
    assert await (await submit(cluster, replayed(agent), max_attempts=1)).result() == "Hello"


async def test_tokens_reach_the_readers(cluster: LocalCluster) -> None:
    model = OpenAIChatCompletionsModel("test", ChatApi("Hel|lo").client)

    async def handler(ctx: Context) -> str:
        return (
            await run_agent(agents.Agent(name="a", model=model), "Hi", stream=True)
        ).final_output

    handle = await submit(cluster, handler)
    assert [one.value async for one in handle.stream() if isinstance(one, OutputChunk)] == [
        "Hel",
        "lo",
    ]


async def test_what_a_restart_would_get_wrong_is_refused(cluster: LocalCluster) -> None:
    plain = agents.Agent(name="a", model=calling(("clerk", {"input": "Refund"})))
    shell = agents.ShellTool(executor=lambda request: "")
    nested = Desk().clerk.as_tool("clerk", "Refunds")
    cases = {
        "calls of a ShellTool": replayed(plain.clone(tools=[shell])),
        r"not agentnode\.Agent": replayed(Agent()),
        "needs a CoordSession": replayed(plain, session=object()),
        "behind tool 'clerk' needs an approval": replayed(plain.clone(tools=[nested])),
    }

    async def handler(ctx: Context) -> None:
        await cases[message](ctx)

    app = Agent()
    task = app.task()(handler)
    cluster.work(app)
    for message in cases:
        with pytest.raises(TaskFailedError, match=message):
            await (await task.submit()).result()
    with pytest.raises(RuntimeError, match="must be called inside a task"):
        await run_agent(plain, "Hi")


async def test_the_guide(cluster: LocalCluster) -> None:
    guide = Page("guides/frameworks/openai-agents.md").module()
    guide.assistant.model, guide.clerk.model = calling(), calling(("refund", {"order": 7}))
    await cluster.client.limits.set("tokens", budget=Budget(10_000))
    cluster.work(guide.app)
    assert await (await guide.chat.submit("ada", "Hi")).result() == "Hello"
    assert len(await CoordSession("ada", cluster.client).get_items()) == 2
    assert (await cluster.client.limits.get("tokens")).spent == 10
    handle = await guide.complain.submit("Order 7 never came")
    await cluster.advance(days=2)
    await guide.approve(cluster.client, *guide.inbox)
    assert await handle.result() == "Order 7 was refunded."


@pytest.mark.parametrize("items", [[], ["tea"]])
@pytest.mark.usefixtures("legacy_journal")
async def test_a_change_that_a_legacy_journal_cannot_record_is_reported(
    cluster: LocalCluster, items: list[str]
) -> None:
    async def pick(run: agents.RunContextWrapper[Any]) -> str:
        run.context["cart"] += items
        return "picked"

    agent = agents.Agent("shop", model=calling(("pick", {})), tools=[function_tool(pick)])
    handler = replayed(agent, context={"cart": []})
    with capture_logs() as logs:
        await (await submit(cluster, handler)).result()
    assert sum("while tool 'pick' ran" in one["event"] for one in logs) == len(items)


async def test_middleware_surrounds_its_steps(cluster: LocalCluster) -> None:
    app = Agent(middleware=[seen := Recorder()])

    @app.task()
    async def work(ctx: Context) -> None:
        await run_agent(agents.Agent("clerk", model=calling()), "Hello")
        await ctx.sleep(60_000)

    cluster.work(app)
    await (await work.submit()).result()
    first, again = [one for one in seen.ended if "model#" in one]
    assert again == first.replace(" ok", " replay ok")
