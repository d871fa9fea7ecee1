"""Faults of one store of the leader, while its other stores and the other nodes keep working.

All stores except the log need a workload that writes to them, such as `tasks`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar

from chaos.nemeses.base import Nemesis, pick
from chaos.nemeses.snapshots import Snapshots
from coord.localcluster.launch import Setting

STORES = ("log", "values", "snapshots", "history")


class StalledStore(Nemesis):
    """Make the writes to a store hang. The log includes the vote."""

    name: ClassVar[str] = "store-stalled"
    variants: ClassVar[tuple[str, ...]] = STORES
    often: ClassVar[tuple[str, ...]] = variants
    hold_s: ClassVar[tuple[float, float]] = (8.0, 10.0)
    steers: ClassVar[bool] = True
    settings: ClassVar[Mapping[str, Setting]] = Snapshots.settings
    _fault: ClassVar[str] = "stalled"

    async def begin(self) -> str:
        (leader,) = self.victims = await pick(self.cluster, "leader", self.rng)
        self.cluster.hardware.excused.add(leader)
        await self.cluster.hardware.set(leader, **{f"{self._fault}_store": self.variant})
        return f"the {self.variant} store of {leader} is {self._fault}"

    async def end(self) -> None:
        for node_id in self.victims or ():
            await self.cluster.hardware.set(node_id, **{f"{self._fault}_store": ""})
            await self.cluster.start(node_id)  # a restart by another fault may have failed
            self.cluster.hardware.excused.discard(node_id)


class FullStore(StalledStore):
    """Make the writes to a store fail for lack of space."""

    name: ClassVar[str] = "store-full"
    _fault: ClassVar[str] = "full"
