"""The leader lease on real nodes."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from coord.client import Client, CoordError
from coord.localcluster import LocalCluster
from tests.support.faults import address_of, leader_and_followers, running_cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(120)]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    settings = {"leader_lease_ms": 1_000, "election_timeout_ms": 1_500}
    with running_cluster(tmp_path / "cluster", **settings) as running:
        yield running


async def test_a_leader_reads_alone_until_its_lease_is_over(cluster: LocalCluster) -> None:
    leader, followers = leader_and_followers(cluster)
    async with Client(address_of(cluster, leader), timeout_ms=5_000) as client:

        async def read_on() -> None:
            while await client.kv.get("k", timeout_ms=500) is None:
                continue

        await client.kv.get("k")
        for follower in followers:
            cluster.pause(follower)
        assert await client.kv.get("k") is None
        with pytest.raises(CoordError):
            await read_on()
