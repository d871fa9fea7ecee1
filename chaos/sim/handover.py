"""The promises about leaders with a faulty store or a long replay.

They are checked in runs with a single fault, because further faults may leave no successor."""

from __future__ import annotations

from chaos.sim.invariants import Violation
from chaos.sim.nodes.hardened import HardenedNode
from chaos.sim.plan import STORES
from chaos.sim.stage import Stage
from coord.replication.host.status import alarms_of
from coord.replication.port import DiskFault

HANDOVER_S = 5.0


class HandoverChecks:
    """A faulty node reports its fault and stops leading. If all nodes have the fault, leadership
    never returns to one that gave it up."""

    def __init__(self, world: Stage) -> None:
        self._world = world
        faults = world.plan.faults
        self._fault = faults[0] if len(faults) == 1 and faults[0].kind in STORES else None
        self._leaders: list[str] = []

    def look(self) -> None:
        """Raise Violation if a promise is broken."""
        world, fault, now = self._world, self._fault, self._world.clock.now
        if fault is None or not fault.at_s < now < min(
            fault.at_s + fault.amount, world.plan.storm_s
        ):
            return
        is_everywhere = len(fault.nodes) == world.plan.nodes
        for node in world.nodes.values():
            if not isinstance(node, HardenedNode) or node.replica is None:
                continue
            hit_at = node.store_faults.hit_at
            if hit_at is None or now < hit_at + HANDOVER_S:
                continue
            if node.leads() and not is_everywhere:
                raise Violation(f"{node.node_id} still leads {HANDOVER_S:g} s after {fault.kind}")
            if fault.kind != "long_replay" and set(DiskFault).isdisjoint(alarms_of(node.replica)):
                raise Violation(f"{node.node_id} raises no alarm after {fault.kind}")
        leader = world.leader()
        if is_everywhere and leader is not None and [leader.node_id] != self._leaders[-1:]:
            if leader.node_id in self._leaders:
                raise Violation(f"leadership returned to {leader.node_id} after {self._leaders}")
            self._leaders.append(leader.node_id)
