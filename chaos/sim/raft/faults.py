"""The faults of the profile `raft`. It shares crashes, stalls and slow disks with the others."""

from __future__ import annotations

from dataclasses import replace
from random import Random
from typing import Final

from chaos.sim.faults import FaultInjector
from chaos.sim.plan import LEADER, Fault
from chaos.sim.raft.operator import Operator
from chaos.sim.raft.plan import ACTOR, ANY, FOLLOWER, SUBJECT
from chaos.sim.raft.stage import RaftStage
from chaos.sim.rare_states import RareState
from chaos.sim.values import ValueChecks

_RECKLESS_SHARE: Final = 0.03  # of the disks that are lost even if the cluster cannot spare them


class RaftFaults(FaultInjector):
    """The faults of one run. `actor` is the node that has the role ACTOR, if it is not the
    leader."""

    def __init__(self, stage: RaftStage, values: ValueChecks) -> None:
        super().__init__(stage, values)
        self.actor: str | None = None
        self._stage = stage
        self._operator = Operator(stage)

    def bring(self, number: int, fault: Fault) -> None:
        # Each fault has its own random numbers, so that dropping one changes few of the others.
        self._rng = Random(f"{self._stage.plan.seed}/{fault.kind}/{fault.amount}/{fault.down_s}")
        names = dict.fromkeys(map(self._resolve, fault.nodes))
        super().bring(number, replace(fault, nodes=tuple(names)))

    def _resolve(self, role: str) -> str:
        leader, members = self._stage.leader(), self._stage.ledger.members.ids
        leading = leader.node_id if leader is not None else self._rng.choice(members)
        roles = {
            LEADER: leading,
            ACTOR: self.actor or leading,
            SUBJECT: self._operator.subject,
            FOLLOWER: self._rng.choice([one for one in members if one != leading] or members),
            ANY: self._rng.choice(members),
        }
        return roles.get(role, role)

    def _pause(self, fault: Fault) -> None:
        """Do nothing: only the wait before this fault matters."""

    def _pick(self, fault: Fault) -> None:
        self._operator.subject = fault.nodes[0]

    def _write(self, fault: Fault) -> None:
        self._stage.probes.write(self._resolve(LEADER))
        self._stage.wait(0.003)

    def _serve(self, fault: Fault) -> None:
        self.actor = None
        self._stage.serve(list(fault.nodes))

    # Links

    def _heal(self, fault: Fault) -> None:
        self._stage.network.heal(*fault.nodes)

    def _hold_from(self, fault: Fault) -> None:
        for peer in self._some_peers(fault):
            self._stage.network.hold(fault.nodes[0], peer)

    def _hold_to(self, fault: Fault) -> None:
        for peer in self._some_peers(fault):
            self._stage.network.hold(peer, fault.nodes[0])

    def _cut_from(self, fault: Fault) -> None:
        for peer in self._some_peers(fault):
            self._stage.network.break_link(fault.nodes[0], peer, cut=True)

    def _some_peers(self, fault: Fault) -> list[str]:
        """Return the fault's other nodes, or else some members that its first node reaches. One is
        left out if possible, so that the members get different messages."""
        stage, (name, *peers) = self._stage, fault.nodes
        if peers:
            return peers
        others = [one for one in stage.ledger.members.ids if one != name]
        peers = [one for one in others if stage.network.is_open(name, one)]
        count = self._rng.randint(1, max(1, len(peers) - 1))
        return self._rng.sample(peers, min(count, len(peers)))

    # Nodes

    def _campaign(self, fault: Fault) -> None:
        self._stage.replicas[fault.nodes[0]].campaign()

    def _stop(self, fault: Fault) -> None:
        """Keep a node down until the next `serve`, if the cluster can spare it."""
        stage = self._stage
        for node in self._nodes(fault):
            others = [one for one in stage.replicas.values() if one.alive and one is not node]
            if stage.ledger.must_serve(others):
                stage.kept_down.add(node.node_id)
                stage.kill(node, power_loss=False)

    def _earlier_disk(self, fault: Fault) -> None:
        """Run a node with the directory of an earlier cluster, if the cluster can spare it."""
        self._stop(fault)
        if fault.nodes[0] in self._stage.kept_down:
            self._stage.start_stranger(fault.nodes[0])

    def _new_disk(self, fault: Fault) -> None:
        """Replace a member's disk if the others are enough to continue, and rarely if not."""
        stage, node = self._stage, self._stage.replicas[fault.nodes[0]]
        others = [one for one in stage.replicas.values() if one is not node]
        can_spare = stage.ledger.must_serve(others) or fault.amount < _RECKLESS_SHARE
        if not can_spare or not stage.ledger.members.find(node.node_id):
            return
        is_changing = len(stage.ledger.lists(stage.replicas.values())) > 1
        is_voter = node.can_vote() and node.node_id in stage.ledger.members.voters
        stage.rare.note(RareState.DISK_LOST_IN_CHANGE, is_changing and is_voter)
        if node.alive:
            stage.kill(node, power_loss=True)
        stage.replace_disk(node)
        self.restart_later(node, fault.down_s)

    # Configurations

    def _configure(self, fault: Fault, members: set[str]) -> None:
        self._operator.configure(self._stage.replicas[fault.nodes[0]], members)

    def _stale_members(self, fault: Fault) -> None:
        self._configure(fault, set(self._stage.plan.node_ids))

    def _short_members(self, fault: Fault) -> None:
        members = self._stage.ledger.members.ids
        self._configure(fault, set(self._rng.sample(members, len(members) // 2)))

    def _long_members(self, fault: Fault) -> None:
        more = self._rng.sample(self._stage.plan.all_ids, 4)
        self._configure(fault, {*self._stage.ledger.members.ids, *more})

    def _own_members(self, fault: Fault) -> None:
        self._configure(fault, set())

    # Members

    def _add_node(self, fault: Fault) -> None:
        self._operator.begin_adding()

    def _promote(self, fault: Fault) -> None:
        self._operator.begin_promoting()

    def _remove_node(self, fault: Fault) -> None:
        self._operator.begin_removing(fault.nodes[0])

    def _add_learner(self, fault: Fault) -> None:
        self._operator.add_learner()

    def _resize(self, fault: Fault) -> None:
        self._operator.resize(int(fault.amount))

    def _replace(self, fault: Fault) -> None:
        self._operator.replace()

    def _slow_join(self, fault: Fault) -> None:
        self._operator.grow_with_slow_disk(fault.amount)

    def _remove_deposed(self, fault: Fault) -> None:
        self._operator.remove_deposed_leader(writes=int(fault.amount))
