"""A client uses one cluster, whatever its endpoints lead to."""

import asyncio

import pytest

from coord.client import Client, FailedPreconditionError, NoLeaderError, Stale, UnavailableError
from coord.client.kv import PUT
from coord.client.transport.discovery import COMPARE_WAIT_S
from coord.pb import cluster_pb2 as pb
from tests.support.client import fake_cluster
from tests.support.fake_identities import report, two_clusters
from tests.support.rpc import local_node
from tests.support.virtual_time import now_s, on_virtual_time

pytestmark = on_virtual_time


def client_of(*nodes):
    return Client([node.address for node in nodes], timeout_ms=5_000, session_ttl_ms=600_000)


def writes(nodes):
    return sum(node.count(PUT) for node in nodes)


async def restart(nodes, **cluster):
    for node in nodes:
        await node.stop()
    report(nodes, **cluster)
    for node in nodes:
        await node.start()
    await asyncio.sleep(1)


OTHERS = {
    "another name": {"name": "staging", "term": 7},
    "founded separately": {"history_id": "b", "term": 7},
    "restored": {"epoch": "e1", "history_id": "b", "term": 7},
}
OLD_OTHERS = {
    f"{key}, 0.9.0": OTHERS[key] | {"is_old": True} for key in ("another name", "restored")
}


@pytest.mark.parametrize("other", (OTHERS | OLD_OTHERS).values(), ids=OTHERS | OLD_OTHERS)
@pytest.mark.parametrize("index", [0, 1], ids=["leaders", "followers"])
async def test_calls_fail_if_two_clusters_have_leaders(other, index):
    async with (
        two_clusters(2, 2, **other) as (ours, theirs),
        client_of(ours[index], theirs[index]) as client,
    ):
        for _ in range(2):
            with pytest.raises(FailedPreconditionError) as caught:
                await client.kv.put("k", "v")
            assert caught.value.reason == "MIXED_CLUSTERS"
            assert all(one[index].address in str(caught.value) for one in (ours, theirs))
    assert writes([*ours, *theirs]) == 0


async def test_stale_reads_and_watches_fail_too_but_the_status_is_served():
    async with (
        local_node(cluster_id="east") as first,
        local_node(cluster_id="west") as second,
        Client([first.address, second.address]) as client,
    ):
        with pytest.raises(FailedPreconditionError, match=r"'east' at .*; 'west' at "):
            await client.kv.get("k", stale=Stale())
        with pytest.raises(FailedPreconditionError, match="different clusters"):
            async with client.kv.watch("k") as watch:
                await anext(watch)
        assert (await client.cluster.status()).cluster_id == "east"


async def test_a_cluster_that_answers_a_little_later_is_noticed():
    async with two_clusters(name="staging") as (ours, theirs), client_of(*ours, *theirs) as client:
        answer = theirs[0]._answer

        async def late(*call):
            await asyncio.sleep(COMPARE_WAIT_S * 0.9)
            return await answer(*call)

        theirs[0]._answer = late
        with pytest.raises(FailedPreconditionError):
            await client.kv.put("k", "v")


@pytest.mark.parametrize(
    "odd",
    [
        {"term": 0, "role": "leader"},
        {"history_id": "", "epoch": "", "role": "learner"},
        {"is_old": True},
        {"is_old": True, "epoch": "", "role": "learner", "term": 0},
    ],
    ids=["deposed leader", "rebuilt node", "node of 0.9.0", "rebuilt node of 0.9.0"],
)
@pytest.mark.parametrize("epoch", ["", "e1"])
async def test_one_cluster_is_never_refused(odd, epoch, caplog):
    async with fake_cluster(3) as nodes, client_of(*reversed(nodes)) as client:
        report(nodes, epoch=epoch, term=2)
        report(nodes[2:], **{"epoch": epoch} | odd)
        began_s = now_s()
        await client.kv.put("k", "v")
        assert (nodes[0].count(PUT), now_s(), len(client.endpoints)) == (1, began_s, 3)
    assert not caplog.records


