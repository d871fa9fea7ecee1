"""A mistake in a handler neither causes an unapproved effect nor blocks the corrected one."""

import asyncio
import functools

import pytest

from agentnode import Agent, Context, TaskContext, TaskFailedError, service
from coord.cli.exits import explain
from coord.client import NotFoundError
from coord.testing import LocalCluster
from tests.support.observers import Ledger


@pytest.fixture
async def cluster():
    async with LocalCluster(seed=1) as running:
        yield running


@pytest.mark.parametrize("use", [None, bool, "Dear {}".format, lambda answer: answer])
async def test_no_effect_follows_an_approval_without_await(cluster, use):
    agent, sent = Agent(), Ledger()

    @agent.task()
    async def reply(ctx: Context) -> None:
        answer = ctx.approve("reply", "text")
        if use is None:
            del answer
        await ctx.once(sent.append, use(answer) if use else "text", key="send")

    cluster.work(agent)
    with pytest.raises(TaskFailedError, match="approve was never awaited"):
        await (await reply.submit()).result()
    assert sent == []


@pytest.mark.parametrize("start", [lambda call: call, asyncio.create_task, asyncio.shield])
async def test_an_approval_may_be_awaited_after_an_effect(cluster, start):
    agent, sent = Agent(), Ledger()

    @agent.task()
    async def reply(ctx: Context) -> str:
        answer = start(ctx.approve("reply", "text"))
        await ctx.once(sent.append, "please review", key="notify")
        return await answer

    cluster.work(agent)
    handle = await reply.submit()
    await cluster.advance(minutes=1)
    await handle.decide("reply")
    assert (await handle.result(), sent) == ("text", ["please review"])


@service
class Mail(list):
    def send(self, text):
        self.append(text)

    async def send_async(self, text):
        self.append(text)

    @functools.wraps(send)
    def decorated(self, *args):
        self.append("decorator")
        self.send(*args)


def sending(call, plain):
    async def awaiting(ctx: Context) -> None:
        await ctx.once(*call, key="mail")

    def blocking(ctx: TaskContext) -> None:
        ctx.once(*call, key="mail")

    agent = Agent()
    return agent, agent.task()(blocking if plain else awaiting)


@pytest.mark.parametrize(
    ("plain", "method", "args", "message"),
    [
        (False, "send_async", [], "dead: TypeError.*missing 1 required"),
        (True, "send", [1, 2], "dead: TypeError.*3 were given"),
        (True, "send_async", ["hi"], "declare the handler with `async def`"),
    ],
)
async def test_an_effect_that_never_started_runs_after_a_fix(cluster, plain, method, args, message):
    mail = Mail()
    call = [getattr(mail, method), *args]
    agent, task = sending(call, plain)
    cluster.work(agent)
    handle = await task.submit()
    with pytest.raises(TaskFailedError, match=message):
        await handle.result()
    call[:] = mail.send, "hi"
    await cluster.client.tasks.retry(handle.task_id)
    await handle.result()
    assert mail == ["hi"]


@pytest.mark.parametrize("plain", [False, True])
async def test_a_type_error_inside_an_effect_leaves_it_unfinished(cluster, plain):
    mail = Mail()
    agent, task = sending([mail.decorated], plain)
    cluster.work(agent)
    with pytest.raises(TaskFailedError, match="UnfinishedSideEffectError"):
        await (await task.submit()).result()
    assert mail == ["decorator"]


@pytest.mark.parametrize(("name", "text"), [("ticket-1", "such as t5"), ("t99", "never existed")])
async def test_a_command_says_when_it_was_not_given_a_task_id(cluster, name, text):
    with pytest.raises(NotFoundError) as caught:
        await cluster.client.tasks.get(name)
    assert text in str(explain(caught.value))
