"""The leader lease on real nodes. The test controls their clocks, so the lease expires when
the test says so, however slow the machine is."""

from __future__ import annotations

from pathlib import Path

import pytest

from coord.client import Client, CoordError
from tests.support.chaos_clusters import running

pytestmark = [pytest.mark.integration, pytest.mark.slow]
LEASE_MS = 1_000
CRAWL_PERMILLE = 5  # the lease then lasts minutes of real time


async def test_a_leader_reads_alone_until_its_lease_expires(tmp_path: Path) -> None:
    settings = {"leader_lease_ms": LEASE_MS, "election_timeout_ms": 2 * LEASE_MS}
    async with running(tmp_path / "cluster", steered=True, settings=settings) as cluster:
        for node_id in cluster.node_ids:
            await cluster.hardware.set(node_id, monotonic_permille=CRAWL_PERMILLE)
        leader = await cluster.leader()
        assert leader is not None
        async with Client(cluster.address(leader), use_session=False, timeout_ms=30_000) as client:
            await client.kv.put("k", b"1")
            await client.kv.get("k")  # renews the lease if it has expired
            await cluster.pause(*(node for node in cluster.node_ids if node != leader))
            found = await client.kv.get("k")
            assert found is not None
            assert found.value == b"1"
            await cluster.hardware.set(leader, monotonic_ahead_ms=LEASE_MS)
            with pytest.raises(CoordError):
                await client.kv.get("k", timeout_ms=500)
            assert await cluster.leader() == leader, "it still leads, so only the lease has ended"
