"""Asks the other members about their backups."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from coord.node.rpc.services.context import Backend
from coord.pb import cluster_pb2 as pb
from coord.replication.port import Member

_NODE_STATUS: Final = "/coord.v1.Cluster/NodeStatus"
_TIMEOUT_S: Final = 3.0


async def ask_peers(backend: Backend, members: Sequence[Member]) -> dict[str, pb.BackupStatus]:
    """Return the status of each other member that answers, by its ID."""
    peers = [one for one in members if one.node_id != backend.node_id]
    answers = await asyncio.gather(
        *[backend.forwarder.ask(one.client_address, _NODE_STATUS, b"", _TIMEOUT_S) for one in peers]
    )
    return {
        one.node_id: pb.NodeStatusResponse.FromString(raw).backup
        for one, raw in zip(peers, answers, strict=True)
        if raw is not None
    }
