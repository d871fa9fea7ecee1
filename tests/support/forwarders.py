"""A forwarder without a node around it."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from coord.replication.host.local import LocalReplicator
from coord.rpc.forwarding import Forwarder
from coord.runtime.cluster_clock import ClusterClock
from coord.runtime.leader_view import LeaderView
from coord.runtime.state_machine import ReplicatedStateMachine


@asynccontextmanager
async def lone_forwarder() -> AsyncIterator[Forwarder]:
    leadership = LeaderView(LocalReplicator("n1", ReplicatedStateMachine(ClusterClock())))
    forwarder = Forwarder("n1", leadership)
    try:
        yield forwarder
    finally:
        await forwarder.close()