@pytest.mark.parametrize("is_old", [False, True])
async def test_a_node_from_before_a_restore_is_left_out(is_old):
    async with (
        two_clusters(1, 2, epoch="e1", term=7, is_old=is_old) as ([left], restored),
        client_of(left, *restored) as client,
    ):
        left.leads = False
        await client.kv.put("k", "v")
        await restored[0].stop()
        await client.kv.put("k", "v")
        assert (writes([left]), writes(restored)) == (0, 2)
        assert left.address not in client.endpoints


async def test_no_call_is_sent_until_one_of_two_clusters_has_a_leader():
    async with two_clusters(name="staging") as (ours, theirs), client_of(*ours, *theirs) as client:
        ours[0].leads = theirs[0].leads = False
        with pytest.raises(NoLeaderError, match="different clusters"):
            await client.kv.get("k")
        theirs[0].leads = True
        await client.kv.put("k", "v")
        assert (writes(ours), writes(theirs)) == (0, 1)


@pytest.mark.parametrize("other", OTHERS.values(), ids=OTHERS)
async def test_a_running_client_keeps_its_cluster_through_an_election(other, caplog):
    async with two_clusters(3, **other) as (ours, theirs), client_of(*theirs, *ours) as client:
        await theirs[0].stop()
        await client.kv.put("k", "v")
        await theirs[0].start()
        await ours[0].stop()
        ours[0].leads = False
        await client.kv.put("k", "v")
        await asyncio.sleep(3)
        ours[1].leads = True
        await asyncio.sleep(3)
        await client.kv.put("k", "v")
        assert (writes(ours), writes(theirs)) == (3, 0)
    assert caplog.text.count(f"the node at {theirs[0].address} belongs to cluster") == 1


@pytest.mark.parametrize("size", [1, 3])
async def test_a_running_client_refuses_another_cluster_at_its_addresses(size):
    async with fake_cluster(size) as nodes, client_of(*nodes) as client:
        report(nodes)
        await client.kv.put("k", "v")
        await restart(nodes, name="staging")
        with pytest.raises(UnavailableError, match=r"cluster 'staging'.* uses cluster 'prod'"):
            await client.kv.put("k", "v")
        assert writes(nodes) == 1
        await restart(nodes)
        await client.kv.put("k", "v")


@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize("successor", ["restored", "founded separately"])
async def test_a_running_client_follows_a_cluster_that_replaces_its_own(size, successor):
    async with fake_cluster(size) as nodes, client_of(*nodes) as client:
        report(nodes, term=9)
        await client.kv.put("k", "v")
        await restart(nodes, **OTHERS[successor])
        await client.kv.put("k", "v")
        assert (nodes[0].count(PUT), len(client.endpoints)) == (2, size)


async def test_a_running_client_follows_a_restore_on_other_machines():
    async with (
        two_clusters(**OTHERS["restored"]) as ([lost], [restored]),
        client_of(lost, restored) as client,
    ):
        await restored.stop()
        await client.kv.put("k", "v")
        await lost.stop()
        await restored.start()
        await client.kv.put("k", "v")
        assert lost.count(PUT) == 1
        assert client._discovery.leader_address == restored.address


async def test_a_member_that_founds_its_own_cluster_does_not_take_the_client_along():
    async with fake_cluster(3) as nodes, client_of(*nodes) as client:
        report(nodes)
        await client.kv.put("k", "v")
        nodes[0].leads = False  # the others know no leader
        await restart(nodes[:1], history_id="b", role="leader")
        alone = nodes[0]._node_status
        nodes[0]._node_status = lambda: pb.NodeStatusResponse(
            cluster_id="prod", history_id="b", leader="n1", member=alone().member
        )
        await client.kv.put("k", "v")
        assert (writes(nodes[:1]), writes(nodes[1:])) == (1, 1)
