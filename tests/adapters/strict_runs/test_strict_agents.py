"""Pydantic AI and the OpenAI Agents SDK in strict runs."""

import asyncio

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai", "openai-agents")

import agents
import pydantic_ai as ai
from openai.types.responses import ResponseFunctionToolCall, ResponseOutputMessage
from pydantic_ai.capabilities import HandleDeferredToolCalls, RetryOnModelErrors
from pydantic_ai.exceptions import ModelConnectionError
from pydantic_ai.models.function import FunctionModel

from agentnode import Agent, Context, Retry, current_context
from coord.client import TaskFailedError
from coord.integrations.openai_agents import CoordSession, run_agent
from coord.integrations.pydantic_ai import CoordDurability
from coord.testing import crash_everywhere

pytestmark = pytest.mark.slow

PAID: list[str] = []
OUTAGES: dict[str, list[Exception]] = {}  # of the model or a tool
SIGNALS: list[str] = []
TOOLS = ["look", "pay"]


@pytest.fixture(autouse=True)
def _clean_world():
    for one in PAID, OUTAGES, SIGNALS:
        one.clear()


class Customer:
    def __init__(self, name):
        self.name = name


def may_fail(name):
    if OUTAGES.get(name):
        raise OUTAGES[name].pop()


async def charge(name: str) -> None:
    PAID.append(name)


async def use(tool, customer):
    await asyncio.sleep(2 if tool == "look" else 1)  # they end in another order than they start
    may_fail(tool)
    if tool == "pay":
        await current_context().once(charge, customer.name, key=customer.name, repeatable=True)
    return tool


async def pydantic(customer, own_instructions="Help.", gated=(), capabilities=(), **options):
    async def model(messages, info):
        may_fail("model")
        calls = [ai.ToolCallPart(one, {}, one) for one in TOOLS]
        is_new = messages[-1].parts[-1].part_kind == "user-prompt"
        return ai.ModelResponse(calls if is_new else [ai.TextPart("end")])

    async def ask(run, requests, token):
        SIGNALS.append(token.partition("/")[2])

    async def call(run: ai.RunContext) -> str:
        return await use(run.tool_name, run.deps)

    agent = ai.Agent(
        FunctionModel(model),
        name="desk",
        instructions=own_instructions,
        tools=[ai.Tool(call, name=one, requires_approval=one in gated) for one in TOOLS],
        capabilities=[*capabilities, HandleDeferredToolCalls(ask), CoordDurability()],
    )
    return (await agent.run("help", deps=customer, **options)).all_messages()


class Model(agents.Model):
    stream_response = None

    async def get_response(self, *, input, **_):  # noqa: A002
        may_fail("model")
        calls = [
            ResponseFunctionToolCall(type="function_call", name=one, arguments="{}", call_id=one)
            for one in TOOLS
        ]
        content = [{"type": "output_text", "text": "end", "annotations": []}]
        end = ResponseOutputMessage(
            id="m", type="message", role="assistant", status="completed", content=content
        )
        return agents.ModelResponse(calls if "role" in input[-1] else [end], agents.Usage(), None)


async def openai(customer, instructions="Help.", gated=(), **options):
    async def call(run: agents.RunContextWrapper) -> str:
        return await use(run.tool_name, run.context)

    async def ask(request):
        SIGNALS.append(request.signal)

    tools = [
        agents.function_tool(
            call, name_override=one, needs_approval=one in gated, failure_error_function=None
        )
        for one in TOOLS
    ]
    agent = agents.Agent(name="desk", instructions=instructions, model=Model(), tools=tools)
    session = CoordSession(customer.name)
    result = await run_agent(
        agent, "help", context=customer, session=session, on_approval=ask, **options
    )
    return result.to_input_list()


both = pytest.mark.parametrize("run", [pydantic, openai])


async def start(cluster, handler, **options):
    """The task passes the messages to a step, and is replayed once more before it ends."""
    agent = Agent()

    @agent.task(**options)
    async def work(ctx: Context) -> int:
        count = await ctx.step(len, await handler())
        await ctx.sleep(3_600_000)
        return count

    cluster.work(agent)
    return await work.submit()


async def parked(cluster, handle):
    await cluster.advance(minutes=61)
    return (await handle.info()).parked


