"""Agents that call a model's client directly: docs/guides/frameworks/others.md."""

from __future__ import annotations

import json
import re
from contextlib import nullcontext, suppress
from dataclasses import dataclass

import pytest
from structlog.testing import capture_logs

from tests.support.extras import needs_extra

needs_extra("model-tests", "langgraph", "openai-agents", "pydantic-ai")

from google.genai.types import Content

from agentnode import Agent, Context, TaskContext, TaskFailedError
from tests.support.model_ways import GEMINI
from tests.support.pages import Page
from tests.support.provider_formats import TEXT
from tests.support.scripted_provider import Provider, start
from tests.support.strict import claiming_as_last_release

pytestmark = pytest.mark.slow

LOST = "adds messages to a Gemini chat"


def gemini(*script):
    provider = Provider(*script)
    return provider.ways().google, lambda: [len(one["contents"]) for one in provider.requests]


class Tutor:
    def __init__(self, client):
        self.chats = [client.aio.chats.create(model=GEMINI) for _ in range(2)]

    async def ask(self, pupil: int) -> str:
        return (await self.chats[pupil].send_message("Hi")).text


@pytest.mark.parametrize("is_spared", [False, True])
@pytest.mark.parametrize("use", ["send", "read"])
async def test_a_run_cannot_use_a_chat_that_a_resume_would_empty(cluster, use, is_spared):
    client, sent = gemini()

    async def work(ctx: Context):
        tutor = Tutor(client)
        await ctx.step(tutor.ask, 0)
        await ctx.step(tutor.ask, 0)
        await ctx.sleep(60_000)
        with suppress(Exception):
            return await ctx.step(tutor.ask, 0) if use == "send" else tutor.chats[0].get_history()

    with claiming_as_last_release() if is_spared else nullcontext():
        handle = await start(cluster, work)
        await cluster.advance(90)
    task = await cluster.client.tasks.get(handle.task_id)
    assert re.search(LOST, task.parked if is_spared else task.last_error)
    assert (task.state.name == "DEAD") != is_spared
    assert sent() == ([1, 3] if is_spared else [1])


async def test_a_plain_handler_is_stopped_and_recovers_with_the_remedy(cluster):
    (client, sent), is_fixed = gemini(), False

    def take_turn(history, text) -> list[Content]:
        chat = client.chats.create(model=GEMINI, history=history)
        chat.send_message(text)
        return chat.get_history()

    def work(ctx: TaskContext):
        chat, history = client.chats.create(model=GEMINI), []
        for text in ("Hi", "Bye"):
            if is_fixed:
                history = ctx.step(take_turn, history, text)
            else:
                ctx.step(chat.send_message, text)
            ctx.sleep(60_000)

    handle = await start(cluster, work)
    with pytest.raises(TaskFailedError, match=LOST):
        await handle.result()
    assert sent() == [1]
    is_fixed = True
    await cluster.client.tasks.retry(handle.task_id)
    while not (await cluster.client.tasks.get(handle.task_id)).parked:
        await cluster.advance(1)
    await cluster.client.tasks.resolve(handle.task_id, rerun=True)
    await handle.result()
    assert sent() == [1, 1, 3]


async def test_a_chat_that_is_not_used_again_is_no_mistake(cluster):
    client, sent = gemini()

    async def work(ctx: Context):
        tutor = Tutor(client)
        await ctx.step(tutor.ask, 0)
        await ctx.sleep(60_000)
        return await ctx.step(tutor.ask, 1)

    with capture_logs() as logs:
        assert await (await start(cluster, work)).result() == TEXT
    assert LOST not in str(logs)
    assert sent() == [1, 1]


async def test_a_run_with_a_changed_chat_waits_for_a_current_worker(cluster, monkeypatch):
    (client, sent), agent = gemini(), Agent()

    @agent.task()
    async def work(ctx: Context) -> None:
        await ctx.step(Tutor(client).ask, 0)
        await ctx.sleep(20_000)

    with monkeypatch.context() as old:
        for module in "claims", "work_link":
            old.setattr(f"coord.client.tasks.{module}.JOURNAL_FORMAT", 4)
        workers, handle = cluster.work(agent), await work.submit()
        await cluster.advance(25)
        assert (await handle.status()).name != "COMPLETED"
        assert "too old" in str(await cluster.client.tasks.explain(handle.task_id))
        await workers.stop()
    cluster.work(agent)
    await handle.result()
    assert sent() == [1]


async def test_a_chat_that_outlives_the_run_stays_usable(cluster):
    client, sent = gemini()
    chat = client.aio.chats.create(model=GEMINI)

    async def work(ctx: Context):
        for text in ("Hi", "Bye"):
            await ctx.step(chat.send_message, text)
            await ctx.sleep(60_000)

    await (await start(cluster, work)).result()
    assert sent() == [1, 3]


async def test_a_step_that_fails_after_its_message_is_retried_with_a_new_chat(cluster):
    client, sent = gemini("ok", 400, "ok")

    async def ask_twice(tutor) -> list[str]:
        return [await tutor.ask(0), await tutor.ask(0)]

    async def work(ctx: Context):
        answers = await ctx.step(ask_twice, Tutor(client))
        await ctx.sleep(60_000)
        return answers

    assert await (await start(cluster, work)).result() == [TEXT, TEXT]
    assert sent() == [1, 3, 1, 3]


async def test_the_guide_keeps_the_history_and_the_state_of_tools(cluster, monkeypatch):
    def call_tool(pieces):
        answer = json.loads(b"".join(pieces))
        call = {"name": "add_book", "args": {"title": "Emma"}}
        answer["candidates"][0]["content"]["parts"] = [{"functionCall": call}]
        return [json.dumps(answer).encode()]

    monkeypatch.setenv("GEMINI_API_KEY", "dummy")
    guide = Page("guides/frameworks/others.md", "Chats and tools that keep state").module()
    guide.gemini, sent = gemini(call_tool, "ok")
    cluster.work(guide.agent)
    handle = await guide.sell_books.submit()
    for text in ("One novel", "Thanks", ""):
        await cluster.advance(60)
        await handle.signal("customer", text)
    assert await handle.result() == ["Emma"]
    assert sent() == [1, 3, 5]


@dataclass
class Desk:
    tools: list


async def test_a_hand_off_works_with_the_name_that_the_error_suggests(cluster):
    desks, is_fixed = {"returns": Desk([lambda: "refunded"])}, False

    def hand_off():
        return "returns" if is_fixed else desks["returns"]

    async def work(ctx: Context):
        return desks[await ctx.step(hand_off)].tools[0]()

    handle = await start(cluster, work)
    with pytest.raises(TaskFailedError, match="a name that the receiver looks up"):
        await handle.result()
    is_fixed = True
    await cluster.client.tasks.retry(handle.task_id)
    assert await handle.result() == "refunded"


async def test_a_dispatcher_keeps_its_result_when_a_wrong_annotation_is_removed(cluster):
    provider = Provider()

    async def dispatch(client) -> dict:
        return (await client.responses.create(model="any", input="Hi")).output_text

    async def work(ctx: Context):
        return await ctx.step(dispatch, provider.openai())

    handle = await start(cluster, work)
    with pytest.raises(TaskFailedError, match="corrected annotation"):
        await handle.result()
    del dispatch.__annotations__["return"]
    await cluster.client.tasks.retry(handle.task_id)
    assert (await handle.result(), len(provider.requests)) == (TEXT, 1)
