"""A request that is repeated, delayed or sent by a stale tab neither removes nor reruns a turn."""

import json

import pytest

from agentnode import Agent, Context
from coord.integrations.chat import Turn, call_tool, chat_task
from tests.support.chat import Site

pytestmark = pytest.mark.slow


runs = []


async def mail(text: str) -> None:
    runs.append(text)


@pytest.fixture
async def site(cluster):
    agent = Agent()
    runs.clear()

    @chat_task(agent, conversations="reply", user_approvals=["buy"])
    async def reply(ctx: Context, turn: Turn) -> str:
        if turn.text == "buy":
            await ctx.approve("buy", "tea")
        await call_tool(ctx, mail, text=turn.text)
        return "sent"

    cluster.work(agent)
    found = Site(reply)
    found.runs, found.task = runs, reply
    return found


def send(site, text, name="m", **fields):
    message = {"id": name, "role": "user", "parts": [{"type": "text", "text": text}]}
    return site.call("POST", "/vercel", {"id": site.name, "messages": [message], **fields})


class Tab:
    """An AG-UI client, of which only the state matters."""

    def __init__(self, site):
        self.site, self.state = site, {}

    async def run(self, text=None, name="m", breaks_after=""):
        messages = [{"id": name, "role": "user", "content": text}] if text else []
        body = {"threadId": "ada", "runId": "r", "messages": messages, "state": self.state}
        call = await self.site.call("POST", "/ag-ui", body)
        for event in call.events:
            if event["type"] == "STATE_DELTA":
                self.state = {one["path"][1:]: one["value"] for one in event["delta"]}
            elif event["type"] == breaks_after:
                break
        return call


async def questions(site):
    return [one["parts"][0]["text"] for one in (await site.messages())[::2]]


async def test_regenerating_the_last_answer_of_a_stale_tab_keeps_later_turns(site):
    await send(site, "a")
    await send(site, "b", "n")
    assert (await send(site, "a", trigger="regenerate-message")).status == 409
    assert await questions(site) == site.runs == ["a", "b"]


async def test_a_named_answer_is_regenerated_once(site):
    await send(site, "a")
    named = {"trigger": "regenerate-message", "messageId": (await site.messages())[-1]["id"]}
    first, repeated = await send(site, "a", **named), await send(site, "a", **named)
    await send(site, "b", "n")
    assert first.shown == repeated.shown == (await send(site, "a", **named)).shown
    assert (await questions(site), site.runs) == (["a", "b"], ["a", "a", "b"])


async def test_the_repeat_of_an_edited_message_keeps_later_turns(site):
    """`sendMessage()` without arguments names the last message, as an edit does."""
    await send(site, "a")
    await send(site, "b", messageId="m")
    await send(site, "c", "n")
    repeats = [
        await send(site, "a", messageId="m"),
        await send(site, "a", trigger="regenerate-message"),
        await Tab(site).run("a"),
    ]
    assert [one.status for one in repeats] == [409] * 3
    for text in "d", "a":  # the user can still return to it
        await send(site, text, trigger="regenerate-message")
    assert (await questions(site), site.runs) == (["a"], [*"abcda"])


async def test_an_ag_ui_client_replaces_only_turns_that_it_has_received(site):
    stale, other = Tab(site), Tab(site)
    await stale.run("a")
    await other.run("b", "n")
    assert [(await stale.run(text)).status for text in "ax"] == [409, 409]
    await stale.run("buy", "o")  # this brings the other tab's turn, and does not end
    await stale.run("x")
    await other.run()
    await other.run("y")
    assert (await stale.run("x")).status == 409
    await other.run("x")
    assert (await questions(site), site.runs) == (["x"], [*"abxyx"])


async def test_a_run_that_breaks_after_erasing_a_finished_answer_is_only_repeated(site):
    tab = Tab(site)
    await tab.run("a")
    await tab.run(breaks_after="MESSAGES_SNAPSHOT")
    await tab.run("a")
    assert site.runs == ["a"]


async def test_normalized_text_is_not_an_edit(site):
    await Tab(site).run(" a\r\nb\n")
    assert (await Tab(site).run([{"type": "text", "text": "a\nb"}])).status == 200
    assert site.runs == [" a\r\nb\n"]


async def test_an_ag_ui_client_gets_the_calls_of_a_replaced_turn_also_after_a_reload(site):
    tab, notice = Tab(site), {"calls": [{"name": "mail", "input": {"text": "a"}}]}
    await tab.run("a")
    for call in await tab.run("a"), await Tab(site).run():
        shown = [one for one in call.events if one["type"] == "ACTIVITY_SNAPSHOT"]
        assert [(one["activityType"], one["content"]) for one in shown] == [("replaced", notice)]
    assert json.loads((await site.call("GET", "/ag-ui/ada")).text)[1]["content"] == notice


@pytest.mark.parametrize("is_whole", [False, True])
async def test_a_decision_of_a_stale_tab_gets_its_own_turn_or_a_refusal(cluster, site, is_whole):
    await send(site, "buy")
    messages = [*(await site.messages())[:is_whole], await site.decided(True)]
    await send(site, "a", "n")
    assert (await site.post(*messages)).shown == [("buy", "tea", "output-error")]
    await send(site, "b", messageId="m")
    assert (await site.post(*messages)).status == 409
    conversation = await site.task._chat.open(cluster.client, "ada")
    await cluster.client.topics.delete(conversation.topic)
    assert (await site.post(*messages)).status == 409
    assert (await site.messages(), site.runs) == ([], ["a", "b"])