@both
@pytest.mark.parametrize("sample", [2, pytest.param(None, marks=pytest.mark.long)])
async def test_unchanged_code_survives_any_crash(run, sample):
    async def scenario(cluster):
        SIGNALS.clear()
        OUTAGES["model"] = [ConnectionError("try again")]
        handle = await start(cluster, lambda: run(Customer("ada"), gated=["pay"]))
        await cluster.advance(minutes=10)
        await handle.signal(SIGNALS[-1], True)
        assert await handle.result(timeout_ms=86_400_000)

    await crash_everywhere(scenario, sample=sample)
    assert set(PAID) == {"ada"}


@both
@pytest.mark.parametrize(
    ("failing", "by"),
    [
        ("model", "task"),
        ("look", "ctx.retrying"),
        ("pay", "task"),
        pytest.param("model", "ctx.retrying", marks=pytest.mark.long),
        pytest.param("look", "task", marks=pytest.mark.long),
        pytest.param("pay", "ctx.retrying", marks=pytest.mark.long),
    ],
)
async def test_a_failed_call_is_repeated(cluster, run, failing, by):
    async def handler():
        with current_context().retrying(Retry(1 if by == "task" else 3)):
            return await run(Customer("ada"))

    OUTAGES[failing] = [ConnectionError("try again"), ConnectionError("try again")]
    handle = await start(cluster, handler, retry=Retry(3 if by == "task" else 1))
    assert await handle.result()
    assert (PAID, OUTAGES[failing]) == (["ada"], [])
    if run is openai:
        items = await CoordSession("ada", cluster.client).get_items()
        assert [one.get("call_id") for one in items] == [None, *TOOLS, *TOOLS, None]


@both
async def test_concurrent_runs_are_identified_by_their_deps(cluster, run):
    async def handler():
        return await asyncio.gather(*(run(Customer(name)) for name in names))

    names = ["ada", "bob"]
    handle = await start(cluster, handler)
    await cluster.advance(minutes=1)
    names[1] = "eve"
    assert "agent_run" in await parked(cluster, handle)
    assert sorted(PAID) == ["ada", "bob"]


@both
async def test_a_deploy_may_edit_the_instructions(cluster, run):
    instructions = "Be brief."
    handle = await start(cluster, lambda: run(Customer("ada"), instructions, ["pay"]))
    await cluster.advance(minutes=1)
    instructions = "Be kind."
    await handle.signal(SIGNALS[-1], True)
    assert await handle.result(timeout_ms=86_400_000)


@both
async def test_agents_that_differ_only_in_their_instructions_need_names(cluster, run):
    async def handler():
        return [await run(Customer("ada"), f"Answer in {one}.") for one in ("French", "Greek")]

    with pytest.raises(TaskFailedError, match="give each agent its own name"):
        await (await start(cluster, handler)).result()


async def test_the_history_identifies_a_run_but_its_timestamps_do_not(cluster):
    def handler():
        history = [ai.ModelRequest.user_text_prompt(draft), ai.ModelResponse([ai.TextPart("Yes")])]
        return pydantic(Customer("ada"), message_history=history)

    draft = "old"
    handle = await start(cluster, handler)
    await cluster.advance(minutes=1)
    draft = "new"
    assert "message_history" in await parked(cluster, handle)
    draft = "old"
    assert await (await start(cluster, handler)).result(timeout_ms=86_400_000)


def settings_of_run(temperature, token="a"):
    settings = agents.ModelSettings(temperature=temperature, extra_headers={"token": token})
    return {"run_config": agents.RunConfig(model_settings=settings)}


@pytest.mark.parametrize(
    ("run", "before", "after", "differs"),
    [
        (pydantic, {"instructions": "In French."}, {"instructions": "In Greek."}, True),
        (
            pydantic,
            {"instructions": [lambda: "A", "B"]},
            {"instructions": [lambda: "A", "C"]},
            True,
        ),
        (pydantic, {"model_settings": {"seed": 1}}, {"model_settings": {"seed": 2}}, True),
        (pydantic, {"model_settings": {"timeout": 1}}, {"model_settings": {"timeout": 2}}, False),
        (pydantic, {"output_type": str | int}, {"output_type": str | float}, True),
        (pydantic, {"user_id": "ada"}, {"user_id": "eve"}, True),
        (openai, settings_of_run(0), settings_of_run(1), True),
        (openai, settings_of_run(0), settings_of_run(0, "rotated"), False),
    ],
)
async def test_the_arguments_of_one_run_identify_it(cluster, run, before, after, differs):
    options = before
    handle = await start(cluster, lambda: run(Customer("ada"), **options))
    await cluster.advance(minutes=1)
    options = after
    if differs:
        assert "agent_run" in await parked(cluster, handle)
    else:
        assert await handle.result(timeout_ms=86_400_000)
    assert PAID == ["ada"]


