"""One run of the profile `raft`.

Its faults happen in order, and its only client is `chaos.sim.probes`. Besides the invariants of
every run and the ledger, it checks:

- A node with the directory of an earlier cluster takes no part (`chaos.sim.raft.stranger`).
- A majority serves while the rest stays down, and every member that runs catches up and votes.
- An empty node founds no second history without the permission, or while the cluster calls it.

A run ends early, and passes, at the two limits of these promises: if a majority has lost its disks,
or if the operator has repeated the bootstrap on an empty node that no member can reach.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from random import Random
from typing import Any, Final, cast

from chaos.sim.invariants import Violation
from chaos.sim.nodes.base import SimNode, member_of
from chaos.sim.nodes.hardened import HardenedNode
from chaos.sim.plan import Fault, Moment, SimPlan
from chaos.sim.probes import Probes
from chaos.sim.raft.faults import RaftFaults
from chaos.sim.raft.ledger import Ledger
from chaos.sim.raft.node import RaftNode
from chaos.sim.raft.stranger import make_stranger
from chaos.sim.rare_states import RareState
from chaos.sim.world import PROGRESS_S, World

_POLL_S: Final = 0.02
_WATCH_S: Final = 0.5
_GRACE_S: Final = 1.0  # for a cluster that is promised nothing, but may still recover
_BOOTSTRAP_SHARE: Final = 0.5  # of the new disks, on which the operator repeats the bootstrap


class _LimitError(Exception):
    """The run has reached a state in which nothing more is promised."""


class RaftWorld(World):
    """One run."""

    faults: RaftFaults

    def __init__(self, plan: SimPlan) -> None:
        self.replicas: dict[str, RaftNode] = {}
        super().__init__(plan)
        self.ledger = Ledger(map(member_of, plan.node_ids), self.invariants)
        self.probes = self._probes = Probes(self, plan.think_s)
        self.faults = RaftFaults(self, self.values)
        self.kept_down: set[str] = set()
        self._watched_at = 0.0
        self._awaited: Moment | None = None
        self._empty: set[str] = set()  # nodes that were added or rebuilt, until their admission
        # For each empty node, the members that have called it since its start or their handshake.
        self._callers: dict[str, set[tuple[str, int]]] = {}
        self._votes: dict[tuple[str, int], list[tuple[RaftNode, int]]] = {}  # by candidate and term
        self._is_at_limit = False

    def _make_node(self, node_id: str) -> SimNode:
        node = RaftNode(node_id, self.plan, self.clock, self, self._stepped)
        self.replicas[node_id] = node
        return node

    def _run(self) -> None:
        self._empty.update(self.plan.all_ids[self.plan.nodes :])
        for node_id in self.plan.node_ids:
            self.start(self.nodes[node_id])
        self.wait(PROGRESS_S, self.leader)
        with suppress(_LimitError):
            self.serve([])
            for number, fault in enumerate(self.plan.faults):
                self._bring(number, fault)
            self.serve([])
            self._require(lambda: self._lags(self.ledger.last_index))
            self.watch()
            self.probes.check_refusals()
            for node in self._running_members():
                self.invariants.finish(node)

    def _bring(self, number: int, fault: Fault) -> None:
        """Inject a fault, unless its moment does not come."""
        self._awaited = fault.moment
        if self.wait(fault.wait_s, lambda: self._awaited is None):
            self.wait(fault.at_s)
            self.faults.bring(number, fault)
        self._awaited = None

    def wait(self, limit_s: float, until: Callable[[], object] = lambda: False) -> bool:
        clock, end = self.clock, self.clock.now + limit_s
        while True:
            if self._is_at_limit:
                raise _LimitError
            if self._failure is not None:
                raise Violation(str(self._failure)) from self._failure
            if clock.now >= self._watched_at + _WATCH_S:
                self._watched_at = clock.now
                self.watch()
            if until():
                return True
            if clock.now >= end:
                return False
            clock.step(end)

    # Progress

    def serve(self, victims: list[str]) -> None:
        self.kept_down = set(victims)
        self._start_members()
        while victims and not self.ledger.must_serve(self._running()):
            self.kept_down.remove(victims.pop())
            self._start_members()
        for node in self.replicas.values():
            node.heal()
            if node.alive and node.node_id in victims:
                self.kill(node, power_loss=False)
        self.network.heal()
        self.note(f"everything is healed; down: {' '.join(victims) or 'none'}")
        self._require(partial(self._lacks_write, self.clock.now))
        self._require(partial(self._lags, self.ledger.last_index))
        self.rare.note(RareState.MINORITY_DOWN, self.kept_down & {*self.ledger.members.voters})

    def _require(self, complaint: Callable[[], str]) -> None:
        """Run until there is no complaint. Only time in which progress is promised counts."""
        promised_at = unpromised_at = self.clock.now
        while text := complaint():
            self._start_members()
            if self.ledger.must_serve(self._running()):
                promised_at = self.clock.now
            else:
                unpromised_at = self.clock.now
            if self.clock.now - unpromised_at > PROGRESS_S:
                down = ", ".join(sorted(self.kept_down)) or "no node"
                raise Violation(f"{text} within {PROGRESS_S:g} s, with {down} down")
            if self.clock.now - promised_at > _GRACE_S:
                if not self.kept_down:
                    self.rare.note(RareState.MAJORITY_LOST)
                    raise _LimitError
                self.kept_down.clear()
                promised_at = self.clock.now
            self.wait(_POLL_S)

    def _lacks_write(self, since: float) -> str:
        if self.probes.served_at >= since:
            return ""
        if (leader := self.leader()) is not None:
            self.probes.write(leader.node_id)
        return "a majority acknowledged no write"

    def _lags(self, index: int) -> str:
        members = (self.replicas[name] for name in self.ledger.members.ids)
        late = [
            node.node_id
            for node in members
            if node.node_id not in self.kept_down
            and not (node.takes_part() and node.applied_index >= index)
        ]
        return f"{', '.join(late)} did not catch up" if late else ""

    def _start_members(self) -> None:
        for members in self.ledger.lists(self.replicas.values()):
            for node_id in members.ids:
                self.start(self.nodes[node_id])

    def _running(self) -> list[RaftNode]:
        nodes = self.replicas.values()
        return [node for node in nodes if node.alive and node.node_id not in self.kept_down]

    def _running_members(self) -> list[RaftNode]:
        return [node for node in self._running() if self.ledger.members.find(node.node_id)]

    # Nodes

    def start(self, node: SimNode) -> None:
        if not node.alive and node.node_id not in self.kept_down:
            self._vacate(node.node_id)
            self._callers[node.node_id] = self._reaching(node.node_id)
            super().start(node)

    def start_stranger(self, node_id: str) -> None:
        self._vacate(node_id)
        self.note(f"{node_id} starts with the directory of an earlier cluster")
        stranger = self.hosts[node_id] = make_stranger(self, node_id)
        stranger.start()
        self.network.node_up(node_id)

    def _vacate(self, node_id: str) -> None:
        """Stop the stranger at a node's address, if there is one."""
        if (stranger := self.hosts[node_id]) is not self.nodes[node_id]:
            stranger.kill(power_loss=False)
            self.network.node_down(node_id)
            self.hosts[node_id] = self.nodes[node_id]

    def _talks_to(self, node_id: str, peer_id: str) -> bool:
        if not super()._talks_to(node_id, peer_id):
            return False
        node, peer = (cast("HardenedNode", self.hosts[one]) for one in (node_id, peer_id))
        is_refused = peer.refuses(node)
        self.rare.note(RareState.EARLIER_DIRECTORY, is_refused)
        return not is_refused

    def replace_disk(self, node: RaftNode) -> None:
        self.note(f"{node.node_id} loses its disk")
        self.faults.renew(node)
        self.ledger.disk_lost(node.node_id)
        self._empty.add(node.node_id)
        # Its own random numbers, so that this choice changes no other one.
        rng = Random(f"{self.plan.seed}/bootstrap/{node.node_id}/{node.disks_lost}")
        if rng.random() < _BOOTSTRAP_SHARE:
            self.note(f"the bootstrap is repeated on {node.node_id}")
            node.may_found = True
        self.rare.note(RareState.MESSAGE_OUTLIVES_DISK, self.network.holds_from(node.node_id))

    def _reached(self, moment: Moment, node: SimNode) -> None:
        if moment is self._awaited:
            self._awaited, self.faults.actor = None, node.node_id

    def _stepped(self, node: RaftNode) -> None:
        if node.node_id in self._empty:
            self.guard(self._watch_empty, node)
        if not self._is_at_limit:
            self.guard(self.ledger.observe, node)

    def _watch_empty(self, node: RaftNode) -> None:
        """Notice when an empty node is admitted, or chooses founders."""
        assert node.replica is not None
        join = node.replica.own_join
        if join.follows and node.term:
            self._empty.remove(node.node_id)
            self._reached(Moment.ADMISSION, node)
            return
        callers = self._callers[node.node_id]
        callers &= self._reaching(node.node_id)
        if join.stored.founders:
            if callers:
                raise Violation(
                    f"{node.node_id} founds a second history, although {min(callers)[0]} calls it"
                )
            if not any(self.replicas[name].may_found for name, _ in join.stored.founders):
                raise Violation(f"{node.node_id} founds a second history without permission")
            self.rare.note(RareState.UNCALLED_FOUNDER)
            self._is_at_limit = self._failure is None

    def _reaching(self, node_id: str) -> set[tuple[str, int]]:
        """Return the members with data that call a node over an intact link, with their runs."""
        members = (self.replicas[name] for name in self.ledger.members.ids)
        return {
            (one.node_id, one.run)
            for one in members
            if one.knows(node_id)
            and not one.is_empty
            and self.network.is_open(one.node_id, node_id)
        }

    def _call(self, source: str, target: str) -> None:
        node = self.replicas[target]
        if node.is_empty and (caller := (source, self.nodes[source].run)) in self._reaching(target):
            self._callers[target].add(caller)
            self.rare.note(RareState.EMPTY_NODE_CALLED, len(node.seeds) == 1)
        super()._call(source, target)

    # NodeWatcher

    def node_sends(self, node: SimNode, peer_id: str, message: dict[str, Any]) -> bool:
        if message["type"] == "vote":
            voter = self.replicas[node.node_id]
            self._votes.setdefault((peer_id, message["term"]), []).append((voter, voter.disks_lost))
        return super().node_sends(node, peer_id, message)

    def node_changed(self, node: SimNode) -> None:
        if node.leads():
            self.guard(self.ledger.check_leader, node)
            votes = self._votes.pop((node.node_id, node.term), [])
            kept = sum(voter.disks_lost == lost for voter, lost in votes)
            self.rare.note(RareState.VOTE_OUTLIVES_DISK, votes and kept < len(node.voters) // 2)
        super().node_changed(node)
