"""The nemesis `replay-long`, on real nodes."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from chaos.run.settle import equal_digests
from coord.client import Client
from tests.support.chaos_clusters import make, running, writes

pytestmark = [pytest.mark.integration, pytest.mark.slow]

NEVER_YIELDS = """
import runpy
from coord.replication.raft.health import Condition, Health
Health._without_faults = lambda self: Condition.FIT
runpy.run_module("chaos.nodes", run_name="__main__")
"""


async def test_the_ready_nodes_serve_during_the_replay(tmp_path: Path) -> None:
    async with running(tmp_path / "cluster", steered=True) as cluster:
        assert await writes(cluster)
        nemesis = make("replay-long", "", cluster)
        await nemesis.begin()
        assert await writes(cluster)
        await nemesis.last(1)
        await nemesis.end()
        digests, complaint = await equal_digests(cluster)
        assert (len(digests), complaint, cluster.hardware.complaints) == (3, "", [])


async def test_a_replaying_node_that_keeps_leading_is_caught(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = {"election_timeout_ms": 3_000}
    async with running(tmp_path / "cluster", steered=True, settings=settings) as cluster:
        faulty = [sys.executable, "-c", NEVER_YIELDS]
        monkeypatch.setattr(cluster, "node_command", lambda config: [*faulty, str(config.parent)])
        nemesis = make("replay-long", "", cluster)
        await nemesis.begin()
        (slow,) = [one for one in cluster.node_ids if cluster.hardware.faults(one).replaying]
        await cluster.hardware.set(slow, replaying=False)
        assert await writes(cluster)
        async with Client(cluster.endpoints, use_session=False) as client:
            if await cluster.leader() != slow:
                await client.cluster.transfer_leader(slow)
        await cluster.hardware.set(slow, replaying=True)
        await nemesis.last(60)
        assert cluster.hardware.complaints == [f"{slow} led for over 5 s while it was replaying"]
