"""Real nodes that meet the data directory of an earlier cluster of the same name."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coord.client.diagnosis.split_brain import compare_histories
from coord.replication.port import Role
from coord.storage.wal import OsFileSystem, VoteFile
from tests.support.disk_nodes import DiskNodes
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


def status(nodes, node_id):
    return nodes.nodes[node_id].server.replicator.status()


def erase_founders(nodes, node_id):
    """Make the directory look like that of a node that an early release has rebuilt."""
    file = VoteFile(OsFileSystem(), str(nodes.data(node_id) / "vote"))
    vote = file.load()
    file.store(replace(vote, join_state=replace(vote.join_state, founders=())))


async def common_id(nodes):
    def ids():
        return {status(nodes, one).history_id for one in nodes.ids}

    await eventually(lambda: len(ids()) == 1 and all(ids()))
    return ids().pop()


async def test_a_member_with_an_earlier_directory_is_reported_and_can_be_rebuilt(tmp_path):
    async with DiskNodes(tmp_path / "earlier", 3) as earlier:
        await earlier.serving()
    async with DiskNodes(tmp_path / "present", 3) as nodes:
        await nodes.serving()
        await nodes.stop("n3")
        nodes.lose_disk("n3")
        earlier.data("n3").rename(nodes.data("n3"))
        await nodes.start("n3")
        async with nodes.client("n1", "n2") as client:
            await client.kv.put("order", "paid")
            report = await client.cluster.status()
            found = await compare_histories(client, report.cluster_id, nodes.endpoints("n1"), 10)
        groups = sorted(list(one.nodes.values()) for one in found.histories)
        assert groups == [["n1", "n2"], ["n3"]]
        assert "the data of another cluster" in report.members[2].note
        assert (status(nodes, "n3").connected, status(nodes, "n3").leader_id) == ((), None)

        await nodes.stop("n3")
        nodes.lose_disk("n3")
        await nodes.start("n3")
        await eventually(lambda: status(nodes, "n3").role is not Role.LEARNER)
        await common_id(nodes)


@pytest.mark.parametrize("erased", [("n2", "n3"), ("n1", "n2", "n3")])
async def test_nodes_whose_votes_name_no_founders_get_one_id_and_keep_it(tmp_path, erased):
    async with DiskNodes(tmp_path, 3) as nodes:
        await nodes.serving()
        founded = await common_id(nodes)
        await nodes.stop()
        for node_id in erased:
            erase_founders(nodes, node_id)
        await nodes.serving()
        agreed = await common_id(nodes)
        assert (agreed == founded) is ("n1" not in erased)
        await nodes.stop()
        await nodes.start("n2")
        assert status(nodes, "n2").history_id == agreed
