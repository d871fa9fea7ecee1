"""Real nodes that have missed changes of members, or whose `members` setting is out of date."""

from __future__ import annotations

import pytest

from coord.replication.port import Role
from tests.support.coord_command import coord_here
from tests.support.disk_nodes import DiskNodes
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


async def add(nodes, node_id, *present):
    nodes.configure(node_id, (*present, node_id))
    peer_address, address = nodes.addresses[node_id]
    async with nodes.client(*present) as client:
        await client.cluster.add_member(node_id, address, peer_address)
        await nodes.start(node_id)
        await client.cluster.promote_member(node_id)


async def votes(nodes, node_id):
    status = nodes.nodes[node_id].server.backend.replicator.status
    await eventually(lambda: status().role is not Role.LEARNER and status().leader_id)


async def test_two_voters_serve_although_one_has_never_heard_of_the_other(tmp_path):
    async with DiskNodes(tmp_path, 4) as nodes:
        founders = ("n1", "n2", "n3")
        for node_id in founders:
            nodes.configure(node_id, founders)
        await nodes.serving(*founders)
        await nodes.stop("n3")
        await add(nodes, "n4", "n1", "n2")
        async with nodes.client("n1", "n4") as client:
            await client.cluster.remove_member("n2")
            await client.kv.put("order", "paid")
        await nodes.stop()
        await nodes.start("n3", "n4")
        async with nodes.client("n3") as client:
            await client.kv.put("shipped", "yes")
            assert (await client.kv.get("order")).value == b"paid"


@pytest.mark.parametrize("recovered", [False, True])
async def test_a_first_node_that_loses_its_disk_rejoins_with_its_first_list(
    tmp_path, capsys, recovered
):
    # No founder waits here, except n1 on its second disk, for as long as a stalled machine needs.
    async with DiskNodes(tmp_path, 3) as nodes:
        nodes.configure("n1", ["n1"])
        await nodes.serving("n1")
        if recovered:  # the callers then have an epoch, which the empty node lacks
            await nodes.stop()
            done = coord_here(capsys, "recover", "--config", str(nodes.file()), "--yes")
            assert done.returncode == 0, done.stderr
            await nodes.serving("n1")
        await add(nodes, "n2", "n1")
        await add(nodes, "n3", "n1", "n2")
        async with nodes.client() as client:
            await client.kv.put("order", "paid")
        await nodes.stop("n1")
        nodes.lose_disk("n1")
        file = nodes.file("n1")
        file.write_text(file.read_text().replace("wait_ms = 0", "wait_ms = 60000"))
        nodes.bootstrap_if_empty("n1")  # by mistake
        await nodes.start("n1")
        await votes(nodes, "n1")
        await nodes.stop("n2")
        async with nodes.client("n1") as client:
            await client.kv.put("shipped", "yes")
            assert (await client.kv.get("order")).value == b"paid"


async def test_a_rebuilt_node_keeps_its_quorum_and_its_peers_with_a_shorter_list(tmp_path):
    async with DiskNodes(tmp_path, 3) as nodes:
        await nodes.serving()
        await nodes.stop("n3")
        nodes.lose_disk("n3")
        await nodes.start("n3")
        await votes(nodes, "n3")
        await nodes.stop("n3", "n1")
        nodes.configure("n3", ["n3"])
        await nodes.start("n3")
        async with nodes.client("n3") as client:
            await client.kv.put("order", "paid")
            members = {one.id: one.address for one in await client.cluster.members()}
        assert members == dict(zip(nodes.ids, nodes.endpoints(), strict=True))
        async with nodes.client("n2") as client:
            assert (await client.kv.get("order")).value == b"paid"


async def test_two_voters_serve_although_one_has_missed_that_the_other_moved(tmp_path):
    async with DiskNodes(tmp_path, 5) as nodes:
        founders = ("n1", "n2", "n3", "n4")
        for node_id in founders:
            nodes.configure(node_id, founders)
        await nodes.serving(*founders)
        await nodes.stop("n3")
        async with nodes.client("n1", "n4") as client:
            await client.cluster.remove_member("n2")
            await nodes.stop("n2")
            nodes.lose_disk("n2")
            nodes.addresses["n2"] = nodes.addresses["n5"]
            await add(nodes, "n2", "n1", "n4")
            await client.cluster.remove_member("n4")
        await nodes.stop()
        await nodes.start("n2", "n3")
        async with nodes.client("n2") as client:
            await client.kv.put("order", "paid")
