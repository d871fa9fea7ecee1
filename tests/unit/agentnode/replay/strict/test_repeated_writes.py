"""Writes that a replay would repeat or skip end the task, unless the run is spared."""

import asyncio
from contextlib import suppress

import pytest
from pydantic import SecretStr
from structlog.testing import capture_logs

from agentnode import Agent, ReplayError
from coord.client import NewMessage, TaskSpec
from tests.support.strict import act, claiming_as_last_release, world

others = Agent(queue="others")


@others.task()
async def job() -> None: ...


@others.workflow()
def flow() -> None:
    job.node()


UNKEYED = {
    "topics.publish": lambda client: client.topics.publish("t", 1),
    "topics.publish_many": lambda client: client.topics.publish_many(
        iter([NewMessage("t", 1, message_id="a"), NewMessage("t", 2)])
    ),
    "mailboxes.send": lambda client: client.mailboxes.send("m", 1),
    "mailboxes.broadcast": lambda client: client.mailboxes.broadcast("g", 1),
    "mailboxes.request": lambda client: client.mailboxes.request("m", 1),
    "mailboxes.receive": lambda client: client.mailboxes.receive("m"),
    "tasks.submit": lambda client: client.tasks.submit("q"),
    "tasks.submit_many": lambda client: client.tasks.submit_many([TaskSpec("q")]),
    "tasks.submit_gang": lambda client: client.tasks.submit_gang([TaskSpec("q")] * 2),
    "tasks.signal": lambda client: client.tasks.signal("t1", "go"),
    "tasks.fork": lambda client: client.tasks.fork("t1", after=0),
    "workflows.start": lambda client: client.workflows.start(flow),
    "workflows.signal": lambda client: client.workflows.signal("w1", "go"),
    "workflows.fork": lambda client: client.workflows.fork("w1", "job"),
    "schedules.trigger": lambda client: client.schedules.trigger("s"),
    "schedules.backfill": lambda client: client.schedules.backfill("s", 1),
    "handle.signal of a task": lambda _: job.handle("t1").signal("go"),
    "handle.fork of a task": lambda _: job.handle("t1").fork(after=0),
    "handle.signal of a workflow": lambda _: flow.handle("w1").signal("go"),
    "handle.fork of a workflow": lambda _: flow.handle("w1").fork("job"),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", UNKEYED)
async def test_a_write_without_an_id_is_rejected_even_if_caught(app, name):
    async def work(ctx):
        with suppress(ReplayError):
            await UNKEYED[name](ctx.client)

    await app.deploy(work, seconds=1)
    assert f"calls {name.split()[0]} outside a step and without an ID" in await app.error()


async def published(app):
    return (await app.cluster.client.topics.get("t")).last_offset


async def test_a_plain_handler_may_write_only_in_a_step(app):
    def work(ctx):
        ctx.step(lambda: ctx.client.topics.publish("t", 1).offset, key="publish")
        ctx.client.topics.publish("t", 2)

    await app.deploy(work)
    assert "Use ctx.publish" in await app.error()
    assert await published(app) == 1


async def test_writes_with_ids_or_in_steps_happen_once(app):
    async def work(ctx):
        async def publish() -> None:
            await ctx.client.topics.publish("t", 1)

        await ctx.step(publish)
        await ctx.client.topics.publish("t", 2, message_id="a")
        await ctx.client.topics.publish_many(iter([NewMessage("t", 3, message_id="b")]))
        await ctx.client.tasks.submit("q", idempotency_key="a")
        await ctx.sleep(30_000)

    await app.deploy(work)
    await app.result()
    assert await published(app) == 3
    assert len(await app.tasks.list("q")) == 1


async def test_a_cancelled_handler_may_write(app):
    async def work(ctx):
        try:
            await asyncio.sleep(1_000)
        finally:
            await ctx.client.topics.publish("t", "stopped")

    await app.deploy(work)
    await app.task.cancel()
    await app.cluster.advance(30)
    assert await published(app) == 1


def revoke(token) -> None:
    act("revoke", (token["of"] if isinstance(token, dict) else token).get_secret_value())


class Account:
    def __init__(self, token=None):
        self.token = token

    def close(self) -> None:
        act("revoke", self.token.get_secret_value())

    def mail(self) -> None:
        self.token = SecretStr(act("log in"))


FORMS = {
    "argument": lambda ctx, token: ctx.once(revoke, token, key="k"),
    "keyword": lambda ctx, token: ctx.once(revoke, token=token, key="k"),
    "nested": lambda ctx, token: ctx.once(revoke, {"of": token}, key="k"),
    "captured": lambda ctx, token: ctx.once(lambda: revoke(token), key="k"),
    "attribute": lambda ctx, token: ctx.once(Account(token).close, key="k"),
}


async def revoke_all(ctx, form, *tokens):
    for token in tokens:
        await FORMS[form](ctx, SecretStr(token))
        await ctx.sleep(10_000)


@pytest.mark.parametrize("form", FORMS)
async def test_one_key_cannot_name_effects_with_different_secrets(app, form):
    await app.deploy(revoke_all, form, "first-token", "first-token", "other-token")
    assert "belongs to an effect with another secret" in (error := await app.error())
    assert world.ledger == ["revoke first-token"]
    journal = await app.cluster.client.journal.read(app.task.task_id)
    assert sum(one.key.startswith("sleep") for one in journal) == 2
    assert "-token" not in f"{journal}{error}"


async def test_a_secret_may_be_rotated_between_executions(app):
    await app.deploy(revoke_all, "argument", "old", "old", seconds=5)
    await app.deploy(revoke_all, "argument", "new", "new")
    await app.result()
    assert world.ledger == ["revoke old"]


async def test_a_renewed_token_is_not_another_effect(app):
    async def work(ctx):
        account = Account()
        for _ in range(2):
            await ctx.once(account.mail, key="mail")
        for token in ("expired", "renewed"):
            with suppress(ConnectionError):
                await ctx.once(revoke, SecretStr(token), key="k", repeatable=True)

    world.outages["revoke"] = 1
    await app.deploy(work)
    await app.result()
    assert world.ledger == ["log in", "revoke renewed"]


async def test_a_spared_run_only_gets_warnings(app):
    async def work(ctx):
        await ctx.client.topics.publish("t", 1)
        await revoke_all(ctx, "argument", "first", "other")

    with claiming_as_last_release():
        await app.deploy(work, seconds=5)
    with capture_logs() as logs:
        await app.deploy(work)
    await app.result()
    assert "without an ID" in str(logs)
    assert "another secret" in str(logs)
