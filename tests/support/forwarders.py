"""A forwarder without a node around it."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from coord.node.rpc.forwarding import Forwarder
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.leader_view import LeaderView
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.replication.host.local import LocalReplicator


@asynccontextmanager
async def lone_forwarder() -> AsyncIterator[Forwarder]:
    leadership = LeaderView(LocalReplicator("n1", ReplicatedStateMachine(ClusterClock())))
    forwarder = Forwarder("n1", leadership)
    try:
        yield forwarder
    finally:
        await forwarder.close()
