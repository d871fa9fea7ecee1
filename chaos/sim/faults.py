"""The injection of a plan's faults, and their healing."""

from __future__ import annotations

import errno
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from random import Random

from chaos.sim.invariants import Violation
from chaos.sim.member_faults import MemberFaults
from chaos.sim.nodes.base import SimNode
from chaos.sim.nodes.service import Outcome, item_of
from chaos.sim.plan import LEADER, Fault, Moment
from chaos.sim.stage import Stage
from chaos.sim.values import ValueChecks
from coord.node.codec.kv import KvKind
from coord.pb import etcd_rpc_pb2

DISK_FULL_BYTES = 400
FLOOD_VALUE_BYTES = 60


class FaultInjector:
    """The faults of one run.

    `rotten` has the nodes with damaged disks, which stay down. There are never so many that no
    majority remains.
    """

    def __init__(self, world: Stage, values: ValueChecks) -> None:
        self._values = values
        self.rotten: set[str] = set()
        self._world = world
        self._rng = Random(f"faults/{world.plan.seed}")
        self._over = False
        self._bad_disks: set[str] = set()
        self._renewed: set[str] = set()  # nodes with a new disk that do not vote yet
        self._founded: set[str] = set()  # nodes that have voted at some time
        self._flooded = 0
        self._waiting: dict[Moment, list[tuple[int, Fault]]] = {one: [] for one in Moment}
        self.members = MemberFaults(world, values, self.renew)

    def schedule(self, faults: tuple[Fault, ...]) -> None:
        for number, fault in enumerate(faults):
            if fault.moment is None:
                self._world.clock.at(fault.at_s, partial(self.bring, number, fault))
            else:
                self._waiting[fault.moment].append((number, fault))

    def reached(self, moment: Moment, node: SimNode) -> None:
        """Hit the node with the next fault that waits for this moment, once its step has ended."""
        clock, waiting = self._world.clock, self._waiting[moment]
        if waiting and waiting[0][1].at_s <= clock.now and not self._over:
            number, fault = waiting.pop(0)
            clock.after(0, partial(self.bring, number, replace(fault, nodes=(node.node_id,))))

    def end(self) -> None:
        """Heal everything and start every node that can run."""
        self._over = True
        world = self._world
        world.note("everything is healed")
        world.network.heal()
        for node in world.nodes.values():
            node.heal()
            if node.run:
                world.start(node)

    def restart_later(self, node: SimNode, down_s: float | None = None) -> None:
        """Start the node again after some time."""
        if down_s is None:
            low, high = self._rng.choice(((0.001, 0.02), (0.05, 1.0), (1.0, 3.0)))
            down_s = self._rng.uniform(low, high)
        if self._over:
            down_s = min(down_s, 0.2)
        self._world.clock.after(down_s, lambda: self._world.start(node))

    def may_fail_sync(self, node: SimNode) -> bool:
        """Return whether a fault made the node's disk fail."""
        return node.node_id in self._bad_disks

    def bring(self, number: int, fault: Fault) -> None:
        """Inject a fault now."""
        handler: Callable[[Fault], None] = getattr(self, f"_{fault.kind}")
        shown = [fault.kind, list(fault.nodes), round(fault.amount, 6)]
        self._world.promises.fault(self._world.clock.now, fault.kind, shown[1:])
        self._world.note(f"fault {number}: {fault.kind} {' '.join(fault.nodes)} {fault.amount:.4g}")
        handler(fault)

    def _nodes(self, fault: Fault) -> list[SimNode]:
        """Return the target nodes that are up."""
        leader = self._world.leader()
        chosen = []
        for name in fault.nodes:
            node = leader if name == LEADER else self._world.nodes[name]
            if node is not None and node.alive and node not in chosen:
                chosen.append(node)
        return chosen

    # Links

    def _heal(self, fault: Fault) -> None:
        self._world.network.heal()

    def _cut(self, fault: Fault) -> None:
        a, b = fault.nodes
        self._world.network.break_link(a, b, cut=True)
        self._world.network.break_link(b, a, cut=True)

    def _one_way(self, fault: Fault) -> None:
        a, b = fault.nodes
        self._world.network.break_link(a, b, cut=True)

    def _reset(self, fault: Fault) -> None:
        a, b = fault.nodes
        self._world.network.break_link(a, b, cut=False)

    def _half_open(self, fault: Fault) -> None:
        self._world.break_connections()

    def _slow(self, fault: Fault) -> None:
        a, b = fault.nodes
        self._world.network.slow_down(a, b, fault.amount)

    def _lag(self, fault: Fault) -> None:
        for node in self._nodes(fault):
            self._world.network.lag(node.node_id, fault.amount)

    def _blackhole(self, fault: Fault) -> None:
        for node in self._nodes(fault):
            self._world.network.blackhole(node.node_id)

    def _isolate(self, fault: Fault) -> None:
        names = {node.node_id for node in self._nodes(fault)}
        self._part(lambda a, b: (a in names) != (b in names))

    def _split(self, fault: Fault) -> None:
        names = set(fault.nodes)
        self._part(lambda a, b: (a in names) != (b in names))

    def _part(self, apart: Callable[[str, str], bool]) -> None:
        for a, b in self._world.network.pairs():
            if apart(a, b):
                self._world.network.break_link(a, b, cut=True)

    # Processes and power

    def _kill(self, fault: Fault) -> None:
        self._down(fault, power_loss=False)

    def _kill_leader(self, fault: Fault) -> None:
        self._down(fault, power_loss=False)

    def _kill_all(self, fault: Fault) -> None:
        self._down(fault, power_loss=False)

    def _power_cut(self, fault: Fault) -> None:
        self._down(fault, power_loss=True)

    def _power_cut_all(self, fault: Fault) -> None:
        self._down(fault, power_loss=True)

    def _down(self, fault: Fault, *, power_loss: bool) -> None:
        for node in self._nodes(fault):
            self._world.kill(node, power_loss=power_loss)
            self.restart_later(node, fault.down_s)

    def _kill_at_write(self, fault: Fault) -> None:
        for node in self._nodes(fault):
            node.power_at_write = False
            node.disk.crash_after(int(fault.amount))

    def _power_at_write(self, fault: Fault) -> None:
        for node in self._nodes(fault):
            node.power_at_write = True
            node.disk.crash_after(int(fault.amount))

    def _power_in_start(self, fault: Fault) -> None:
        self._world.nodes[fault.nodes[0]].dies_in_start = int(fault.amount)

    def _kill_at_send(self, fault: Fault) -> None:
        for node in self._nodes(fault):
            node.dies_at_send = int(fault.amount)

    def _stall(self, fault: Fault) -> None:
        for node in self._nodes(fault):
            node.stalled_until = self._world.clock.now + fault.amount

    def _drift(self, fault: Fault) -> None:
        for node in self._nodes(fault):
            node.clock.set_rate(fault.amount)

    def _transfer(self, fault: Fault) -> None:
        leader = self._world.leader()
        if leader is not None:
            leader.transfer()
            self.reached(Moment.TRANSFER, leader)

    # Disks

    def _slow_disk(self, fault: Fault) -> None:
        for node in self._nodes(fault):
            node.sync_delay_s = fault.amount

    def _sync_fails(self, fault: Fault) -> None:
        """Make the next sync of a file fail, once."""
        for node in self._nodes(fault):
            self._bad_disks.add(node.node_id)
            node.disk.fault = _FailOnce(node)

    def _disk_full(self, fault: Fault) -> None:
        for node in self._nodes(fault):
            self._bad_disks.add(node.node_id)
            node.disk.free_bytes = DISK_FULL_BYTES
            self._world.clock.after(fault.amount, lambda node=node: self._make_room(node))  # type: ignore[misc]

    @staticmethod
    def _make_room(node: SimNode) -> None:
        node.disk.free_bytes = None

    def _bit_rot(self, fault: Fault) -> None:
        """Damage a disk and restart its node, which has to refuse to start."""
        world = self._world
        majority = world.plan.nodes // 2 + 1
        for node in self._nodes(fault):
            if self._renewed or len(self.rotten) + 1 > world.plan.nodes - majority:
                return
            if not self._can_spare(node) or (world.plan.spares and self.rotten):
                return
            world.kill(node, power_loss=False)
            if not node.rot(fault.amount):
                self.restart_later(node, fault.down_s)
                continue
            if node.starts():
                world.guard(_broken, f"{node.node_id} started over a damaged disk")
            self.rotten.add(node.node_id)
            self._values.give_up(node)
            world.note(f"{node.node_id} refuses to start; it stays down")

    def _new_disk(self, fault: Fault) -> None:
        """Replace the disk of a node with an empty one.

        This only happens while every other node has its data. A node that has not joined yet, or
        that stays down, counts as one without data.
        """
        world = self._world
        for node in self._nodes(fault):
            if (
                self.rotten
                or self._renewed - {node.node_id}
                or len(self._founded) < world.plan.nodes
            ):
                return
            if not self._can_spare(node):
                return
            world.kill(node, power_loss=True)
            self.renew(node)
            self._renewed.add(node.node_id)
            self.restart_later(node, fault.down_s)

    def _can_spare(self, node: SimNode) -> bool:
        """Return whether the cluster keeps a majority and all its values without this disk."""
        if self._world.plan.spares and not self.members.may_lose_disk(node.node_id):
            return False
        return self._values.can_spare(node)

    def renew(self, node: SimNode) -> None:
        """Give a new disk to a node that is down. Its earlier promises must still hold."""
        node.lose_disk()
        self._world.invariants.disk_lost(node.node_id)

    def node_takes_part(self, node: SimNode) -> None:
        """Note that the new disk of a node has all the data that it needs."""
        self._renewed.discard(node.node_id)
        self._founded.add(node.node_id)

    # Single stores, the client port and the wall clock

    def _harm_store(self, fault: Fault) -> None:
        for node in self._nodes(fault):
            node.store_faults.until[fault.kind] = self._world.clock.now + fault.amount

    _log_stalls = _values_stall = _values_full = _snapshots_stall = _harm_store
    _snapshots_full = _history_stalls = _history_fails = _harm_store
    _log_slow = _port_blocked = _clock_wrong = _harm_store

    def _long_replay(self, fault: Fault) -> None:
        """Restart all nodes. The targets start first, but then apply nothing for a while."""
        self._harm_store(fault)
        targets = self._nodes(fault)
        for node in self._world.nodes.values():
            if node.alive:
                self._world.kill(node, power_loss=False)
                self.restart_later(node, 0.01 if node in targets else 0.3)

    # Values

    def _harm_values(self, fault: Fault) -> None:
        for node in self._nodes(fault):
            self._values.inject(fault, node)

    _lose_value = _tear_value = _damage_value = _lose_store = _harm_values
    _crash_before_store = _crash_in_gc = _crash_in_transfer = _harm_values

    # Members

    def _add_node(self, fault: Fault) -> None:
        self.members.add_node(fault)

    def _promote(self, fault: Fault) -> None:
        self.members.promote(fault)

    def _remove_node(self, fault: Fault) -> None:
        self.members.remove_node(fault)

    def _lost_change(self, fault: Fault) -> None:
        """Cut off a leader and let it begin changes of the members."""
        leader = self._world.leader()
        if leader is not None:
            self._part(lambda a, b: leader.node_id in (a, b))
            self.members.remove_node(fault)
            self.members.add_node(fault)

    # Load

    def _flood(self, fault: Fault) -> None:
        """Send many writes at once and ignore their outcomes."""
        leader = self._world.leader()
        if leader is None:
            return

        def ignore(_: Outcome) -> None:
            """Drop the outcome."""

        for _ in range(int(fault.amount)):
            self._flooded += 1
            value = b"%0*d" % (FLOOD_VALUE_BYTES, self._flooded)
            raw = etcd_rpc_pb2.PutRequest(key=b"flood", value=value).SerializeToString()
            item = item_of(KvKind.KV_PUT, raw)
            leader.request(lambda service, item=item: service.write(item, ignore, owner="flood"))  # type: ignore[misc]


class _FailOnce:
    """A disk fault: the next sync of a file fails with an I/O error."""

    def __init__(self, node: SimNode) -> None:
        self._node = node

    def __call__(self, operation: str, path: str) -> OSError | None:
        if operation != "fdatasync":
            return None
        self._node.disk.fault = None
        return OSError(errno.EIO, "simulated I/O error", path)


def _broken(text: str) -> None:
    raise Violation(text)
