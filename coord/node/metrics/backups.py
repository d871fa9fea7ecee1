"""The backup intervals of the other members.

Only the leader takes scheduled backups, so they stop while a node without backup settings leads.
Such a leader exports the others' interval, so that the missing backups count as overdue."""

from __future__ import annotations

import asyncio
from typing import Final

from coord.node.metrics.families import Node
from coord.pb import cluster_pb2 as pb
from coord.replication.port import Member

_NODE_STATUS: Final = "/coord.v1.Cluster/NodeStatus"
_ASK_TIMEOUT_S: Final = 3.0
ASK_AGAIN_S: Final = 60.0


async def follow_backup_intervals(node: Node) -> None:
    """Keep `node.peer_backup_intervals_ms` current while it is needed, until cancelled. This runs
    apart from the scrapes, so that an unreachable member does not delay them."""
    backend, leadership = node.backend, node.backend.leadership
    while True:
        term, is_leader = leadership.term, leadership.is_leader
        if is_leader and not backend.backups.interval_ms:
            members = backend.replicator.status().members
            peers = [one for one in members if one.node_id != backend.node_id]
            found = await asyncio.gather(*(_ask(node, one) for one in peers))
            node.peer_backup_intervals_ms = dict(found)
        if (term, is_leader) == (leadership.term, leadership.is_leader):
            await leadership.wait_for_change(ASK_AGAIN_S)


async def _ask(node: Node, peer: Member) -> tuple[str, int]:
    """Return a member's ID and interval. One that does not answer keeps its last interval."""
    raw = await node.backend.forwarder.ask(peer.client_address, _NODE_STATUS, b"", _ASK_TIMEOUT_S)
    if raw is None:
        return peer.node_id, node.peer_backup_intervals_ms.get(peer.node_id, 0)
    return peer.node_id, pb.NodeStatusResponse.FromString(raw).backup.interval_ms
