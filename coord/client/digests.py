"""The comparison of the nodes' state digests."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Sequence

from coord.client.client import Client
from coord.client.cluster_types import NodeDigest

# Nodes that follow a busy leader are at one index only after several tries.
TRIES = 10
PAUSE_SECONDS = 0.2


async def at_one_index(client: Client) -> Sequence[NodeDigest]:
    """Return the digests when all nodes that answer are at one index, or else those of the last
    try."""
    for attempt in range(TRIES):
        if attempt:
            await asyncio.sleep(PAUSE_SECONDS)
        nodes = await client.cluster.digests()
        answered = [node for node in nodes if node.error is None]
        if len({node.applied_index for node in answered}) <= 1 or disagreement(answered):
            break
    return nodes


def disagreement(nodes: Sequence[NodeDigest]) -> list[int]:
    """Return the applied indexes at which two nodes have different states. There must be none."""
    seen: dict[int, set[str]] = defaultdict(set)
    for node in nodes:
        seen[node.applied_index].add(node.digest)
    return sorted(index for index, digests in seen.items() if len(digests) > 1)
