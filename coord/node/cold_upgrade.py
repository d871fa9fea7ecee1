"""What a node does while nodes of an older release keep its state below LOWEST_LEVEL: it tells the
operator, and leaves the leadership to them, because they can still serve."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

import structlog

from coord.core.base.levels import LOWEST_LEVEL
from coord.node.rpc.server import RpcServer
from coord.replication.port import ReplicationError

_CHECK_S: Final = 0.25

log = structlog.get_logger("coord.node")


async def watch_upgrade(server: RpcServer) -> None:
    """Return once the state has reached LOWEST_LEVEL."""
    leadership, reported = server.leadership, ""
    while server.levels.level < LOWEST_LEVEL:
        why = leadership.why_not_upgraded()
        if why and why != reported:
            log.error("node.not_upgraded", why=why)
            reported = why
        if why and leadership.is_leader:
            for node_id in leadership.older_members():
                with suppress(ReplicationError):  # it may be refused, or no voter
                    await server.replicator.transfer_leadership(node_id)
        await asyncio.sleep(_CHECK_S)
