"""The series of throughput and backlog that nodes record."""

from __future__ import annotations

import pytest

from coord.client import Client, InvalidArgumentError, TaskSpec
from coord.node.runtime import activity
from coord.testing import LocalCluster


async def work(client: Client, queue: str, submitted: int, completed: int = 0) -> None:
    await client.tasks.submit_many([TaskSpec(queue)] * submitted)
    if completed:
        claimed = await client.tasks.claim([queue], max_tasks=completed)
        await client.tasks.complete_many([(one, b"") for one in claimed])


async def series(client: Client, window_ms: int = 300_000) -> list[tuple[int, int, int]]:
    return [(p.submitted, p.completed, p.ready) for p in await client.queues.activity(window_ms)]


async def test_counts_each_interval_and_carries_the_backlog_forward(monkeypatch) -> None:
    monkeypatch.setattr(activity, "_QUEUES_AT_ONCE", 1)
    async with LocalCluster() as cluster, Client(namespace="other", use_session=False) as other:
        client = cluster.client
        assert await series(client) == []
        await work(client, "a", 5, 2)
        await work(client, "b", 1)
        await work(other, "a", 9)
        await cluster.advance(11)
        await client.queues.delete("a", force=True)
        await work(client, "a", 1, 1)
        await cluster.advance(5)
        await client.queues.delete("a", force=True)
        await client.queues.delete("b", force=True)
        await cluster.advance(5)
        assert await series(client) == [(6, 2, 4), (0, 0, 4), (1, 1, 1), (0, 0, 0)]
        await cluster.advance(hours=2)
        assert await series(other, 3_600_000) == [(0, 0, 9)] * 120
        with pytest.raises(InvalidArgumentError, match="window_ms"):
            await series(client, 3_600_001)


async def test_evicted_intervals_are_omitted_instead_of_shown_as_idle(monkeypatch) -> None:
    monkeypatch.setattr(activity, "_MAX_SAMPLES", 2)
    async with LocalCluster() as cluster, Client(namespace="quiet") as quiet:
        await work(quiet, "a", 7)
        for count in (1, 2, 3):
            await work(cluster.client, "a", count)
            await cluster.advance(5.3)
        assert await series(cluster.client) == [(2, 0, 3), (3, 0, 6)]
        assert await series(quiet) == [(0, 0, 7)] * 2


async def test_totals_from_a_snapshot_are_not_a_burst() -> None:
    async with LocalCluster() as cluster:
        await work(cluster.client, "a", 50)
        await cluster.advance(6)
        for restored in cluster._server.state_machine._on_restored:
            restored()
        assert await series(cluster.client) == []
        await cluster.advance(10)
        await work(cluster.client, "a", 1)
        await cluster.advance(5)
        assert await series(cluster.client) == [(0, 0, 50), (0, 0, 50), (1, 0, 51)]
