"""The leader lease on real nodes."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from coord.client import Client, CoordError
from coord.localcluster import LocalCluster
from tests.support.faults import address_of, leader_and_followers, running_cluster

pytestmark = pytest.mark.integration


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    settings = {"leader_lease_ms": 1_000, "election_timeout_ms": 1_500}
    with running_cluster(tmp_path / "cluster", **settings) as running:
        yield running


async def reads_alone(cluster: LocalCluster) -> int:
    """Pause the followers. Return how many reads the leader answers until it stops doing so."""
    leader, followers = leader_and_followers(cluster)
    answered = 0
    async with Client(address_of(cluster, leader), timeout_ms=5_000) as client:
        await client.kv.get("k")
        for follower in followers:
            cluster.pause(follower)
        async with asyncio.timeout(30):
            with suppress(CoordError):
                while await client.kv.get("k", timeout_ms=500) is None:
                    answered += 1
        for follower in followers:
            cluster.resume(follower)
    return answered


async def test_a_leader_reads_alone_until_its_lease_is_over(cluster: LocalCluster) -> None:
    # A stall of this test can outlast the lease. Without a lease, no try has an answer.
    assert await reads_alone(cluster) or await reads_alone(cluster) or await reads_alone(cluster)
