"""The rules for answers hold for a plain handler and for every framework."""

import asyncio
import json
from functools import partial

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai", "openai-agents", "langgraph")

import agents
import pydantic_ai
from langchain_core.messages import AIMessage, RemoveMessage
from langgraph.graph import MessagesState
from langgraph.types import interrupt
from pydantic_ai.capabilities import Hooks

from coord.integrations.chat import Draft
from coord.integrations.chat.parts import ChatError
from coord.integrations.chat.protocols.ag_ui import AgUi
from coord.integrations.openai_agents import CoordSession
from coord.testing import crash_everywhere
from tests.support.help_desk import (
    CUT_PDF,
    FRAMEWORKS,
    KINDS,
    PDF,
    PNG,
    REFUSAL,
    SECRET,
    STATEFUL,
    Desk,
    locate,
    shown,
)

pytestmark = pytest.mark.slow

each_kind = pytest.mark.parametrize("kind", KINDS)
each_stateful = pytest.mark.parametrize("kind", STATEFUL)
long = partial(pytest.param, marks=pytest.mark.long)


def kinds(*short):
    """Test these kinds in every run, and the others with --long."""
    return pytest.mark.parametrize("kind", [one if one in short else long(one) for one in KINDS])


async def continues_without_the_secret(desk):
    assert (await desk.say("hi")).status == "completed"
    assert SECRET not in json.dumps(desk.prompts[-1])
    assert SECRET not in str([one.parts for one in (await desk.open()).turns])


# ---- only accepted text stays


@kinds("pydantic_ai", *STATEFUL)
@pytest.mark.parametrize("catches", [long(True), False])
async def test_rejected_text_is_retracted(cluster, kind, catches):
    desk = Desk(cluster, kind, guarded=True, catches=catches, show_reasoning=True)
    turn = await desk.say("code")
    assert SECRET in str(desk.states), "the text is streamed before the verdict"
    assert (turn.status, shown(turn)) == (("completed", [REFUSAL]) if catches else ("failed", []))
    await continues_without_the_secret(desk)


async def test_a_thread_loses_rejected_text_although_the_handler_gets_no_history(cluster):
    desk = Desk(cluster, "langgraph_thread", guarded=True, history=0)
    await desk.say("code")
    await continues_without_the_secret(desk)
    assert desk.told == ["code", "hi"]


@pytest.mark.parametrize("kind", ["plain", "pydantic_ai", "openai_agents", long("openai_session")])
async def test_a_stop_before_the_verdict_retracts_the_text(cluster, kind):
    desk = Desk(cluster, kind, guarded=True)
    turn = await desk.send("code")
    await desk.sees(turn, SECRET)
    assert shown(await desk.stop(turn)) == []
    turn = await desk.send("code", name="again")
    await desk.judging.wait()
    assert shown(await desk.stop(turn)) == []
    await continues_without_the_secret(desk)


@pytest.mark.parametrize("kind", ["langgraph", "langgraph_thread"])
async def test_a_stopped_graph_keeps_its_finished_message_out_of_later_prompts(cluster, kind):
    desk = Desk(cluster, kind, guarded=True)
    turn = await desk.send("code")
    await desk.sees(turn, SECRET)
    assert shown(await desk.stop(turn)) == [], "it was not finished"
    turn = await desk.send("code", name="again")
    await desk.judging.wait()
    assert SECRET in shown(await desk.stop(turn))[0]
    assert (await desk.say("hi")).status == "completed"
    assert SECRET not in json.dumps(desk.prompts[-1])
    assert SECRET in shown((await desk.open()).turns[1])[0]


@each_kind
async def test_without_a_guardrail_a_stop_keeps_the_text(cluster, kind):
    desk = Desk(cluster, kind)
    turn = await desk.send("code")
    await desk.sees(turn, SECRET)
    assert SECRET in shown(await desk.stop(turn))[0]


@each_kind
@pytest.mark.long
async def test_accepted_text_stays_once_after_a_crash_during_the_check(cluster, kind):
    desk = Desk(cluster, kind, guarded=True)
    turn = await desk.send("order")
    await desk.judging.wait()
    desk.workers.kill()
    turn = await desk.follow(turn)
    assert shown(turn) == ["One moment.", ("lookup", "done", "shipped"), "Answer 2."]
    await desk.say("hi")
    assert " ".join(desk.told).count("Answer 2.") == 1


