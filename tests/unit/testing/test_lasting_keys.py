"""Idempotency keys, workflow IDs and message IDs outlast a sender's retries, in spare capacity."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from agentnode import Agent, Context, Node, PermanentError, days, hours, minutes
from coord.client import Client, CoordError, NewMessage, NotFoundError, TaskSpec
from coord.core.base.levels import LASTING_KEYS_LEVEL
from coord.core.batch import Batch, Request
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.state import State
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.spec import TaskSpec as CoreSpec
from coord.core.topics.commands import Publish
from coord.core.topics.records import NewMessage as CoreMessage
from coord.node.metrics.cluster import CLUSTER
from coord.testing import LocalCluster
from tests.support.core_machine import new_machine
from tests.support.core_rows import read_rows

agent = Agent(queue="shop")
paid: list[str] = []


@agent.task()
async def pay(ctx: Context, order: str) -> str:
    paid.append(order)
    if order.startswith("failing"):
        raise PermanentError("the mail server is down")
    return "receipt"


@agent.workflow()
def checkout(order: str) -> Node[str]:
    return pay.node(order)


@agent.task()
async def forward(ctx: Context, order: str, fails: bool = False) -> None:
    await pay.options(idempotency_key=order).submit(order)
    await ctx.call(pay, "called")
    if fails:
        raise PermanentError("the mail server is down")


def state_of(cluster: LocalCluster) -> State:
    return cluster._server.state_machine.state


def evictions(cluster: LocalCluster) -> dict[str, int]:
    (metric,) = [one for one in CLUSTER if one.name == "coord_idempotency_keys_evicted_total"]
    counts = metric.read(SimpleNamespace(state=state_of(cluster)))
    return {reason: count for (reason,), count in counts.items() if count}


@pytest.fixture
async def cluster() -> AsyncIterator[LocalCluster]:
    paid.clear()
    async with LocalCluster() as running:
        yield running
        check_state(state_of(running))


async def wait(cluster: LocalCluster, **time: float) -> None:
    """Let time pass, and check that a node could be restored afterwards."""
    await cluster.advance(**time)
    await cluster.client.kv.put("tick", b"")  # some purges wait for a write
    machine = cluster._server.state_machine.machine
    restored = Machine.from_rows(read_rows(machine), machine.state.ctx.limits)
    check_state(machine.state)
    check_state(restored.state)
    assert restored.digest() == machine.digest()


async def work_then_wait(cluster: LocalCluster, **time: float) -> None:
    async with cluster.work(agent):
        await cluster.advance(5)
    await wait(cluster, **time)


async def finish(client: Client, keys: list[str], ending: str = "complete", **options: Any) -> None:
    await client.tasks.submit_many([TaskSpec("q", idempotency_key=key, **options) for key in keys])
    claimed = await client.tasks.claim(["q"], max_tasks=len(keys))
    for task in claimed:
        if ending == "complete":
            await client.tasks.complete(task, b"")
        elif ending == "cancel":
            await client.tasks.cancel(task.task_id)
        else:
            await client.tasks.fail(task, "down", retryable=False)


async def known(client: Client, keys: list[str]) -> list[str]:
    return [key for key in keys if await client.tasks.find("q", key)]


@pytest.mark.parametrize(("ending", "kept_days"), [("complete", 1), ("cancel", 1), ("fail", 14)])
async def test_a_key_holds_for_a_day_or_while_its_dead_task_is_kept(
    cluster: LocalCluster, ending: str, kept_days: int
) -> None:
    tasks = cluster.client.tasks
    await finish(cluster.client, ["k"], ending)
    await wait(cluster, days=kept_days, minutes=-1)
    assert (await tasks.submit("q", idempotency_key="k")).existed
    with pytest.raises(CoordError, match="already used"):
        await tasks.submit("q", b"other", idempotency_key="k")
    await wait(cluster, minutes=2)
    assert not state_of(cluster).task_tables.extensions.pools
    assert not (await tasks.submit("q", idempotency_key="k")).existed
    assert evictions(cluster) == {}


async def test_a_late_repeat_gets_the_first_outcome(cluster: LocalCluster) -> None:
    await pay.options(idempotency_key="a").submit("a")
    cancelled = await pay.options(idempotency_key="b").submit("b")
    await cancelled.cancel()
    await work_then_wait(cluster, hours=20)
    assert await (await pay.options(idempotency_key="a").submit("a")).result() == "receipt"
    with pytest.raises(CoordError, match="cancelled"):
        await (await pay.options(idempotency_key="b").submit("b")).result()
    with pytest.raises(NotFoundError, match="was cancelled and purged"):
        await cluster.client.tasks.get(cancelled.task_id)
    await work_then_wait(cluster)
    assert paid == ["a"]


@pytest.mark.parametrize("ending", ["complete", "cancel", "fail"])
async def test_an_explicit_retention_decides(cluster: LocalCluster, ending: str) -> None:
    await finish(cluster.client, ["k"], ending, retention_ms=3_600_000)
    await wait(cluster, minutes=61)
    assert await known(cluster.client, ["k"]) == []


async def test_only_the_users_keys_outlast_the_hour(cluster: LocalCluster) -> None:
    await forward.submit("order")
    await finish(cluster.client, ["chat/" + "0" * 64, "chat/42"])
    await work_then_wait(cluster, hours=2)
    stones = state_of(cluster).tombstones.values()
    assert sorted(stone.idempotency_key for stone in stones) == ["chat/42", "order"]


async def test_the_keys_of_a_dead_parents_children_hold(cluster: LocalCluster) -> None:
    for order in ("order", "failing"):
        await forward.submit(order, fails=True)
    await work_then_wait(cluster)
    for repeats in ([True, True], [False, True]):
        await wait(cluster, hours=13)
        again = [
            await pay.options(idempotency_key=order).submit(order) for order in ("order", "failing")
        ]
        assert [handle.existed for handle in again] == repeats


async def test_a_failed_workflow_keeps_its_id(cluster: LocalCluster) -> None:
    await checkout.start("failing", id="kept")
    await checkout.start("failing briefly", id="brief", retention_ms=days(1))
    await work_then_wait(cluster, days=13)
    await checkout.start("failing", id="kept")
    await checkout.start("failing briefly", id="brief")
    with pytest.raises(CoordError, match="kept"):
        await cluster.client.workflows.fork("brief", "pay", new_id="kept")
    await work_then_wait(cluster, hours=25)
    assert (paid.count("failing"), paid.count("failing briefly")) == (1, 2)
    await checkout.start("failing", id="kept")
    await work_then_wait(cluster)
    assert (paid.count("failing"), evictions(cluster)) == (2, {})


@pytest.mark.parametrize("scope", ["queue", "namespace"])
async def test_a_byte_quota_evicts_the_oldest_keys_before_failed_runs(
    cluster: LocalCluster, scope: str
) -> None:
    client, keys = cluster.client, [f"k{number}" for number in range(10)]
    await finish(client, ["dead"], "fail")
    await finish(client, keys)
    await wait(cluster, hours=2)
    full = (await client.queues.get("q")).size_bytes
    if scope == "queue":
        await client.queues.configure("q", quota_bytes=full)
    else:
        await client.cluster.set_namespace_quota("", limit_bytes=full)
    await client.tasks.submit("q")
    assert await known(client, ["dead", *keys]) == ["dead", *keys[3:]]
    assert evictions(cluster) == {scope: 3}
    await client.tasks.submit("q", bytes(full - 1_800))
    await wait(cluster, seconds=1)
    assert await known(client, ["dead", *keys]) == []
    assert evictions(cluster) == {scope: 11}


async def test_a_task_quota_evicts_a_dead_task_but_its_key_holds_for_the_day(
    cluster: LocalCluster,
) -> None:
    client = cluster.client
    await finish(client, ["old"], "fail")
    await wait(cluster, days=2)
    await finish(client, ["recent"], "fail")
    await finish(client, ["completed"])
    await wait(cluster, hours=2)
    await client.queues.configure("q", quota_tasks=1)
    await client.tasks.submit("q")
    with pytest.raises(NotFoundError, match="failed and was evicted"):
        await client.tasks.get(await client.tasks.find("q", "recent"))
    assert await known(client, ["old", "recent", "completed"]) == ["recent", "completed"]
    assert evictions(cluster) == {"queue": 1}


async def test_the_limits_on_counts_evict_keys_and_ids(cluster: LocalCluster) -> None:
    client, ctx = cluster.client, state_of(cluster).ctx
    await checkout.start("failing", id="order")
    await work_then_wait(cluster, days=2)
    await finish(client, list("abcdef"))
    await wait(cluster, hours=2)
    ctx.limits = replace(ctx.limits, max_tasks=10, max_workflows=1)
    await checkout.start("next")
    await client.tasks.submit_many([TaskSpec("q")] * 7)
    assert await known(client, list("abcdef")) == ["f"]
    assert evictions(cluster) == {"workflow_count": 1, "task_count": 5}


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["tasks", "messages"])
async def test_a_full_cluster_evicts_keys_and_admits_work(cluster: LocalCluster, kind: str) -> None:
    client, keys = cluster.client, [f"{number:0200}" for number in range(900)]
    if kind == "tasks":
        await finish(client, keys)
    else:
        await client.topics.create("t", max_messages=1)
        await client.topics.publish_many([NewMessage("t", b"", message_id=key) for key in keys])
    await wait(cluster, hours=2)
    await client.cluster.set_quota(1 << 20)
    for _ in range(5):
        await client.tasks.submit_many([TaskSpec("new")] * 120)
    await wait(cluster, seconds=1)
    assert 0 < evictions(cluster)["memory"] < len(keys)


async def test_keys_keep_no_queue_from_being_deleted_or_dropped(cluster: LocalCluster) -> None:
    client, ctx = cluster.client, state_of(cluster).ctx
    await finish(client, list("abc"))
    await wait(cluster, hours=2)
    assert await client.queues.delete("q") == 3
    ctx.limits = replace(ctx.limits, max_idle_queues=0, max_expiries_per_batch=8)
    await finish(client, list("abc"))
    await client.cluster.set_idle_queue_retention(hours(2))
    await wait(cluster, hours=5)
    assert (len(state_of(cluster).queues), evictions(cluster)) == (0, {"idle_queue": 3})


async def test_message_ids_hold_for_a_day_unless_the_topic_sets_a_period(
    cluster: LocalCluster,
) -> None:
    client = cluster.client

    async def duplicates() -> list[bool]:
        names = ("default", "explicit", "changed")
        sent = [await client.topics.publish(name, b"", message_id="order") for name in names]
        sent.append(await client.mailboxes.send("shop", b"", message_id="order"))
        return [one.duplicate for one in sent]

    await client.topics.create("explicit", dedupe_ms=minutes(10))
    assert await duplicates() == [False] * 4
    await wait(cluster, hours=23)
    await client.topics.create("changed", dedupe_ms=minutes(10))
    assert await duplicates() == [True, False, False, True]
    await wait(cluster, hours=2)
    assert await duplicates() == [False] * 4
    await wait(cluster, hours=2)
    await client.topics.delete("default")
    await wait(cluster, days=1)
    assert not state_of(cluster).task_tables.extensions.pools


async def test_message_ids_make_room_in_a_namespace(cluster: LocalCluster) -> None:
    client = cluster.client
    await client.topics.create("t", max_messages=1)
    await client.topics.publish_many([NewMessage("t", b"", message_id=key) for key in "abcdefgh"])
    await wait(cluster, hours=1)
    await client.cluster.set_namespace_quota("", limit_bytes=5_000)
    await client.tasks.submit("q", bytes(2_000))
    assert evictions(cluster) == {"namespace": 7}
    assert (await client.topics.publish("t", b"", message_id="h")).duplicate


def test_keys_keep_their_lifetime_below_the_level() -> None:
    machine = new_machine(level=LASTING_KEYS_LEVEL - 1)
    submit = SubmitTasks([CoreSpec("q", b"", idempotency_key="k", total_timeout_ms=1)])
    publish = Publish([CoreMessage("t", b"", message_id="k")])
    machine.apply(Batch(1, 1, [Request(submit), Request(publish)]))
    assert len(machine.state.queues["", "q"].known_keys) == 1
    for now_ms in (10, 7_200_000):
        machine.apply(Batch(now_ms, now_ms, []))
    assert len(machine.state.queues["", "q"].known_keys) == 0
    assert len(machine.state.parts["topics"].known_ids) == 0
