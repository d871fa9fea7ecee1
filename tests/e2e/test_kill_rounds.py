"""Real nodes killed under load: nothing acknowledged is lost, nothing is committed twice, and the
states agree. `scripts/bench --scenario failover` measures how long writes pause."""

from __future__ import annotations

import asyncio
import random

import pytest

from coord.localcluster import LocalCluster
from tests.support.acknowledged_load import AcknowledgedLoad, losses
from tests.support.faults import acknowledged_more, endpoints, equal_digests

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rounds", "pause_s"), [(1, 0.03), pytest.param(50, 0.005, marks=pytest.mark.long)]
)
async def test_killing_the_leader_any_node_or_all_nodes_loses_nothing(
    default_cluster: LocalCluster, rounds: int, pause_s: float
) -> None:
    cluster, rng = default_cluster, random.Random(20_251)
    load = AcknowledgedLoad(endpoints(cluster), pause_s=pause_s)

    async def kill_and_restart(*victims: str) -> None:
        await acknowledged_more(load, 10)
        for victim in victims:
            await asyncio.to_thread(cluster.kill, victim)
        if len(victims) == 1:
            await acknowledged_more(load, 10)
        await asyncio.to_thread(cluster.start)

    load.start()
    for _ in range(rounds):
        await kill_and_restart(await asyncio.to_thread(cluster.wait_for_leader))
        await kill_and_restart(rng.choice(cluster.node_ids))
        await kill_and_restart(*cluster.node_ids)
    await acknowledged_more(load, 10)
    await load.stop()
    assert await losses(endpoints(cluster), load.memory) == []
    await equal_digests(cluster)
