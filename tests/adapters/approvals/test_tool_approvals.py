"""A deploy changes an agent while it waits for a decision. Each decision stays with its call."""

import json
from datetime import timedelta

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai", "openai-agents")

import agents
import pydantic_ai as ai
from openai.types.responses import ResponseFunctionToolCall, ResponseOutputMessage
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.models.function import FunctionModel

from agentnode import Agent, Retry, current_context, days, service
from coord.integrations.agent_steps import AgentSteps
from coord.integrations.openai_agents import run_agent
from coord.integrations.pydantic_ai import CoordDurability
from coord.integrations.pydantic_ai.approvals import Approvals
from tests.support.offline import checked, replayed

pytestmark = pytest.mark.slow


@service
class Desk:
    """An agent whose tools are letters. A capital in `tools` needs an approval. Each word of
    `script` is one model response, and the call `a` of the second response is logged as `a1`."""

    def __init__(self, script, tools):
        self.turns, self.tools = script.split(), tools
        self.ran, self.asked, self.signals = [], [], []
        self.call_id = "{}{}".format

    async def start(self, cluster, framework):
        app = Agent()

        @app.task(retry=Retry(1))
        async def serve() -> str:
            return await getattr(self, framework)()

        self.app = app
        cluster.work(app)
        self.cluster, self.handle = cluster, await serve.submit()
        await cluster.advance(10)
        return self

    async def answer(self, *verdicts):
        for verdict in verdicts:
            signals, self.signals = self.signals, []
            assert signals
            for signal in signals:
                await self.handle.signal(signal, verdict)
            await self.cluster.advance(10)

    async def keep(self):
        """Let a parked run continue, with one decision for each skipped call."""
        for _ in self.tools:
            if (await self.handle.info()).parked:
                await self.cluster.client.tasks.resolve(self.handle.task_id, keep=True)
                await self.cluster.advance(10)

    async def outcome(self):
        assert await self.handle.result(timeout_ms=60_000) == "end"
        return " ".join(self.asked), " ".join(sorted(self.ran))

    def functions(self):
        def function(name):
            async def act(turn: int) -> str:
                self.ran.append(f"{name}{turn}")
                return "done"

            act.__name__ = name
            return act

        return [(function(one.lower()), one.isupper()) for one in self.tools]

    def next_calls(self):
        """Count responses here, so that a repeated model call would derail the script."""
        self.turn = getattr(self, "turn", -1) + 1
        names = self.turns[self.turn] if self.turn < len(self.turns) else ""
        return [(one, {"turn": self.turn}, self.call_id(one, self.turn)) for one in names]

    def pydantic_agent(self, *capabilities, **options):
        async def model(messages, info):
            calls = [ai.ToolCallPart(*one) for one in self.next_calls()]
            return ai.ModelResponse(calls or [ai.TextPart("end")])

        tools = [ai.Tool(act, requires_approval=gated) for act, gated in self.functions()]
        options["capabilities"] = [*capabilities, CoordDurability()]
        return ai.Agent(FunctionModel(model), name="desk", tools=tools, **options)

    async def ask(self, run, requests, token):
        self.asked += [f"{one.tool_name}{one.args['turn']}" for one in requests.approvals]
        self.signals.append(token.split("/")[1])

    async def pydantic(self):
        handler = HandleDeferredToolCalls(self.ask, timeout=timedelta(days=1))
        agent = self.pydantic_agent(*([] if self.tools.islower() else [handler]))
        result = await agent.run("help")
        self.messages = result.all_messages()
        return result.output

    async def two_runs(self):
        ctx = current_context()
        agent = self.pydantic_agent(output_type=[str, ai.DeferredToolRequests])
        result = await agent.run("help")
        if isinstance(requests := result.output, ai.DeferredToolRequests):
            await ctx.step(self.ask, None, requests, "task/verdict", key="ask")
            results = requests.build_results(approvals={"a0": await ctx.wait("verdict")})
            history = result.all_messages()
            result = await agent.run(message_history=history, deferred_tool_results=results)
        return result.output

    async def openai(self):
        next_calls = self.next_calls

        class Model(agents.Model):
            stream_response = None

            async def get_response(self, **_):
                calls = [
                    ResponseFunctionToolCall(
                        type="function_call", name=name, arguments=json.dumps(args), call_id=call_id
                    )
                    for name, args, call_id in next_calls()
                ]
                content = [{"type": "output_text", "text": "end", "annotations": []}]
                end = ResponseOutputMessage(
                    id="m", type="message", role="assistant", status="completed", content=content
                )
                return agents.ModelResponse(calls or [end], agents.Usage(), None)

        async def ask(request):
            self.asked.append(f"{request.tool}{json.loads(request.arguments)['turn']}")
            self.signals.append(request.signal)

        tools = [agents.function_tool(act, needs_approval=gated) for act, gated in self.functions()]
        agent = agents.Agent(name="desk", model=Model(), tools=tools)
        result = await run_agent(agent, "help", on_approval=ask, approval_timeout_ms=days(1))
        return result.final_output


