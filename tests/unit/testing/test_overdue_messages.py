"""The default retention keeps what a subscription has not finished, and stops no publisher."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from datetime import timedelta

import pytest

from coord.common.histogram import Histogram
from coord.node.metrics.exporter import Exporter
from coord.node.metrics.families import Node
from coord.node.metrics.groups import Naming
from coord.node.metrics.pacing import Pacer
from coord.testing import LocalCluster
from tests.support.blobs import checked_state
from tests.support.old_rules import found_at
from tests.support.pages import Shell

pytestmark = pytest.mark.slow


@pytest.fixture
async def cluster() -> AsyncIterator[LocalCluster]:
    async with LocalCluster() as running:
        await running.client.topics.subscribe("orders", "bill")
        yield running
        checked_state(running)


async def publish(cluster: LocalCluster, count: int, size: int = 1, *, days: int = 0) -> None:
    await asyncio.gather(
        *[cluster.client.topics.publish("orders", bytes(size)) for _ in range(count)]
    )
    await cluster.advance(days=days, seconds=1)
    checked_state(cluster)


async def kept_and_missed(cluster: LocalCluster) -> tuple[int, int]:
    topic = await cluster.client.topics.get("orders")
    return topic.messages, sum(one.missed for one in topic.subscriptions)


async def test_an_overdue_message_stays_until_every_subscription_has_finished_it(cluster):
    topics = cluster.client.topics
    await topics.subscribe("orders", "ship")
    await publish(cluster, 2, days=30)
    await publish(cluster, 1)
    for delivery in await topics.fetch("orders", "bill", 3):
        await topics.ack(delivery)
    assert await kept_and_missed(cluster) == (3, 0)
    await topics.ack((await topics.fetch("orders", "ship", 1))[0])
    assert await kept_and_missed(cluster) == (2, 0)
    await topics.unsubscribe("orders", "ship")
    assert await kept_and_missed(cluster) == (1, 0)
    await cluster.advance(days=8)
    assert await kept_and_missed(cluster) == (0, 0)


@pytest.mark.parametrize(("days", "expected"), [(7, (0, 2)), (9, (2, 0))])
async def test_an_age_that_is_set_is_exact(cluster, days, expected):
    await publish(cluster, 2, days=8)
    await cluster.client.topics.create("orders", max_age_ms=timedelta(days=days))
    assert await kept_and_missed(cluster) == expected
    checked_state(cluster)
    await cluster.advance(days=2)
    assert await kept_and_missed(cluster) == (0, 2)


@pytest.mark.parametrize(("bound", "value"), [("MESSAGES", 3), ("BYTES", 30)])
async def test_the_oldest_are_dropped_at_the_bound(cluster, monkeypatch, bound, value):
    monkeypatch.setattr(f"coord.core.topics.retention.MAX_OVERDUE_{bound}", value)
    await publish(cluster, 5, 10, days=8)
    await publish(cluster, 4, 10)
    assert await kept_and_missed(cluster) == (7, 2)
    await cluster.client.topics.delete("orders")


async def test_overdue_messages_do_not_fill_a_topic(cluster):
    await cluster.client.topics.create("orders", max_messages=3, reject_when_full=True)
    await publish(cluster, 3, days=8)
    await publish(cluster, 2)
    assert await kept_and_missed(cluster) == (3, 2)


@pytest.mark.parametrize("size", [500, 100_000, 1_200_000])
async def test_overdue_messages_yield_to_the_quota_of_their_namespace(cluster, size):
    await cluster.client.cluster.set_namespace_quota("", limit_bytes=size * 9 // 2 + 5_000)
    for _ in range(4):
        await publish(cluster, 3, size, days=8)
    kept, missed = await kept_and_missed(cluster)
    assert kept > 3
    assert missed == 12 - kept > 0


@pytest.mark.parametrize(
    ("quota", "size", "count"), [("set_quota", 1_000, 250), ("set_disk_quota", 25_000, 12)]
)
async def test_overdue_messages_yield_to_the_quotas_of_the_cluster(cluster, quota, size, count):
    await getattr(cluster.client.cluster, quota)(1 << 20)
    for _ in range(5):
        await publish(cluster, count, size, days=8)
    kept, missed = await kept_and_missed(cluster)
    assert kept > count
    assert missed == 5 * count - kept > 0


async def test_a_metric_names_the_subscription_that_is_a_day_behind(cluster):
    server, topics = cluster._server, cluster.client.topics
    node = Node(server.backend, {}, server.replicator.status(), lambda: True, Histogram())
    exporter = Exporter(node, Naming(["orders"], 10))

    async def series() -> list[str]:
        lines = b"".join(await exporter._collect_groups(Pacer())).decode().splitlines()
        return [one.split()[0] for one in lines if one.startswith("coord_subscription_behind")]

    await publish(cluster, 1)
    await topics.subscribe("orders", "current", from_end=True)
    await cluster.client.mailboxes.send("inbox", "unread")
    assert await series() == []
    await cluster.advance(hours=25)
    labels = 'ns="",subscription="bill",topic="orders"'
    assert await series() == [f"coord_subscription_behind_seconds{{{labels}}}"]


async def test_messages_from_before_the_raise_of_the_level_are_kept(monkeypatch):
    found_at(monkeypatch, 14)
    async with LocalCluster() as cluster:
        await cluster.client.topics.subscribe("orders", "bill")
        await publish(cluster, 1, days=8)
        await publish(cluster, 2, days=6)
        await cluster.client.cluster.raise_level()
        await publish(cluster, 0, days=2)
        assert await kept_and_missed(cluster) == (2, 1)


async def test_erasing_an_overdue_event_keeps_the_totals_that_a_restore_computes():
    async with LocalCluster() as cluster:
        client = cluster.client
        await client.topics.subscribe("events", "s")
        await client.queues.configure("q", events_topic="events")
        await client.tasks.submit("q", labels={"user": "annika"}, retention_ms=20 * 86_400_000)
        (task,) = await client.tasks.claim(["q"])
        await client.tasks.fail(task, "broken", retryable=False)
        await cluster.advance(days=8)
        await Shell(client.endpoints).run("coord erase --label user=annika --yes")
        (message,) = await client.topics.fetch("events", "s")
        assert b"erased" in message.value
        checked_state(cluster)