@pytest.mark.parametrize("kind", FRAMEWORKS)
@pytest.mark.long
async def test_a_handler_retracts_what_its_agent_has_said(cluster, kind):
    async def run(ctx, turn, answer):
        with Draft(ctx) as draft:
            await answer(ctx, turn)
            if turn.text == "code":
                draft.retract()
                ctx.emit(REFUSAL)

    desk = Desk(cluster, kind, run=run)
    assert shown(await desk.say("code")) == [REFUSAL]
    await continues_without_the_secret(desk)


@pytest.mark.parametrize("kind", ["openai_agents", "openai_session"])
@pytest.mark.parametrize("ending", ["verdict", "stop"])
async def test_a_message_that_an_input_guardrail_has_not_accepted_is_withheld(
    cluster, kind, ending
):
    @agents.input_guardrail
    async def check(context, agent, items):
        await asyncio.sleep(30 if items[-1]["content"] == "code" else 0)
        return agents.GuardrailFunctionOutput(None, "code" in str(items))

    desk = Desk(cluster, kind)
    desk.assistant.input_guardrails = [check]
    turn = await desk.send("code")
    await desk.sees(turn, SECRET)
    turn = await (desk.stop if ending == "stop" else desk.follow)(turn)
    assert shown(turn) == [("withheld",), *([REFUSAL] if ending == "verdict" else [])]
    turn = await desk.send("hi")
    await desk.sees(turn, "Answer")
    assert desk.told == ["hi"]
    assert shown(await desk.stop(turn))[0].startswith("Answer"), "this message was accepted"


@each_kind
@pytest.mark.long
async def test_a_handler_withholds_a_message(cluster, kind):
    async def run(ctx, turn, answer):
        with Draft(ctx) as draft:
            await answer(ctx, turn)
            if turn.text == "code":
                draft.retract(question=True)

    desk = Desk(cluster, kind, run=run)
    await desk.say("hi")
    await desk.say("code")
    await desk.say("bye")
    assert desk.told == ["hi", "Answer 1.", "bye"]


async def test_a_tool_result_that_is_the_rejected_output_is_withheld(cluster):
    async def lookup() -> str:
        return SECRET

    desk = Desk(cluster, "openai_agents", guarded=True)
    desk.assistant.tools = [agents.function_tool(lookup)]
    desk.assistant.tool_use_behavior = "stop_on_first_tool"
    turn = await desk.say("order")
    assert shown(turn) == ["One moment.", ("lookup", "done", "The result was withheld."), REFUSAL]
    await continues_without_the_secret(desk)


@pytest.mark.parametrize("place", ["validator", "hook"])
@pytest.mark.parametrize("how", ["retry", "rewrite"])
async def test_pydantic_ai_asks_again_or_rewrites(cluster, place, how):
    async def check(output: str) -> str:
        if SECRET in output and how == "retry":
            raise pydantic_ai.ModelRetry("Do not tell.")
        return REFUSAL if SECRET in output else output

    async def hook(ctx, *, request_context, response):
        response.parts[-1].content = await check(response.text)
        return response

    hooks = [Hooks(after_model_request=hook)] if place == "hook" else []
    desk = Desk(cluster, "pydantic_ai", capabilities=hooks)
    if place == "validator":
        desk.assistant.output_validator(check)
    assert shown(await desk.say("code")) == [REFUSAL]
    await continues_without_the_secret(desk)


@pytest.mark.parametrize("kind", ["langgraph", "langgraph_thread"])
@pytest.mark.parametrize("how", ["replace", long("remove")])
@pytest.mark.parametrize("asks", [False, True])
async def test_a_node_replaces_or_removes_a_message(cluster, kind, how, asks):
    async def guard(state):
        last = state["messages"][-1]
        if SECRET not in last.text or (asks and interrupt("Fine?")):
            return None
        if how == "replace":
            return {"messages": [AIMessage(REFUSAL, id=last.id)]}
        return {"messages": [RemoveMessage(last.id), AIMessage(REFUSAL)]}

    desk = Desk(cluster, kind)
    desk.assistant = desk.with_langgraph(guard)
    turn = await desk.say("code")
    turn = await desk.answer(turn, approved=False) if asks else turn
    assert [one for one in shown(turn) if isinstance(one, str)] == [REFUSAL]
    await continues_without_the_secret(desk)


# ---- a turn that ends between a call and its result