@pytest.mark.parametrize("how", ["run", "run_stream", "iter"])
async def test_concurrent_runs_keep_their_own_instructions(cluster, how):
    def model(messages, info):
        return ai.ModelResponse([ai.TextPart(info.instructions)])

    async def stream(messages, info):
        yield info.instructions

    async def answer(agent, language):
        if how == "run":
            return (await agent.run("hi", instructions=language)).output
        async with getattr(agent, how)("hi", instructions=language) as run:
            if how == "run_stream":
                return await run.get_output()
            async for _ in run:
                pass
            return run.result.output

    async def handler():
        fake = FunctionModel(model, stream_function=stream)
        agent = ai.Agent(fake, name="desk", capabilities=[CoordDurability()])
        seen.append(await asyncio.gather(*(answer(agent, one) for one in languages)))
        return "done"

    languages, seen = ["French", "Greek"], []
    handle = await start(cluster, handler)
    await cluster.advance(minutes=1)
    languages.reverse()
    assert await handle.result(timeout_ms=86_400_000)
    assert seen == [["French", "Greek"], ["Greek", "French"]]


@pytest.mark.parametrize(
    ("before", "after", "differs"),
    [
        (lambda: True, lambda: True, False),
        (lambda: True, lambda: False, True),
        (lambda: ai.ToolDenied("no"), lambda: ai.ToolDenied("no"), False),
        (lambda: ai.ToolDenied("no"), ai.ToolApproved, True),
        (ai.ToolApproved, lambda: ai.ToolApproved(override_args={"cents": 1}), True),
    ],
)
async def test_another_decision_never_gets_the_old_outcome(cluster, before, after, differs):
    def model(messages, info):
        is_new = len(messages) == 1
        return ai.ModelResponse([ai.ToolCallPart("pay", {}, "c") if is_new else ai.TextPart("end")])

    async def pay(cents: int = 5) -> int:
        return cents

    async def handler():
        agent = ai.Agent(
            FunctionModel(model),
            name="desk",
            output_type=[str, ai.DeferredToolRequests],
            tools=[ai.Tool(pay, requires_approval=True)],
            capabilities=[CoordDurability()],
        )
        history = (await agent.run("pay")).all_messages()
        results = ai.DeferredToolResults(approvals={"c": decision()})
        return (await agent.run(message_history=history, deferred_tool_results=results)).output

    decision = before
    handle = await start(cluster, handler)
    await cluster.advance(minutes=1)
    decision = after
    if differs:
        assert "deferred_tool_results" in await parked(cluster, handle)
    else:
        assert await handle.result(timeout_ms=86_400_000)


async def test_the_items_that_a_run_adds_to_a_session_are_data(cluster):
    class Notes(agents.RunHooks):
        async def on_agent_end(self, *_):
            await CoordSession("notes").add_items([{"role": "user", "content": note}])

    note = "old"
    handle = await start(cluster, lambda: openai(Customer("ada"), hooks=Notes()))
    await cluster.advance(minutes=1)
    note = "new"
    assert "session.add" in await parked(cluster, handle)


async def test_the_jitter_of_a_retry_does_not_park_the_run(cluster):
    OUTAGES["model"] = [ModelConnectionError("m", "refused") for _ in range(2)]
    retries = [RetryOnModelErrors()]
    handle = await start(
        cluster, lambda: pydantic(Customer("ada"), capabilities=retries), retry=Retry(1)
    )
    assert await handle.result(timeout_ms=86_400_000)


async def test_a_deploy_that_removes_an_open_approval_parks_the_run(cluster):
    gated = ["pay"]
    handle = await start(cluster, lambda: pydantic(Customer("ada"), gated=gated))
    await cluster.advance(minutes=1)
    gated = []
    await handle.signal(SIGNALS[-1], False)
    await cluster.advance(5)
    assert "needs_approval:pay" in (await handle.info()).parked
    assert not PAID
