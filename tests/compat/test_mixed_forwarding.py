"""Steps that go through followers while only some nodes can merge them."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.faults import endpoints, equal_digests, lead
from tests.support.merged_steps import avoid_the_leader, progress, stepping
from tests.support.mixed_cluster import MixedCluster
from tests.support.old_build import NEW, RELEASES

pytestmark = pytest.mark.slow


async def test_old_and_new_nodes_forward_steps_to_each_other(tmp_path, monkeypatch, releases):
    avoid_the_leader(monkeypatch)
    old = releases[RELEASES["0.4.0"]]
    nodes = await asyncio.to_thread(MixedCluster, tmp_path / "cluster", old, {}, 3)
    cluster = nodes.cluster
    try:
        monkeypatch.setenv("COORD_CREDENTIALS", str(cluster.credentials_file))
        for node_id in cluster.node_ids[1:]:
            await asyncio.to_thread(nodes.change, node_id, NEW)
        await lead(cluster, cluster.node_ids[0])
        async with stepping(endpoints(cluster), 3) as steppers:
            await progress(steppers)
            await lead(cluster, cluster.node_ids[1])
            await progress(steppers, 10)
        await equal_digests(cluster)
    finally:
        cluster.down(grace_ms=0, wipe=True)