# The script, the tools and answers before and after the deploy, the calls shown, and those run.
DEPLOYS = {
    "approved tool ungated": ("a b", "AB", [True], "aB", [False], "a0 b1", "a0"),
    "rejected tool ungated": ("a b", "AB", [False], "aB", [True], "a0 b1", "b1"),
    "ungated, then rejected": ("a a", "A", [], "a", [False], "a0", "a1"),
    "ungated, then approved": ("ab c", "ABC", [], "abC", [True, True], "a0 b0 c1", "a0 b0 c1"),
    "one of two ungated": ("ab", "AB", [], "aB", [False], "a0 b0", ""),
    "finished tool gated": ("a b a", "aB", [], "AB", [True, False], "b1 a2", "a0 b1"),
}
# The OpenAI SDK cannot continue a run that calls an unknown tool.
UNKNOWN_TOOLS = {
    "approved tool removed": ("a b", "AB", [True], "B", [False], "a0 b1", "a0"),
    "one of two removed": ("ab", "AB", [], "B", [True], "a0 b0", "b0"),
    "gated tool added": ("ab", "A", [], "AB", [True, False], "a0 b0", "a0"),
    "earlier gated tool added": ("a b", "B", [], "AB", [True, False], "b1 a0", "b1"),
}


# These park a run of Pydantic AI even if it has a legacy journal.
NEED_KEEP = ["ungated, then rejected", "one of two ungated"]


@pytest.mark.parametrize(
    ("framework", "case"),
    [("openai", one) for one in DEPLOYS]
    + [("pydantic", one) for one in DEPLOYS | UNKNOWN_TOOLS if one not in NEED_KEEP],
)
async def test_only_approved_calls_run(cluster, framework, case, request):
    if framework == "pydantic":  # a new run would park
        request.getfixturevalue("legacy_journal")
    script, old, early, new, late, asked, ran = (DEPLOYS | UNKNOWN_TOOLS)[case]
    desk = await Desk(script, old).start(cluster, framework)
    await desk.answer(*early)
    desk.tools = new
    assert (await checked(cluster.client, desk.app)).is_safe
    await desk.answer(*late)
    assert await desk.outcome() == (asked, ran)


@pytest.mark.parametrize("case", DEPLOYS | UNKNOWN_TOOLS)
async def test_a_deploy_parks_a_pydantic_run_until_a_rollback(cluster, case):
    script, old, early, new, *_ = (DEPLOYS | UNKNOWN_TOOLS)[case]
    desk = await Desk(script, old).start(cluster, "pydantic")
    await desk.answer(*early)
    desk.tools, before = new, (list(desk.asked), list(desk.ran))
    assert "continue" not in (await checked(cluster.client, desk.app)).counts
    await desk.answer(False)
    await cluster.advance(hours=1)  # a replay stalls first if two calls share the request
    assert (await desk.handle.info()).parked
    assert (desk.asked, desk.ran) == before
    desk.tools = old
    cluster.work(desk.app)
    await cluster.advance(60)
    while desk.signals:
        await desk.answer(False)
    _, ran = await desk.outcome()
    assert [one for one in ran.split() if one[0].upper() in old] == ["a0"] * sum(early)