@kinds("plain", *STATEFUL)
@pytest.mark.parametrize("question", ["order", long("buy"), long("where")])
async def test_the_conversation_continues_after_an_unfinished_call(cluster, kind, question):
    desk = Desk(cluster, kind)
    turn = await desk.send(question)
    await (desk.looked_up.wait() if question == "order" else desk.follow(turn))
    assert (await desk.stop(turn)).status == "stopped"
    assert [(await desk.say(text)).status for text in ("a", "b")] == ["completed"] * 2
    assert (desk.faults, desk.told[0]) == ([], question)


# ---- reasoning


@kinds("plain", "pydantic_ai", "openai_agents", "langgraph")
@pytest.mark.parametrize("is_shown", [long(False), True])
async def test_reasoning_is_private_or_a_part_of_its_own(cluster, kind, is_shown):
    desk = Desk(cluster, kind, **({"show_reasoning": True} if is_shown else {}))
    turn = await desk.say("hi")
    reasoning = [("reasoning", "Hmm, Answer 1.")] if is_shown else []
    assert [(one.kind, one.value) for one in turn.parts] == [*reasoning, ("text", "Answer 1. ")]
    assert json.loads((await cluster.client.tasks.get(turn.task_id)).result) == "Answer 1. "
    await desk.say("bye")
    assert desk.told == ["hi", "Answer 1.", "bye"]


async def test_only_a_stopped_call_that_had_begun_may_have_taken_effect(cluster):
    desk = Desk(cluster, "pydantic_ai")
    turn = await desk.send("order")
    await desk.looked_up.wait()
    await cluster.advance(seconds=5)
    await desk.stop(turn)
    await desk.stop(await desk.say("buy"))
    await desk.say("hi")
    assert ["taken effect" in one for one in desk.told if "turn ended" in one] == [True, False]


# ---- browser tools


@kinds("plain", "pydantic_ai", "openai_agents", "langgraph_thread")
async def test_a_browser_tool_suspends_the_turn_until_its_result(cluster, kind):
    desk, place = Desk(cluster, kind), {"type": "image", "image_url": f"x{'y' * 5_000}"}
    turn = await desk.say("where")
    assert shown(turn) == ["One moment.", ("locate", "asking", None)]
    assert turn.asking[0].in_browser
    await cluster.advance(days=2)
    turn = await desk.answer(turn, json.dumps(place))
    assert shown(turn) == ["One moment.", ("locate", "done", place), "Answer 2."]
    assert json.loads(desk.prompts[-1][-1]["content"]) == place, "it is data, not an image"
    turn = await desk.answer(await desk.say("where", name="again"), "no signal", approved=False)
    assert shown(turn) == ["One moment.", ("locate", "failed", "no signal"), "Answer 4."]
    assert "no signal" in desk.told[-1]


@pytest.mark.parametrize("kind", ["pydantic_ai", "openai_agents", "langgraph", "approved"])
async def test_a_page_sees_a_browser_call_only_when_its_result_is_awaited(cluster, kind):
    """When a response ends, CopilotKit runs every call of its tools that has no result."""
    desk, ran = Desk(cluster, "openai_agents" if kind == "approved" else kind), []
    if kind == "approved":
        desk.assistant.tools[1] = agents.function_tool(locate, needs_approval=True)
        vars(desk.task._chat)["user_approvals"] |= {"locate"}
    turn = await desk.say("all")
    while turn.asking:
        messages = AgUi.messages([turn], "")
        excluded = {one.get("toolCallId") for one in messages}
        excluded |= {one.id for one in turn.asking if not one.in_browser}
        calls = [call for one in messages for call in one.get("toolCalls", ())]
        ran += [
            1 for one in calls if one["function"]["name"] == "locate" and one["id"] not in excluded
        ]
        turn = await desk.answer(turn, "Oslo")
    assert (turn.status, len(ran)) == ("completed", 2)
    assert shown(turn).count(("locate", "done", "Oslo")) == 2


# ---- attachments and summaries


@kinds("plain", *STATEFUL)
async def test_a_file_that_the_provider_refuses_fails_only_its_own_turn(cluster, kind):
    desk = Desk(cluster, kind)
    turns = [await desk.say("a", PNG), await desk.say("b", CUT_PDF), await desk.say("c")]
    assert [one.status for one in turns] == ["completed", "failed", "completed"]
    assert desk.attached == [PNG.data]


