"""Real nodes without data: a new cluster needs all its members once, and a node that has lost its
data directory under load comes back by itself and loses nothing that was acknowledged."""

from __future__ import annotations

import asyncio
import re
import shutil
from contextlib import ExitStack

import pytest

from coord.client import Client
from coord.localcluster import LocalCluster
from coord.storage.wal.bootstrap import permit_founding
from tests.support.acknowledged_load import AcknowledgedLoad, losses
from tests.support.faults import (
    acknowledged_more,
    endpoints,
    equal_digests,
    leader_and_followers,
    own_process,
    wait_for_log,
)
from tests.support.waiting import eventually

pytestmark = pytest.mark.integration


def roles(cluster: LocalCluster) -> dict[str, str]:
    return {node.node_id: node.role for node in cluster.status()}


@pytest.mark.slow
async def test_a_follower_that_loses_its_data_under_load_rejoins(
    default_cluster: LocalCluster,
) -> None:
    cluster = default_cluster
    load = AcknowledgedLoad(endpoints(cluster), pause_s=0.03)
    load.start()
    await acknowledged_more(load, 20)
    leader, (victim, _) = await asyncio.to_thread(leader_and_followers, cluster)
    await asyncio.to_thread(cluster.kill, victim)
    shutil.rmtree(cluster.data_directory(victim))
    await acknowledged_more(load, 5)
    await asyncio.to_thread(cluster.start, victim)
    await eventually(lambda: roles(cluster)[victim] in {"follower", "leader"}, 60, "it votes")
    await asyncio.to_thread(cluster.kill, leader)  # a majority now needs the node that rejoined
    await acknowledged_more(load, 5)
    await asyncio.to_thread(cluster.start, leader)
    await load.stop()
    assert await losses(endpoints(cluster), load.memory) == []
    await equal_digests(cluster)


@pytest.mark.slow
async def test_a_new_cluster_waits_for_all_its_members(default_cluster: LocalCluster) -> None:
    cluster = default_cluster
    await asyncio.to_thread(cluster.down, 0)
    for node_id in cluster.node_ids:
        shutil.rmtree(cluster.data_directory(node_id))
    first, second, last = cluster.node_ids
    permit_founding(cluster.data_directory(first))
    with ExitStack() as stack:
        logs = [stack.enter_context(own_process(cluster, node_id)) for node_id in (first, second)]
        for log in logs:
            line = await asyncio.to_thread(wait_for_log, log, "replica_does_not_vote_yet")
            # The other running node may not have answered yet either.
            assert last in line.partition("waiting for a response from ")[2]
            assert "all of its members to be up once" in line
        assert all("role=leader" not in log.read_text() for log in logs)
        stack.enter_context(own_process(cluster, last))
        async with Client(endpoints(cluster), name="first", timeout_ms=60_000) as client:
            await client.kv.put("a", b"1")
        reasons = re.findall("replica_does_not_vote_yet.*why=(.*)", logs[0].read_text())
        assert len(reasons) == len(set(reasons)) > 0, "each reason is logged once"
    await asyncio.to_thread(cluster.down, 0, wipe=True)  # a node may not have joined yet


@pytest.mark.slow
async def test_a_node_without_data_does_not_vote_while_a_member_is_missing(
    default_cluster: LocalCluster,
) -> None:
    """Only one running node has data then, and it may lack committed entries."""
    cluster = default_cluster
    async with Client(endpoints(cluster), name="first", timeout_ms=60_000) as client:
        await client.kv.put("a", b"1")
    leader, (wiped, away) = await asyncio.to_thread(leader_and_followers, cluster)
    await asyncio.to_thread(cluster.kill, wiped)
    await asyncio.to_thread(cluster.kill, away)
    shutil.rmtree(cluster.data_directory(wiped))
    with own_process(cluster, wiped) as log:
        line = await asyncio.to_thread(wait_for_log, log, "replica_does_not_vote_yet")
        # The leader may not have answered yet either.
        assert away in line.partition("waiting for a response from ")[2]
        assert "role=follower" not in log.read_text()
        await asyncio.to_thread(cluster.start, away)
        await eventually(lambda: "role=follower" in log.read_text(), 90, "admitted")
        await asyncio.to_thread(cluster.kill, leader)
        async with Client(endpoints(cluster), name="last", timeout_ms=60_000) as client:
            found = await client.kv.get("a")
            assert found is not None
            assert found.value == b"1"