@pytest.mark.parametrize("case", NEED_KEEP)
async def test_keep_does_not_run_a_rejected_call(cluster, case):
    script, old, _, new, _, asked, ran = DEPLOYS[case]
    desk = await Desk(script, old).start(cluster, "pydantic")
    desk.tools = new
    await desk.answer(False)
    await desk.keep()
    assert await desk.outcome() == (asked, ran)


@pytest.mark.parametrize("framework", ["openai", "pydantic"])
async def test_a_timeout_still_rejects_an_ungated_call(cluster, framework):
    desk = await Desk("a", "A").start(cluster, framework)
    desk.tools = "a"
    await desk.answer("not a decision")
    await desk.keep()
    await cluster.advance(days=1)
    assert await desk.outcome() == ("a0", "")


@pytest.mark.usefixtures("legacy_journal")
async def test_requests_of_release_0_3_0_with_repeated_call_ids(cluster, monkeypatch):
    step = AgentSteps.step

    async def released_step(self, key, body, *_):
        async def released():
            return {k: v for k, v in (await body()).items() if k not in ("turn", "timeout_s")}

        return await step(self, key, released)

    async def nothing(*_):
        pass

    desk = Desk("a a a", "A")
    desk.call_id = lambda name, turn: "call_0"
    with monkeypatch.context() as patch:
        patch.setattr(AgentSteps, "step", released_step)
        patch.setattr(Approvals, "note_requirement", nothing)
        await desk.start(cluster, "pydantic")
        await desk.answer(False, True)
    desk.tools = "a"
    await desk.answer({"approvals": {"call_0": False}})
    assert await desk.outcome() == ("a0 a1 a2", "a1")
    parts = [part for message in desk.messages for part in message.parts]
    outcomes = [part.outcome for part in parts if isinstance(part, ai.ToolReturnPart)]
    assert outcomes == ["denied", "success", "denied"]


@pytest.mark.parametrize("verdict", [False, True])
@pytest.mark.usefixtures("legacy_journal")
async def test_a_decision_that_the_handler_waits_for_itself(cluster, verdict):
    desk = await Desk("a", "A").start(cluster, "two_runs")
    desk.tools = "a"
    await desk.answer(verdict)
    assert await desk.outcome() == ("a0", "a0" if verdict else "")


async def test_an_ungated_call_does_not_run_with_arguments_that_were_overridden(cluster):
    desk = await Desk("a", "A").start(cluster, "pydantic")
    desk.tools = "a"
    assert (await checked(cluster.client, desk.app)).counts == {"parked": 1}
    edited = {"kind": "tool-approved", "override_args": {"turn": 7}}
    await desk.answer({"approvals": {"a0": edited}})
    await desk.keep()
    task = await cluster.client.tasks.get(desk.handle.task_id)
    assert "tool 'a' was answered with other arguments" in task.parked
    desk.tools = "A"
    cluster.work(desk.app)
    assert await desk.outcome() == ("a0", "a7")


@pytest.mark.parametrize("left", ["a", "B"])
async def test_a_removed_tool_parks_an_openai_run_until_it_is_restored(cluster, left):
    desk = await Desk("a b", "aB").start(cluster, "openai")
    desk.tools = left
    assert (await checked(cluster.client, desk.app)).counts == {"parked": 1}
    await desk.answer(False)
    assert "no longer has the tool" in (await cluster.client.tasks.get(desk.handle.task_id)).parked
    desk.tools = "aB"
    cluster.work(desk.app)
    assert await desk.outcome() == ("b1", "a0")


@pytest.mark.parametrize("framework", ["pydantic", "openai"])
async def test_an_offline_replay_calls_neither_model_nor_tools(cluster, framework):
    desk = await Desk("ab c", "abC").start(cluster, framework)
    assert (await checked(cluster.client, desk.app)).counts == {"continue": 1}
    assert "Match" in await replayed(cluster.client, desk.app, desk.handle.task_id)
    await desk.answer(True)
    assert "the recorded result" in await replayed(cluster.client, desk.app, desk.handle.task_id)
    assert (await desk.outcome(), desk.turn) == (("c1", "a0 b0 c1"), 2)
