"""Changes of the members that are repeated until the cluster accepts them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from chaos.testbed.cluster import ClusterUnderTest
from coord.client import Client, CoordError

CALL_MS = 3_000
PAUSE_S = 0.1
Step = Callable[[Client], Awaitable[object]]


async def repeat(client: Client, step: Step, within_s: float) -> CoordError | None:
    """Repeat a step until it succeeds. Return the last error if it does not succeed in time."""
    loop = asyncio.get_running_loop()
    until = loop.time() + within_s
    while True:
        try:
            await step(client)
        except CoordError as error:  # no leader, or the change would put a majority at risk
            if loop.time() >= until:
                return error
            await asyncio.sleep(PAUSE_S)
        else:
            return None


async def add(client: Client, cluster: ClusterUnderTest, node_id: str) -> None:
    address, peer_address = cluster.member_addresses(node_id)
    await client.cluster.add_member(node_id, address, peer_address, timeout_ms=CALL_MS)


async def promote(client: Client, node_id: str) -> None:
    await client.cluster.promote_member(node_id, timeout_ms=CALL_MS)


async def remove(client: Client, node_id: str) -> None:
    """Remove a node, unless an earlier attempt has done so."""
    members = await client.cluster.members(timeout_ms=CALL_MS)
    if any(member.id == node_id for member in members):
        await client.cluster.remove_member(node_id, timeout_ms=CALL_MS)
