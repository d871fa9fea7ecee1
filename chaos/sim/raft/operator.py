"""The operator of a run of the profile `raft`, who changes the members and their configurations."""

from __future__ import annotations

from collections.abc import Callable
from itertools import combinations
from random import Random
from typing import Final

from chaos.sim.invariants import Violation
from chaos.sim.nodes.base import member_of
from chaos.sim.raft.node import RaftNode
from chaos.sim.raft.stage import RaftStage
from chaos.sim.rare_states import RareState
from chaos.sim.world import PROGRESS_S
from coord.replication.port import AddLearner, MembershipChange, Promote, Remove
from coord.storage.wal import Standing

_STEP_S: Final = 0.6  # after which the operator gives up one step of a procedure
_RETRY_S: Final = 0.02
_SYNCS_TO_JOIN: Final = 30  # several times as many as a node needs
_WRITES_TO_JOIN: Final = 150
_MAX_LAG: Final = 40  # entries; writes pause beyond it, because some plans replicate slowly
_SHUT_DOWN_SHARE: Final = 0.8  # of the retired nodes; a supervisor keeps restarting the others


class Operator:
    """The operator of one run. `subject` is the node that the last change was about.

    The methods that begin a change return immediately. The others wait until it is committed."""

    def __init__(self, stage: RaftStage) -> None:
        self._stage = stage
        self._rng = Random(f"operator/{stage.plan.seed}")
        self._seniority = list(stage.plan.node_ids)  # the nodes in the order of their last addition
        self.subject = stage.plan.node_ids[-1]

    # Single changes

    def begin_adding(self) -> bool:
        """Add a spare node as a learner, and start it. A name is reused only if none is left."""
        stage, present = self._stage, self._stage.ledger.members
        names = [one for one in stage.plan.all_ids if one not in self._seniority] + self._seniority
        name = next((one for one in names if not present.find(one)), None)
        if name is None or not self._begin(AddLearner(member_of(name)), name):
            return False
        self._seniority = [*(one for one in self._seniority if one != name), name]
        node = stage.replicas[name]
        if node.run and self._rng.random() < 0.7:
            if node.alive:
                stage.kill(node, power_loss=True)
            stage.replace_disk(node)
        if not node.alive:
            node.seeds = tuple(sorted({*present.ids, name}))
        stage.kept_down.discard(name)
        stage.start(node)
        return True

    def begin_promoting(self) -> bool:
        """Promote the first learner."""
        return any(self._begin(Promote(name), name) for name in self._learners()[:1])

    def begin_removing(self, name: str) -> bool:
        """Remove a member."""
        return self._begin(Remove(name), name)

    def _begin(self, change: MembershipChange, subject: str) -> bool:
        stage, leader = self._stage, self._stage.leader()
        if not isinstance(leader, RaftNode) or not leader.change_members(change)[0]:
            return False
        self.subject = subject
        stage.note(f"{leader.node_id} begins {change}")
        stage.guard(stage.invariants.changes, leader)
        return True

    def _learners(self) -> list[str]:
        return [one.node_id for one in self._stage.ledger.members.members if one.learner]

    # Procedures

    def add_learner(self) -> bool:
        """Make sure that there is a learner, and wait until it can be promoted."""
        if not self._learners() and not self._complete(self.begin_adding):
            return False
        replicas = self._stage.replicas
        is_ready = any(
            self._stage.wait(_STEP_S, replicas[name].takes_part) for name in self._learners()[:1]
        )
        self._stage.wait(_RETRY_S)  # for the leader to hear of it
        return is_ready

    def resize(self, voters: int) -> None:
        """Add or remove voters until there are that many."""
        while (present := len(self._stage.ledger.members.voters)) != voters:
            if not (self._grow() if present < voters else self._retire()):
                return

    def replace(self) -> None:
        """Replace the oldest voter that runs by another node."""
        if self._grow():
            self._retire()

    def grow_with_slow_disk(self, sync_s: float) -> None:
        """Add a node whose syncs all take about this long, under writes that are more frequent, and
        promote it as early as the leader allows. Check that it joins, and that its vote file says
        so by its promotion, at which it loses power."""
        stage = self._stage
        stage.serve([])
        if not self._complete(self.begin_adding):
            return
        name, node = self.subject, stage.replicas[self.subject]
        node.sync_floor_s, node.sync_delay_s = sync_s * 0.9, sync_s
        deadline, writes = stage.clock.now + PROGRESS_S + _SYNCS_TO_JOIN * sync_s, 0
        while not self._begin(Promote(name), name):
            if stage.clock.now >= deadline:
                self._copy_backlog(name, sync_s)
                break
            if writes >= _WRITES_TO_JOIN and not node.takes_part():
                raise Violation(f"{name} keeps up with steady writes, but does not finish joining")
            synced = 0 if node.replica is None else node.replica.log.synced_index
            leader = stage.leader()
            if leader is not None and stage.ledger.last_index - synced <= _MAX_LAG:
                stage.probes.write(leader.node_id)
                writes += 1
            stage.wait(sync_s / 8)
        else:
            vote = node.durable_vote()
            if vote is None or vote.join_state.standing is not Standing.VOTES:
                raise Violation(f"{name} was promoted before it had stored that it votes")
            stage.kill(node, power_loss=True)
            stage.start(node)
        stage.serve([])

    def _copy_backlog(self, name: str, sync_s: float) -> None:
        """Heal a disk that could not keep up, and wait for as long as its node makes progress. Its
        backlog can be longer than the time limit of `serve` allows for."""
        stage, seen = self._stage, -1
        node, goal = stage.replicas[name], stage.ledger.last_index
        node.heal()
        while seen < node.applied_index < goal:
            seen = node.applied_index
            stage.wait(2 * sync_s)  # a slow write and its sync may still be under way

    def remove_deposed_leader(self, writes: int) -> None:
        """Remove a leader whose last writes and change of members were lost. Check that it stops
        when it returns."""
        stage = self._stage
        stage.serve([])
        old, members = stage.leader(), stage.ledger.members
        spare = next((one for one in stage.plan.all_ids if not members.find(one)), None)
        if not isinstance(old, RaftNode) or spare is None or len(members.voters) < 3:
            return
        for peer in members.ids:
            if peer != old.node_id:
                stage.network.break_link(old.node_id, peer, cut=True)
        for _ in range(writes):
            stage.probes.write(old.node_id)
            stage.wait(0.005)
        self._begin(AddLearner(member_of(spare)), spare)
        stage.wait(_RETRY_S)
        stage.kill(old, power_loss=False)
        stage.serve([old.node_id])
        if not old.alive and self._complete(lambda: self.begin_removing(old.node_id)):
            stage.kept_down.discard(old.node_id)
            stage.start(old)
            if not stage.wait(PROGRESS_S, lambda: not old.alive):
                raise Violation(f"{old.node_id} was removed, but did not stop")

    def _grow(self) -> bool:
        return self.add_learner() and self._complete(self.begin_promoting)

    def _retire(self) -> bool:
        stage = self._stage
        voters = [one for one in self._seniority if one in stage.ledger.members.voters]
        oldest = stage.replicas[min(voters, key=lambda one: one in stage.kept_down)]
        if oldest.leads():
            oldest.transfer()
            stage.wait(_STEP_S, lambda: not oldest.leads())
        is_removed = self._complete(lambda: self.begin_removing(oldest.node_id))
        if is_removed and oldest.alive and self._rng.random() < _SHUT_DOWN_SHARE:
            stage.kill(oldest, power_loss=False)
        return is_removed

    def _complete(self, begin: Callable[[], bool]) -> bool:
        stage, before = self._stage, self._stage.ledger.members.index
        deadline = stage.clock.now + _STEP_S / 2
        while not begin():
            if stage.clock.now >= deadline:
                return False
            stage.wait(_RETRY_S)
        return stage.wait(_STEP_S, lambda: stage.ledger.members.index > before)

    # Configurations

    def configure(self, node: RaftNode, members: set[str]) -> None:
        """Restart a node with these `members`.

        Until the first membership change, addresses are only in configurations. So this does
        nothing if two founders would then both lack each other's."""
        stage, before = self._stage, node.seeds
        node.seeds = tuple(sorted({*members, node.node_id}))
        founders = [stage.replicas[name] for name in stage.plan.node_ids]
        if not stage.ledger.members.index and any(
            a.node_id not in b.seeds and b.node_id not in a.seeds
            for a, b in combinations(founders, 2)
        ):
            node.seeds = before
            return
        stage.note(f"{node.node_id} is configured with {' '.join(node.seeds)}")
        differs = node.seeds != stage.ledger.members.voters
        stage.rare.note(RareState.OTHER_MEMBERS, differs and node.disks_lost and node.can_vote())
        if node.alive:
            stage.kill(node, power_loss=False)
            stage.start(node)
