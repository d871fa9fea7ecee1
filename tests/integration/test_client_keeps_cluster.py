"""A running client asks the nodes of its own cluster before it follows another one."""

import pytest

from coord.client import Client
from coord.client.kv import PUT
from coord.pb import cluster_pb2 as pb
from tests.support.client import fake_cluster
from tests.support.fake_identities import report
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


async def test_followers_that_have_restarted_do_not_count_as_gone():
    """Their channels stay idle afterwards, which only real sockets show."""
    async with fake_cluster(3) as nodes, Client([one.address for one in nodes]) as client:
        report(nodes)
        first, *followers = nodes
        await client.kv.put("k", "v")
        discovery = client._discovery
        await eventually(lambda: len(discovery._usable()) == 3)
        for one in followers:
            await one.stop()
        await eventually(lambda: len(discovery._usable()) == 1)
        for one in followers:
            await one.start()
        await first.stop()
        first.leads, followers[0].leads = False, True
        first._node_status = lambda: pb.NodeStatusResponse(
            cluster_id="prod",
            history_id="b",
            leader="n1",
            member=pb.MemberStatus(id="n1", role="leader", term=1, applied_index=3),
            member_addresses=[first.address],
        )
        await first.start()
        await client.kv.put("k", "v")
        assert [one.count(PUT) for one in nodes] == [1, 1, 0]