@kinds("pydantic_ai", *STATEFUL)
async def test_attachments_reach_the_model_and_are_stored_only_once(cluster, kind):
    desk = Desk(cluster, kind)
    turn = await desk.say("buy", PNG, PDF)
    assert desk.attached == [PNG.data, PDF.data]
    await desk.answer(turn)
    assert desk.attached == [PNG.data, PDF.data]
    turn = await desk.say("hi")
    assert (turn.status, desk.attached) == ("completed", [PNG.data, PDF.data])
    client, turns = cluster.client, (await desk.open()).turns
    entries = [entry for one in turns for entry in await client.journal.read(one.task_id)]
    assert sum(len(one.outcome) for one in entries) < 50_000
    assert sum(len(one.value) for one in await client.kv.get_prefix("")) < 100_000
    assert sum(one.size for one in await client.blobs.list("")) < 100_000


@pytest.mark.parametrize("kind", [one for one in KINDS if one not in STATEFUL])
@pytest.mark.long
async def test_a_summary_reaches_the_model(cluster, kind):
    async def summary(messages):
        return "They said a."

    async def run(ctx, turn, answer):
        await answer(ctx, await turn.summarize(summary, keep=1))

    desk = Desk(cluster, kind, run=run)
    for text in "abc":
        await desk.say(text)
    assert desk.told[0].endswith("They said a.")
    assert desk.told[1:] == ["b", "Answer 2.", "c"]


# ---- regenerate, edit and retry


@kinds("plain", *STATEFUL)
async def test_replaced_turns_leave_later_prompts(cluster, kind):
    desk = Desk(cluster, kind)
    for name in "123":
        await desk.say("yes", name=name)
    for _ in range(2):
        await desk.say("yes", name="3", intent="regenerate")
        assert desk.told == ["yes", "Answer 1.", "yes", "Answer 2.", "yes"]
    await desk.say("no", name="2", intent="edit")
    assert desk.told == ["yes", "Answer 1.", "no"]
    await desk.stop(await desk.send("never", name="1", intent="edit"))
    await desk.say("hi")
    assert desk.told in (["never", "hi"], ["hi"])


@each_stateful
async def test_turns_that_an_older_release_stored_are_replaced_too(cluster, kind):
    desk = Desk(cluster, kind)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("coord.integrations.chat.frameworks.langgraph.TURN", "unknown")
        for name in "123":
            await desk.say("yes", name=name)
    await cluster.client.kv.delete_prefix("openai-agents/ada/turns/")
    for _ in range(2):
        await desk.say("yes", name="3", intent="regenerate")
        assert desk.told == ["yes", "Answer 1.", "yes", "Answer 2.", "yes"]
    await desk.say("no", name="2", intent="edit")
    assert desk.told == ["yes", "Answer 1.", "no"]


async def test_what_the_application_adds_to_a_session_stays(cluster):
    desk, note = Desk(cluster, "openai_session"), {"role": "assistant", "content": "A note."}
    await desk.say("hi")
    await CoordSession("ada", cluster.client).add_items([note])
    await desk.say("hi", intent="regenerate")
    assert desk.told == ["A note.", "hi"]


async def test_a_thread_with_other_state_refuses_to_replace_a_turn(cluster):
    class State(MessagesState):
        notes: str

    desk = Desk(cluster, "langgraph_thread")
    desk.assistant = desk.with_langgraph(state=State)
    await desk.say("hi")
    with pytest.raises(ChatError, match="changed state that later answers depend on"):
        await desk.send("hi", intent="regenerate")
    await desk.say("bye")
    assert desk.told == ["hi", "Answer 1.", "bye"]


@each_kind
@pytest.mark.long
async def test_a_retry_continues_without_repeating_the_question(cluster, kind):
    desk = Desk(cluster, kind)
    complete, desk.transport.handler = desk.transport.handler, lambda request: 1 / 0
    assert (await desk.say("hi")).status == "failed"
    desk.transport.handler = complete
    assert shown(await desk.say("hi", intent="regenerate")) == ["Answer 1."]
    assert desk.told == ["hi"]


@each_kind
@pytest.mark.long
@pytest.mark.timeout(900)
async def test_sweep_of_crashes(kind):
    async def scenario(cluster):
        desk = Desk(cluster, kind, guarded=True)
        turn = await desk.answer(await desk.say("where"), '{"city":"Oslo"}')
        assert shown(turn)[:-1] == ["One moment.", ("locate", "done", {"city": "Oslo"})]
        assert shown(await desk.say("code")) == [REFUSAL]
        await desk.say("hi")
        await desk.say("bye", name="hi", intent="edit")
        assert ("hi" in desk.told, SECRET in str(desk.told), desk.faults) == (False, False, [])

    assert await crash_everywhere(scenario) > 10
