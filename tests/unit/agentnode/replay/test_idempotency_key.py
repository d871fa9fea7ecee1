"""`ctx.idempotency_key`: what keeps it, and what changes it."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from uuid import UUID

import pytest

from agentnode import Agent, Context, TaskContext
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.history import History
from agentnode.replay.journal.idempotency import IdempotencyKeys
from agentnode.replay.journal.marks import Hints
from agentnode.replay.journal.slots import Address, Slot
from coord.client import ClaimedTask, TaskFailedError
from coord.node.rpc.server import ServerSettings
from coord.testing import LocalCluster, crash_everywhere
from tests.support.strict import Log


@pytest.mark.slow
@pytest.mark.parametrize("sample", [8, pytest.param(None, marks=pytest.mark.long)])
async def test_each_call_of_each_turn_has_one_key_wherever_the_worker_crashes(
    sample: int | None,
) -> None:
    async def scenario(cluster: LocalCluster) -> None:
        agent, seen = Agent(), Log()

        @agent.mailbox("mailer")
        async def mailer(ctx: Context) -> None:
            message = await ctx.receive_message(returns=str)

            async def send(what: str) -> None:
                seen.append((f"{message.value} {what}", ctx.idempotency_key))

            await ctx.once(send, "effect", key="mail", repeatable=True)
            await ctx.step(send, "step", key="mail")
            await asyncio.gather(*[ctx.step(send, one) for one in "ab"])
            await ctx.reply(message, "sent")
            ctx.restart()

        cluster.work(agent)
        for name in ("ann", "bob"):
            await cluster.client.mailboxes.request("mailer/1", name, timeout_ms=600_000)
        assert len(set(seen)) == len({UUID(key) for _, key in seen}) == len(dict(seen)) == 8

    assert await crash_everywhere(scenario, sample=sample) >= (sample or 11)


async def test_an_operators_retry_on_new_code_keeps_the_key_and_a_fork_does_not() -> None:
    old, new, keys = Agent(), Agent(), Log()

    @old.task(name="pay")
    def broken(ctx: TaskContext) -> None:
        def charge(cents: int) -> None:
            keys.append(ctx.idempotency_key)
            raise TimeoutError

        ctx.step(charge, 5)

    @new.task(name="pay")
    async def fixed(ctx: Context) -> str:
        def charge(cents: int) -> str:
            return ctx.idempotency_key

        key = await ctx.step(charge, 5)
        assert await ctx.step(charge, 1) != key
        return key

    async with LocalCluster() as cluster:
        async with cluster.work(old):
            handle = await fixed.submit()
            with pytest.raises(TaskFailedError):
                await handle.result()
        await cluster.lose_leader()
        fork = await handle.fork(after=1)
        await cluster.client.tasks.retry(handle.task_id)
        cluster.work(new)
        assert keys == [await handle.result()] * 3
        assert await fork.result() not in keys


async def test_clusters_and_direct_calls_share_no_key() -> None:
    agent, ids = Agent(), set[str]()

    @agent.task()
    async def read(ctx: Context) -> str:
        with pytest.raises(RuntimeError, match="inside the function that you pass"):
            _ = ctx.idempotency_key
        return await ctx.step(lambda: ctx.idempotency_key, key="read")

    keys = {await read(), await read()}
    for day in (1, 2):
        async with LocalCluster(start=datetime(2030, 1, day, tzinfo=UTC)) as cluster:
            cluster.work(agent)
            handle = await read.submit()
            ids.add(handle.task_id)
            keys.add(await handle.result())
    assert (len(ids), len(keys)) == (1, 4)


def key_after(*offsets: int, submitted_unix_ms: int = 1_800_000_000_000) -> str:
    claim = ClaimedTask("t42", "q", "t", b"", 50, 1, 1, 1_000)
    keys = IdempotencyKeys(claim._replace(submitted_unix_ms=submitted_unix_ms), History())
    for offset in offsets:
        keys.received(offset)
    return keys.key_of(Slot(Address(Kind.EFFECT, True, "mail", (1,), Hints()), ""), keys.timeline)


def test_every_release_derives_the_same_key() -> None:
    assert key_after() == "17d1881d-bc97-4948-801f-a671431bc14a"


def test_only_a_message_from_after_a_restore_changes_the_keys_of_a_turn() -> None:
    restored = 1_800_000_100_000_000
    assert key_after(1, 900) == key_after() != key_after(restored)
    assert key_after(restored, restored + 1) == key_after(restored)


async def test_a_failed_turn_keeps_its_key_for_a_retry_and_shares_it_with_no_other() -> None:
    agent, seen, failed = Agent(), Log(), Log()

    @agent.mailbox("mailer", max_attempts=1)
    async def mailer(ctx: Context) -> None:
        name = await ctx.receive(returns=str)

        def send() -> None:
            seen.append((name, ctx.idempotency_key))
            if name == "bob":
                failed.append(ctx.task_id)
                raise TimeoutError

        await ctx.step(send)
        ctx.restart()

    async with LocalCluster() as cluster:
        cluster.work(agent)
        for name in ("ann", "bob", "eve"):
            await cluster.client.mailboxes.send("mailer/1", name)
            await cluster.advance(10)
            if name == "bob":
                await cluster.client.tasks.retry(failed[0])
                await cluster.advance(10)
    assert [name for name, _ in seen] == ["ann", "bob", "bob", "eve"]
    assert len(set(seen)) == len({key for _, key in seen}) == 3


async def test_clusters_in_lockstep_differ_by_name(monkeypatch: pytest.MonkeyPatch) -> None:
    agent, keys = Agent(), list[str]()

    @agent.task()
    async def read(ctx: Context) -> str:
        return await ctx.step(lambda: ctx.idempotency_key, key="read")

    for name in ("east", "east", "west"):
        monkeypatch.setattr(
            "coord.testing.cluster.ServerSettings",
            lambda _, *rest, name=name, **options: ServerSettings(name, *rest, **options),
        )
        async with LocalCluster() as cluster:
            cluster.work(agent)
            keys.append(await (await read.submit()).result())
    assert keys[0] == keys[1] != keys[2]
