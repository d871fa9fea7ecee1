"""A cluster of `chaos.stock.node`, with the same interface as a cluster of the product."""

from __future__ import annotations

import contextlib
import sys
from pathlib import Path

from chaos.stock.client import ask
from chaos.testbed.cluster import ClusterUnderTest

LOOK_TIMEOUT_S = 1.0


class StockCluster(ClusterUnderTest):
    """A cluster of stock nodes. Nemeses that need the product's own client (members, transfer,
    snapshots) do not work with it."""

    def node_command(self, config: Path) -> list[str]:
        return [sys.executable, "-m", "chaos.stock.node", str(config)]

    async def roles(self) -> dict[str, tuple[str, int]]:
        found = {}
        for node_id in self.running():
            with contextlib.suppress(OSError, TimeoutError):
                told = await ask(
                    self.network.direct_address(node_id), {"op": "status"}, LOOK_TIMEOUT_S
                )
                found[node_id] = ("leader" if told["leads"] else "follower", int(told["term"]))
        return found

    async def serves(self) -> bool:
        return len(await self.roles()) == len(self.node_ids) and await self.leader() is not None
