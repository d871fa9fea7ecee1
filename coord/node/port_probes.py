"""Checks whether this node can connect to the client ports of its peers.

Each probe opens a new TCP connection and closes it. The peer's kernel completes the handshake, so a
node that is overloaded or at its connection limit still counts as reachable."""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress

from coord.replication.peers.handshake import split_address
from coord.replication.peers.lookup import ip_addresses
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
    try:
        host, port = split_address(address)
        found = await ip_addresses(host)
    except OSError, ValueError:
        return False
    attempts = [_connects(ip_address, port, timeout_s) for ip_address in found]
    return any(await asyncio.gather(*attempts))


async def _connects(ip_address: str, port: int, timeout_s: float) -> bool:
    family = socket.AF_INET6 if ":" in ip_address else socket.AF_INET
    with suppress(OSError), socket.socket(family) as connection:
        connection.setblocking(False)
        try:
            async with asyncio.timeout(timeout_s):
                await asyncio.get_running_loop().sock_connect(connection, (ip_address, port))
        except TimeoutError:
            connection.getpeername()  # succeeds if only this node's event loop was late
        return True
    return False
