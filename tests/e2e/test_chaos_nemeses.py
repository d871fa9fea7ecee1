"""Nemeses of processes, links, leadership and members on real nodes: each acts, and heals."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from chaos.run.settle import equal_digests
from chaos.testbed.cluster import ClusterUnderTest
from chaos.testbed.proxy import CLEAR
from coord.client import Client
from coord.localcluster.processes import ProcessState
from tests.support.chaos_clusters import make, running, writes

pytestmark = [
    pytest.mark.integration,
    pytest.mark.slow,
    pytest.mark.asyncio(loop_scope="module"),
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def shared(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ClusterUnderTest]:
    async with running(tmp_path_factory.mktemp("nemeses") / "cluster") as cluster:
        yield cluster


@pytest_asyncio.fixture(loop_scope="module")
async def cluster(shared: ClusterUnderTest) -> AsyncIterator[ClusterUnderTest]:
    """Works before and after."""
    assert await writes(shared)
    yield shared
    shared.note_unexpected_ends(0)
    assert shared.unexpected_ends == []
    await shared.heal()
    digests, complaint = await equal_digests(shared)
    assert (len(digests), complaint) == (3, "")


async def test_processes_are_killed_paused_and_restarted(cluster: ClusterUnderTest) -> None:
    assert await writes(cluster)
    pids = {node_id: cluster.pid(node_id) for node_id in cluster.node_ids}

    pause = make("pause", "majority", cluster)
    await pause.begin()
    states = [cluster.state(node_id) for node_id in cluster.node_ids]
    assert states.count(ProcessState.PAUSED) == 2
    assert not await writes(cluster, 300)
    await pause.end()
    assert await writes(cluster)
    assert pids == {node_id: cluster.pid(node_id) for node_id in cluster.node_ids}

    kill = make("kill-all", "all", cluster)
    await kill.begin()
    assert cluster.running() == []
    await kill.end()
    assert len(await cluster.roles()) == len(pids), "the next fault would hit starting nodes"
    assert await writes(cluster)
    assert all(cluster.pid(node_id) != pid for node_id, pid in pids.items())

    lost = make("lost-minority", "minority", cluster)
    await lost.begin()
    assert len(cluster.running()) == 2
    assert await writes(cluster), "the majority goes on"
    await lost.end()
    assert len(await cluster.roles()) == len(pids), "the next fault would leave no majority"
    assert await writes(cluster)

    pids = {node_id: cluster.pid(node_id) for node_id in cluster.node_ids}
    rolling = make("rolling-restart", "", cluster)
    await rolling.begin()
    await rolling.last(0)
    assert await writes(cluster)
    assert all(cluster.pid(node_id) != pid for node_id, pid in pids.items())

    leader = await cluster.leader()
    assert leader is not None
    before = cluster.pid(leader)
    restart = make("restart", "leader", cluster)
    await restart.begin()
    await restart.end()
    assert cluster.pid(leader) != before
    assert await writes(cluster)


async def test_the_network_is_cut_where_it_says(cluster: ClusterUnderTest) -> None:
    assert await writes(cluster)
    before = await cluster.leader()
    assert before is not None

    isolate = make("partition", "isolate-leader", cluster)
    await isolate.begin()
    assert await writes(cluster), "the majority goes on"
    assert await cluster.leader() != before
    await isolate.end()

    assert await writes(cluster)
    everything = [make("partition", "isolate-one", cluster, n) for n in cluster.node_ids]
    for nemesis in everything:
        await nemesis.begin()
    assert not await writes(cluster, 300), "nobody has a majority"
    for nemesis in everything:
        await nemesis.end()
    assert await writes(cluster)

    slow = make("delay", "all", cluster, (20, 20))
    await slow.begin()
    started = time.monotonic()
    assert await writes(cluster)
    assert time.monotonic() - started > 0.04
    await slow.end()
    assert all(link.condition == CLEAR for link in cluster.links.all())


async def test_leadership_moves(cluster: ClusterUnderTest) -> None:
    assert await writes(cluster)
    before = await cluster.leader()
    transfer = make("transfer", "", cluster)
    await transfer.begin()
    async with asyncio.timeout(60):
        while await cluster.leader() in {before, None}:
            await transfer.last(0.1)
    await transfer.end()


async def test_a_node_that_ends_by_itself_is_noticed(cluster: ClusterUnderTest) -> None:
    os.kill(cluster.pid("n2"), signal.SIGKILL)
    deadline = time.monotonic() + 10
    while not cluster.unexpected_ends:
        assert time.monotonic() < deadline
        cluster.note_unexpected_ends(7)
    assert [(end.node_id, end.at_ns) for end in cluster.unexpected_ends] == [("n2", 7)]
    cluster.unexpected_ends.clear()


@pytest.mark.parametrize("variant", ["leader", "dead"])
async def test_a_member_is_removed_and_added_again(cluster: ClusterUnderTest, variant: str) -> None:
    async with Client(cluster.endpoints, name="look", use_session=False) as client:
        nemesis = make("members", variant, cluster)
        words = await nemesis.begin()
        assert nemesis.victims is not None
        (victim,) = nemesis.victims
        assert words == f"{victim} was removed from the cluster"
        assert await cluster.until_down(victim, 60), "it stops itself"
        assert victim not in [member.id for member in await client.cluster.members()]
        assert await writes(cluster), "the others continue"
        await nemesis.end()
        assert cluster.state(victim) is ProcessState.RUNNING
        members = await client.cluster.members()
    assert [(member.id, member.learner) for member in members] == [
        (node_id, False) for node_id in cluster.node_ids
    ]
    # The node's addresses are those of the proxy again, so faults still reach it.
    assert {(m.address, m.peer_address) for m in members} == {
        cluster.member_addresses(node_id) for node_id in cluster.node_ids
    }
