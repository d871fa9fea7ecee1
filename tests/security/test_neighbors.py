"""Users who share a mailbox, a schedule or a namespace cannot spoil each other's work, and work
that runs later has its author's current rights."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from agentnode import Agent, Context
from coord.client import NewMessage, PermissionDeniedError, TaskSpec
from tests.support.neighbors import Neighbors, neighbors


@pytest.fixture
async def users() -> AsyncIterator[Neighbors]:
    async with neighbors() as found:
        yield found


async def test_a_forged_header_does_not_redirect_a_reply(users: Neighbors) -> None:
    ann, bob = [await users.user(name, "submit topic") for name in ("ann", "bob")]
    asked = asyncio.create_task(ann.mailboxes.request("desk", b"ann"))
    hers = await users.admin.mailboxes.receive("desk", wait_ms=1_000)
    headers = {"request-id": str(hers.request_id)}
    await bob.topics.publish_many(
        [NewMessage(to, b"bob", headers=headers) for to in ("mailbox/desk", "news")]
    )
    his = await users.admin.mailboxes.receive("desk", wait_ms=1_000)
    for message in (his, hers):
        await users.admin.mailboxes.reply(message, message.value)
    assert (his.request_id, (await asked).value) == (0, b"ann")


async def test_a_lease_without_keys_belongs_to_its_user(users: Neighbors) -> None:
    ann, bob = [await users.user(name, "read,write key") for name in ("ann", "bob")]
    lease, spare = await ann.leases.grant(60_000), await ann.leases.grant(60_000)
    for call in (bob.leases.revoke(lease.id), bob.kv.put("b", "", lease=lease.id)):
        with pytest.raises(PermissionDeniedError):
            await call
    await ann.kv.put("a", "", lease=lease.id)
    await bob.leases.revoke(lease.id)  # he may write all its keys
    await users.admin.leases.revoke(spare.id)


async def test_a_named_blob_needs_a_role_in_its_namespace(users: Neighbors) -> None:
    bob = await users.user("bob", "write key", namespace="team")
    await users.admin.auth.put_user("bob", ["bob@team"])
    await bob.blobs.put("team/b", b"x")
    for roles in (["bob"], ["bob", "reader@team"]):
        await users.admin.auth.put_user("bob", roles)
        with pytest.raises(PermissionDeniedError, match="blobs in namespace 'team'"):
            await bob.blobs.put("b", b"x")
        with pytest.raises(PermissionDeniedError, match="blobs in namespace 'team'"):
            await bob.blobs.delete("team/b")
    await users.admin.auth.put_user("bob", ["bob@team"])
    assert await bob.blobs.delete("team/b")


async def test_a_new_author_cannot_cancel_the_previous_run(users: Neighbors) -> None:
    ann, bob = [
        await users.user(name, f"read,submit queue:{name}", "read,write schedule")
        for name in ("ann", "bob")
    ]
    await ann.schedules.put("s", "@yearly", task=TaskSpec("ann"))
    run = await ann.schedules.trigger("s")
    await bob.schedules.put("s", every_ms=1_000, task=TaskSpec("bob"), overlap="cancel")
    await users.cluster.advance(3)
    assert (await ann.tasks.get(run)).state.name == "READY"
    assert f"may not cancel the previous run {run}" in (await bob.schedules.get("s")).explanation
    await ann.tasks.cancel(run)
    await users.cluster.advance(5)
    assert (await bob.schedules.get("s")).last_run_id != run


async def test_forged_labels_do_not_hold_up_a_schedule(users: Neighbors) -> None:
    bob = await users.user("bob", "submit queue:bob")
    await users.admin.schedules.put("s", "@yearly", task=TaskSpec("ann"), overlap="skip")
    labels = {"coord/schedule": "s", "coord/due_unix_ms": "1"}
    forged = (await bob.tasks.submit("bob", labels=labels)).task_id
    await bob.tasks.cancel(forged)
    await bob.tasks.retry(forged)
    assert await users.admin.schedules.trigger("s") != forged


@pytest.mark.slow
@pytest.mark.parametrize("idle_s", [0, 120], ids=["running", "suspended"])
@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"roles": ["worker"]}, "may not submit"),
        ({"roles": [], "disabled": True}, "deleted or disabled"),
    ],
)
async def test_an_agent_waits_while_its_author_lacks_rights(
    users: Neighbors, change: dict[str, Any], reason: str, idle_s: int
) -> None:
    agent, seen, mail = Agent(), [], users.admin.mailboxes

    @agent.mailbox("desk")
    async def desk(ctx: Context, count: int = 0) -> None:
        seen.append(((await ctx.receive_message(returns=str)).value, count))
        ctx.restart(count + 1)

    users.cluster.work(agent)
    await users.cluster.settle()
    ann, (declared,) = await users.user("ann", "work topic", "submit queue"), await mail.agents()
    await ann.mailboxes.set_agent("desk", TaskSpec(declared.queue, type=declared.type))
    await mail.send("desk/1", "first")
    await users.cluster.advance(idle_s + 0.01)
    await users.admin.auth.put_user("ann", **change)
    await mail.send("desk/1", "second")
    await mail.send("desk/2", "other")
    await users.cluster.advance(60)
    assert seen == [("first", 0)]
    found = [*await mail.agents(), *await mail.list()]
    assert [reason in one.blocked for one in found] == [True] * 3
    assert (await users.admin.tasks.get(found[1].task_id)).state.name == "SUSPENDED"
    await users.admin.auth.put_user("ann", ["ann"])
    await users.cluster.advance(11)
    assert sorted(seen) == [("first", 0), ("other", 0), ("second", 1)]
    assert [(one.author, one.blocked) for one in await mail.agents()] == [("ann", "")]
