"""Chats in strict runs. `chat_endpoint/test_turn_run.py` covers the frameworks in a chat."""

import dataclasses

import pytest

from agentnode import Agent, PermanentError
from coord.client import TaskState
from coord.integrations.chat import call_tool, chat_task
from coord.testing import crash_everywhere
from tests.support.chat import Site

pytestmark = pytest.mark.slow


def serve(cluster, handler):
    agent = Agent()
    site = Site(chat_task(agent, conversations="shop", user_approvals=["buy"])(handler))
    cluster.work(agent)
    return site


async def echo(text: str) -> str:
    return text


async def count(messages: list[dict]) -> str:
    return f"{len(messages)} messages"


async def read(turn) -> str:
    return turn.text


@pytest.mark.parametrize("sample", [3, pytest.param(None, marks=pytest.mark.long)])
async def test_a_turn_survives_any_crash(sample):
    async def reply(ctx, turn):
        item = await call_tool(ctx, echo, text=await ctx.step(read, turn))
        return await ctx.approve("buy", item)

    async def scenario(cluster):
        site = serve(cluster, reply)
        await site.say("tea")
        called, *_, answer = (await site.decide(True)).shown
        assert (called, answer) == (("echo", {"text": "tea"}, "tea"), "tea")

    await crash_everywhere(scenario, sample=sample)


async def test_a_turn_is_data(cluster):
    async def reply(ctx, turn):
        await ctx.step(read, dataclasses.replace(turn, text=f"{prefix} {turn.text}"))
        await ctx.approve("buy", None)

    prefix, site = "old", serve(cluster, reply)
    task_id = (await site.say("tea")).events[0]["messageId"]
    await cluster.advance(minutes=1)
    prefix = "new"
    await cluster.client.tasks.decide(task_id, "buy", approve=True)
    await cluster.advance(minutes=1)
    assert "its argument 'turn'" in (await cluster.client.tasks.get(task_id)).parked


async def test_a_replaced_turn_that_an_operator_retries_is_dead_and_not_parked(cluster):
    async def reply(ctx, turn):
        if await call_tool(ctx, echo, text=turn.text) == "old":
            raise PermanentError("no answer")

    site, tasks = serve(cluster, reply), cluster.client.tasks
    old = (await site.say("old", "m")).events[0]["messageId"]
    edit = {"id": "m", "role": "user", "parts": [{"type": "text", "text": "new"}]}
    await site.call("POST", site.api, {"id": "ada", "messageId": "m", "message": edit})
    await tasks.retry(old)
    await cluster.advance(minutes=1)
    task = await tasks.get(old)
    assert (task.state, "has replaced this turn" in task.last_error) == (TaskState.DEAD, True)


async def test_a_fork_passes_the_records_that_change_the_conversation(cluster):
    async def reply(ctx, turn):
        return (await turn.summarize(count, keep=0)).messages[0]["content"]

    site, tasks = serve(cluster, reply), cluster.client.tasks
    task_id = [await site.say(one, one) for one in "ab"][1].events[0]["messageId"]
    before = await site.messages()
    for after in range(len(await cluster.client.journal.read(task_id)) + 1):
        fork = await tasks.fork(task_id, after=after)
        await cluster.advance(5)
        assert (await tasks.get(fork.task_id)).result.endswith(b'2 messages"')
    assert await site.messages() == before
