"""An election in which one node is still replaying its log."""

from __future__ import annotations

import asyncio
from typing import ClassVar

from chaos.nemeses.base import Nemesis, pick
from chaos.nemeses.processes import until_responding
from chaos.nodes.control import MachineFaults

HANDOVER_S = 5.0
_LOOK_S = 0.2


class LongReplay(Nemesis):
    """Kill all nodes. The leader, whose log is the most likely to win, returns first but applies
    nothing until the fault ends. It has to leave leadership to a node that is ready."""

    name: ClassVar[str] = "replay-long"
    hold_s: ClassVar[tuple[float, float]] = (8.0, 10.0)
    steers: ClassVar[bool] = True
    _slow = ""

    async def begin(self) -> str:
        cluster = self.cluster
        (self._slow,) = await pick(cluster, "leader", self.rng)
        self.victims = list(cluster.running())
        await cluster.kill(*self.victims)
        await cluster.hardware.set(self._slow, replaying=True)
        await self._start({self._slow} & set(self.victims))
        await self._start(set(self.victims))
        return f"restarted all nodes, and {self._slow} is still replaying"

    async def last(self, seconds: float) -> None:
        now = asyncio.get_running_loop().time
        until, obstructed_s = now() + seconds, 0.0
        while now() < until:
            await asyncio.sleep(_LOOK_S)
            # Counting observations leaves out any time in which the whole machine was stalled.
            obstructed_s = obstructed_s + _LOOK_S if await self._leads_ready_nodes() else 0.0
            if obstructed_s > HANDOVER_S:
                complaint = f"{self._slow} led for over {HANDOVER_S:g} s while it was replaying"
                self.cluster.hardware.complaints.append(complaint)
                return

    async def end(self) -> None:
        if self._slow:
            await self.cluster.hardware.set(self._slow, replaying=False)
        for node_id in self.victims or ():
            await self.cluster.start(node_id)

    async def _start(self, nodes: set[str]) -> None:
        for node_id in sorted(nodes):
            await self.cluster.start(node_id)
        await until_responding(self.cluster, nodes)

    async def _leads_ready_nodes(self) -> bool:
        cluster, roles = self.cluster, await self.cluster.roles()
        role, term = roles.get(self._slow, ("", 0))
        ready = [
            node_id
            for node_id, its in roles.items()
            if its == ("follower", term) and cluster.hardware.faults(node_id) == MachineFaults()
        ]
        return role == "leader" and len(ready) >= cluster.majority
