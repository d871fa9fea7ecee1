"""The promises about a leader with a faulty store, port or clock, or with a long replay.

They are checked in runs with a single fault, because further faults may leave no successor."""

from __future__ import annotations

from chaos.sim.invariants import Violation
from chaos.sim.nodes.base import CLOCK_ERROR_MS, FIRST_WALL_MS
from chaos.sim.nodes.hardened import HardenedNode
from chaos.sim.plan import RELATIVE, STORES
from chaos.sim.stage import Stage
from coord.replication.host.status import alarms_of
from coord.replication.port import CLOCK_ALARM, PORT_ALARM, DiskFault

HANDOVER_S = 5.0
COMPARISON_S = 2.0  # more for a fault that only a comparison with peers reveals
_ALARMS = {"log_slow": DiskFault.SLOW, "port_blocked": PORT_ALARM, "clock_wrong": CLOCK_ALARM}


class HandoverChecks:
    """A faulty node reports its fault and stops leading, and leadership never returns to a node
    that gave it up. A wrong clock needs no handover, but its time must not reach the log."""

    def __init__(self, world: Stage) -> None:
        self._world = world
        faults = world.plan.faults
        kinds = (*STORES, *RELATIVE)
        self._fault = faults[0] if len(faults) == 1 and faults[0].kind in kinds else None
        self._leaders: list[str] = []

    def look(self) -> None:
        """Raise Violation if a promise is broken."""
        world, fault, now = self._world, self._fault, self._world.clock.now
        if fault is None or not fault.at_s < now < min(
            fault.at_s + fault.amount, world.plan.storm_s
        ):
            return
        self._follow_leader()
        is_everywhere = len(fault.nodes) == world.plan.nodes
        if is_everywhere and fault.kind in RELATIVE:
            if len(self._leaders) > 1:
                raise Violation(f"leadership moved although all nodes have {fault.kind}")
            return
        if world.invariants.machine.state.wall_ms >= FIRST_WALL_MS + CLOCK_ERROR_MS:
            raise Violation("an entry has the time of a wrong clock")
        if fault.kind == "clock_wrong" and world.plan.nodes == 2:
            return  # neither node can tell which clock is wrong, so there is no alarm
        for node in world.nodes.values():
            if isinstance(node, HardenedNode):
                self._check(node, fault.kind, may_lead=is_everywhere or fault.kind == "clock_wrong")

    def _check(self, node: HardenedNode, kind: str, *, may_lead: bool) -> None:
        hit_at, limit_s = node.store_faults.hit_at, HANDOVER_S + COMPARISON_S * (kind in RELATIVE)
        if node.replica is None or hit_at is None or self._world.clock.now < hit_at + limit_s:
            return
        if node.leads() and not may_lead:
            raise Violation(f"{node.node_id} still leads {limit_s:g} s after {kind}")
        expected: set[str] = {_ALARMS[kind]} if kind in _ALARMS else set(DiskFault)
        if kind != "long_replay" and expected.isdisjoint(alarms_of(node.replica)):
            raise Violation(f"{node.node_id} raises no alarm after {kind}")

    def _follow_leader(self) -> None:
        leader = self._world.leader()
        if leader is not None and [leader.node_id] != self._leaders[-1:]:
            if leader.node_id in self._leaders:
                raise Violation(f"leadership returned to {leader.node_id} after {self._leaders}")
            self._leaders.append(leader.node_id)
