"""Fake nodes that report which cluster they belong to."""

from contextlib import asynccontextmanager

from coord.pb import cluster_pb2 as pb
from tests.support.client import FakeNode, fake_cluster


def report(nodes, name="prod", *, epoch="", history_id="a", term=1, is_old=False, **member):
    """Make fake nodes report this cluster. If they are old, they answer as those of 0.9.0 do."""
    for node in nodes:

        def status(node=node):
            found = FakeNode._node_status(node)
            found.cluster_id, found.epoch = name, epoch
            found.member.MergeFrom(pb.MemberStatus(term=term, applied_index=9, **member))
            request = node.calls["/coord.v1.Cluster/NodeStatus"][-1]
            found.member.reachable = not request.brief
            if not is_old:
                found.history_id = history_id
            elif request.brief:
                found.epoch = ""
            return found

        node._node_status = status


@asynccontextmanager
async def two_clusters(size=1, other_size=1, *, is_old=False, **other):
    async with fake_cluster(size) as ours, fake_cluster(other_size) as theirs:
        report(ours, is_old=is_old)
        report(theirs, is_old=is_old, **other)
        yield ours, theirs
