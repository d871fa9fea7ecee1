"""Checks whether this node can connect to the client ports of its peers.

Each probe opens a new TCP connection and closes it. The peer's kernel completes the handshake, so a
node that is overloaded or at its connection limit still counts as reachable."""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress
from typing import Any

from coord.replication.peers.transport import split_address
from coord.replication.port import Member, Replicator
from coord.replication.raft.vitals.exchange import INTERVAL_S, Vitals


async def probe_peers(replicator: Replicator, vitals: Vitals, election_timeout_s: float) -> None:
    """Probe the connected members until cancelled."""
    timeout_s = max(INTERVAL_S, election_timeout_s)

    async def probe(member: Member) -> None:
        vitals.probed(member.node_id, reached=await can_connect(member.client_address, timeout_s))

    while True:
        status = replicator.status()
        probes = [probe(one) for one in status.members if one.node_id in status.connected]
        await asyncio.gather(asyncio.sleep(INTERVAL_S), *probes)


async def can_connect(address: str, timeout_s: float) -> bool:
    """Return whether `host:port` accepts a connection at any of its IP addresses."""
    loop = asyncio.get_running_loop()
    try:
        # A timeout would not stop the lookup's thread, so lookups would pile up while DNS is down.
        found = await loop.getaddrinfo(*split_address(address), type=socket.SOCK_STREAM)
    except (OSError, ValueError):
        return False
    attempts = [_connects(family, target, timeout_s) for family, *_, target in found]
    return any(await asyncio.gather(*attempts))


async def _connects(family: int, target: Any, timeout_s: float) -> bool:
    with suppress(OSError), socket.socket(family) as connection:
        connection.setblocking(False)
        try:
            async with asyncio.timeout(timeout_s):
                await asyncio.get_running_loop().sock_connect(connection, target)
        except TimeoutError:
            connection.getpeername()  # succeeds if only this node's event loop was late
        return True
    return False
