"""Faults of processes: kills, restarts and pauses."""

from __future__ import annotations

import asyncio
from typing import ClassVar

from chaos.nemeses.base import TARGETS, Nemesis, names
from chaos.testbed.cluster import ClusterUnderTest

ROLLING_PAUSE_S = 0.5
RECOVERY_S = 15.0
LOOK_S = 0.05


async def until_responding(cluster: ClusterUnderTest, nodes: set[str]) -> None:
    """Wait until these nodes respond, but no longer than `RECOVERY_S`."""
    now = asyncio.get_running_loop().time
    deadline = now() + RECOVERY_S
    while now() < deadline:
        if nodes <= (await cluster.roles()).keys():
            return
        await asyncio.sleep(LOOK_S)


class Kill(Nemesis):
    """Kill nodes with SIGKILL, and start them when the fault is over."""

    name: ClassVar[str] = "kill"
    variants: ClassVar[tuple[str, ...]] = TARGETS
    often: ClassVar[tuple[str, ...]] = ("leader", "leader", "one", "minority", "majority", "all")

    async def begin(self) -> str:
        victims = await self.choose()
        await self.cluster.kill(*victims)
        return f"SIGKILL to {names(victims)}"

    async def end(self) -> None:
        for node_id in self.victims or ():
            await self.cluster.start(node_id)


class KillAll(Kill):
    """Kill the whole cluster at once with SIGKILL. The fault lasts until the nodes respond again.
    Otherwise, on a slow machine, every later kill would hit nodes that have yet to start."""

    name: ClassVar[str] = "kill-all"
    variants: ClassVar[tuple[str, ...]] = ("all",)
    often: ClassVar[tuple[str, ...]] = ()
    hold_s: ClassVar[tuple[float, float]] = (0.1, 1.5)

    async def end(self) -> None:
        await super().end()
        await until_responding(self.cluster, set(self.cluster.running()))


class Failover(Kill):
    """Wait until all nodes are up and one leads, kill that one, and start it again right away.
    Every fault then hits a leader, however quickly they follow each other."""

    name: ClassVar[str] = "failover"
    variants: ClassVar[tuple[str, ...]] = ("leader",)
    often: ClassVar[tuple[str, ...]] = ()
    hold_s: ClassVar[tuple[float, float]] = (0.0, 0.1)

    async def begin(self) -> str:
        loop, cluster = asyncio.get_running_loop(), self.cluster
        deadline = loop.time() + RECOVERY_S
        while loop.time() < deadline:
            roles = await cluster.roles()
            leaders = [(term, node) for node, (role, term) in roles.items() if role == "leader"]
            if leaders and len(roles) == len(cluster.running()):
                term, leader = max(leaders)
                self.victims = [leader]
                await cluster.kill(leader)
                return f"SIGKILL to {leader}, the leader of term {term}"
            await asyncio.sleep(LOOK_S)
        return f"{await super().begin()}, before the cluster had recovered"


class LostMinority(Kill):
    """Kill as many nodes as the cluster can do without, for a long time. The fault lasts until they
    respond again, or the next one would leave no majority."""

    name: ClassVar[str] = "lost-minority"
    variants: ClassVar[tuple[str, ...]] = ("minority",)
    often: ClassVar[tuple[str, ...]] = ()
    hold_s: ClassVar[tuple[float, float]] = (12.0, 20.0)

    async def end(self) -> None:
        await super().end()
        await until_responding(self.cluster, set(self.cluster.running()))


class Restart(Nemesis):
    """Stop nodes in an orderly way with SIGTERM, and start them right after."""

    name: ClassVar[str] = "restart"
    variants: ClassVar[tuple[str, ...]] = TARGETS
    often: ClassVar[tuple[str, ...]] = ("leader", "one", "followers", "all")

    async def begin(self) -> str:
        victims = await self.choose()
        await self.cluster.stop(*victims)
        for node_id in victims:
            await self.cluster.start(node_id)
        return f"restarted {names(victims)}"

    async def end(self) -> None:
        return


class RollingRestart(Nemesis):
    """Restart every node in an orderly way, one after another, with a short pause between. A
    restart does not wait until the previous node has caught up."""

    name: ClassVar[str] = "rolling-restart"
    hold_s: ClassVar[tuple[float, float]] = (6.0, 10.0)

    async def begin(self) -> str:
        return f"restarts of {names(self.cluster.node_ids)}, one after another"

    async def last(self, seconds: float) -> None:
        rest_s = max(ROLLING_PAUSE_S, seconds / len(self.cluster.node_ids))
        for node_id in self.cluster.node_ids:
            await self.cluster.stop(node_id)
            await self.cluster.start(node_id)
            await asyncio.sleep(rest_s)

    async def end(self) -> None:
        return


class Pause(Nemesis):
    """Stop nodes with SIGSTOP for a while. The node itself notices nothing, but its peers and
    clients do."""

    name: ClassVar[str] = "pause"
    variants: ClassVar[tuple[str, ...]] = TARGETS
    often: ClassVar[tuple[str, ...]] = ("leader", "leader", "one", "minority", "majority", "all")
    hold_s: ClassVar[tuple[float, float]] = (0.3, 2.5)

    async def begin(self) -> str:
        victims = await self.choose()
        await self.cluster.pause(*victims)
        return f"SIGSTOP to {names(victims)}"

    async def end(self) -> None:
        self.cluster.resume(*self.victims or ())


class LongPause(Pause):
    """Stop nodes with SIGSTOP for longer than elections take and the workloads' leases and sessions
    last."""

    name: ClassVar[str] = "pause-long"
    often: ClassVar[tuple[str, ...]] = ("leader", "one", "minority", "majority")
    hold_s: ClassVar[tuple[float, float]] = (5.0, 8.0)
