"""Drafts and browser tools in a plain chat handler."""

import asyncio

import pytest

from agentnode import Agent, Context, PermanentError
from coord.integrations.chat import Draft, browser_tool, call_tool, chat_task
from coord.integrations.chat.conversation import Decision
from tests.support.chat import Site
from tests.support.pages import Page


@browser_tool
def locate(place: str) -> dict:
    """Find a place."""


async def price() -> int:
    return 12


async def test_a_draft_takes_its_children_and_data_along_but_not_its_calls(cluster):
    agent = Agent()

    @agent.task()
    async def write(ctx: Context) -> None:
        ctx.emit("secret")
        await call_tool(ctx, price)

    @chat_task(agent, user_approvals=["send"], conversations="default/reply")
    async def reply(ctx, turn):
        ctx.emit("before")
        with Draft(ctx) as draft:
            ctx.emit({"secret": True})
            await ctx.call(write)
            await ctx.approve("send", {})
            draft.retract()
            ctx.emit("after")

    cluster.work(agent)
    site = Site(reply)
    assert "secret" in (await site.say("hi")).shown, "a suspension is no verdict"
    kept = ["before", ("price", {}, 12), ("send", {}, {"approved": True}), "after"]
    assert (await site.decide(True)).shown == kept
    assert await site.answers() == [kept]


async def test_the_undecided_draft_of_a_cancelled_child_is_retracted(cluster):
    agent = Agent()

    @agent.task()
    async def write(ctx: Context) -> None:
        with Draft(ctx):
            ctx.emit("secret")
            await ctx.wait("verdict")

    @chat_task(agent, conversations="default/reply")
    async def reply(ctx, turn):
        child = await ctx.start(write)
        await ctx.sleep(5_000)
        await child.cancel()
        return "Sorry."

    cluster.work(agent)
    assert await (await reply.submit("ada", "hi")).result() == "Sorry."


@pytest.mark.slow
@pytest.mark.parametrize("text", ["not JSON", "NaN", "1e999", '"\\ud800"', "[" * 5_000, ""])
async def test_parallel_browser_calls_get_their_own_results_whatever_they_are(cluster, text):
    agent, results = Agent(), []

    @chat_task(agent, conversations="default/reply")
    async def reply(ctx, turn):
        results[:] = await asyncio.gather(locate("a"), locate("b"))

    cluster.work(agent)
    await Site(reply).say("hi")
    conversation = await reply._chat.open(cluster.client, "ada")
    turn = await conversation.current(conversation.turns[0])
    answers = {"a": text, "b": '{"x": 1}'}
    decisions = [Decision(one.approval, True, answers[one.value["place"]]) for one in turn.asking]
    await conversation.decide(reversed(decisions), "ada")
    *_, turn = [one async for one in conversation.follow(turn)]
    assert results == [text, {"x": 1}]
    assert {one.value["place"]: one.output for one in turn.parts} == {"a": text, "b": {"x": 1}}


async def test_a_browser_tool_fails_where_no_page_would_answer(cluster):
    agent = Agent()

    @agent.task()
    async def alone(ctx: Context) -> str:
        with pytest.raises(PermanentError) as caught:
            await locate("a")
        return str(caught.value)

    cluster.work(agent)
    assert "cannot wait for the page here" in await (await alone.submit()).result()


@pytest.mark.slow
async def test_the_guide(cluster):
    page = Page("guides/chat-agents.md").module()
    cluster.work(page.agent)
    await Site(page.shop).say("tea")
    assert (await Site(page.shop).decide(True)).shown[-1] == "Your tea is on its way."
    assert (await Site(page.careful, "ada2").say("password")).shown == ["I cannot repeat that."]
    await Site(page.weather, "ada3").say("Is it sunny?")
    conversation = await page.weather._chat.open(cluster.client, "ada3")
    turn = await conversation.current(conversation.turns[0])
    await conversation.decide([Decision(turn.asking[0].approval, True, '{"city":"Oslo"}')], "ada")
    *_, turn = [one async for one in conversation.follow(turn)]
    assert turn.parts[-1].value == "It is sunny in Oslo."
