"""The rare states that a run reaches, as the simulator sees them from outside the product.

A search that finds nothing is only evidence for the states that it has reached.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Any

from chaos.sim.nodes.base import SimNode
from chaos.sim.nodes.hardened import HardenedNode
from chaos.sim.stage import Stage
from coord.core.locks.of_runs import tokens_of
from coord.replication.port import WriteBlock


class RareState(StrEnum):
    """A state in which implementations of Raft tend to go wrong."""

    SNAPSHOT_OVER_CHANGE = "a snapshot replaces an uncommitted membership change"
    SNAPSHOT_OVER_CONFLICT = "a snapshot ends at a conflicting log entry"
    SNAPSHOT_FOR_LEARNER = "a learner installs a snapshot"
    CRASH_IN_INSTALL = "a node crashes between installing a snapshot and resetting its log"
    CRASH_IN_SNAPSHOT = "a node crashes while it takes a snapshot"
    CRASH_IN_START = "a node crashes while it starts"
    CRASH_IN_VOTE = "a node crashes before its term or vote is stored"
    POWER_LOSS_UNSYNCED = "a leader loses power with unsynced entries"
    ALL_DOWN = "all nodes are down"
    DEPOSED_IN_TRANSFER = "a leader is deposed during a transfer"
    TWO_LEADERS = "a write commits while an earlier leader still leads"
    SPLIT_VOTE = "two candidates run in one term"
    INHERITED_CHANGE = "a new leader inherits an uncommitted membership change"
    CHANGE_UNDONE = "a node reverts a membership change"
    ADDED_NODE_LEADS = "an added node becomes leader"
    SINGLE_VOTER = "the cluster shrinks to one voter"
    FULL_DISK_VOTE = "a node votes with a full disk"
    FULL_DISK_CHANGE = "a disk is full during a membership change"
    FULL_DISK_CHANGE_LOCKS = "a disk is full during a membership change while runs hold locks"
    FULL_DISK_SNAPSHOT = "a leader with a full disk sends a snapshot"
    MINORITY_DOWN = "the cluster serves while a minority of its voters stays down"
    MISSED_LEADER = "a voter's log does not name the node that it votes for"
    GUEST = "a node accepts a caller that it did not know"
    OTHER_MEMBERS = "a rebuilt node restarts with other voters in its `members`"
    EARLIER_DIRECTORY = "a node with the directory of an earlier cluster is refused"
    GROWN = "a cluster grows from one voter to three"
    FOUNDERS_REPLACED = "every founder has been removed"
    DISK_LOST_IN_CHANGE = "a voter loses its disk during a membership change"
    MESSAGE_OUTLIVES_DISK = "a message is still on its way when its sender loses its disk"
    VOTE_OUTLIVES_DISK = "a candidate wins with the vote of a disk that is lost"
    EMPTY_NODE_CALLED = "the cluster calls an empty node that lists only itself"
    UNCALLED_FOUNDER = "an unreached node founds a cluster after a repeated bootstrap"
    MAJORITY_LOST = "too many disks are lost for the cluster to continue"


class RareStates:
    """The observer of one run. It changes nothing in the run."""

    def __init__(self, stage: Stage) -> None:
        self.reached: set[RareState] = set()
        self._stage = stage
        self._candidates: dict[int, str] = {}  # the first of each term
        self._change_index: dict[tuple[str, int], int] = {}  # by node and run

    def note(self, state: RareState, is_reached: object = True) -> None:
        """Count a state if it is reached."""
        if is_reached:
            self.reached.add(state)

    def installs(self, node: SimNode, index: int, term: int) -> None:
        """Observe a node whose log is about to be replaced by a snapshot."""
        if not isinstance(node, HardenedNode) or node.replica is None:
            return
        log, change = node.replica.log, node.membership.index
        committed_term, _ = self._stage.invariants.memberships.get(change, (0, ()))
        is_lost = change > node.commit_index and committed_term != log.term_at(change)
        self.note(RareState.SNAPSHOT_OVER_CHANGE, is_lost and log.term_at(index) != term)
        self.note(RareState.SNAPSHOT_OVER_CONFLICT, log.term_at(index) not in (None, term))
        leader = self._stage.leader()
        self.note(RareState.SNAPSHOT_FOR_LEARNER, leader and node.node_id not in leader.voters)

    def dies(self, node: SimNode, *, power_loss: bool) -> None:
        """Observe a node just before its death."""
        others = (one for one in self._stage.nodes.values() if one is not node)
        self.note(RareState.ALL_DOWN, not any(one.alive for one in others))
        if not isinstance(node, HardenedNode):
            return
        if node.replica is None:
            self.note(RareState.CRASH_IN_START, node.disk.crashed)
            return
        log = node.replica.log
        self.note(RareState.CRASH_IN_INSTALL, log.synced_index == 0 and log.first_index > 1)
        self.note(RareState.CRASH_IN_SNAPSHOT, node.replica.snapshots.is_taking)
        self.note(RareState.CRASH_IN_VOTE, not log.vote_is_stored)
        is_unsynced = log.synced_index < log.last_index
        self.note(RareState.POWER_LOSS_UNSYNCED, power_loss and is_unsynced and node.leads())

    def changed(self, node: SimNode) -> None:
        """Observe a change of a node's role, term, leader or members."""
        if not isinstance(node, HardenedNode) or node.replica is None:
            return
        run, change = (node.node_id, node.run), node.membership.index
        self.note(RareState.CHANGE_UNDONE, change < self._change_index.get(run, 0))
        self._change_index[run] = change
        self.note(RareState.DEPOSED_IN_TRANSFER, node.prepares_transfer and not node.leads())
        if node.leads():
            is_open = (
                change > node.commit_index and change not in self._stage.invariants.memberships
            )
            is_older = node.replica.log.term_at(change) != node.term
            self.note(RareState.INHERITED_CHANGE, is_open and is_older)
            self.note(RareState.ADDED_NODE_LEADS, node.node_id not in node.plan.node_ids)
            self.note(RareState.SINGLE_VOTER, len(node.voters) == 1)
            self.note(RareState.GROWN, node.plan.nodes == 1 and len(node.voters) >= 3)
            self.note(RareState.FOUNDERS_REPLACED, {*node.members}.isdisjoint(node.plan.node_ids))
            self.look()

    def sends(self, node: SimNode, peer_id: str, message: dict[str, Any]) -> None:
        """Observe a message."""
        match message["type"]:
            case "vote_request":
                first = self._candidates.setdefault(message["term"], node.node_id)
                self.note(RareState.SPLIT_VOTE, first != node.node_id)
            case "vote":
                self.note(RareState.FULL_DISK_VOTE, _is_full(node))
                self.note(RareState.MISSED_LEADER, peer_id not in node.members)
            case "snapshot":
                self.note(RareState.FULL_DISK_SNAPSHOT, _is_full(node))

    def acknowledges(self, term: int) -> None:
        """Observe the acknowledgement of a write."""
        running = (one for one in self._stage.nodes.values() if one.alive)
        self.note(RareState.TWO_LEADERS, any(one.leads() and one.term < term for one in running))

    def look(self) -> None:
        """Observe the whole cluster."""
        stage, leader = self._stage, self._stage.leader()
        if leader is None or not any(map(_is_full, stage.nodes.values())):
            return
        change = leader.membership.index if isinstance(leader, HardenedNode) else 0
        if change > leader.commit_index and change not in stage.invariants.memberships:
            self.reached.add(RareState.FULL_DISK_CHANGE)
            state = stage.invariants.machine.state
            held = (tokens_of(state.lock_tables, task.serial) for task in state.tasks.values())
            self.note(RareState.FULL_DISK_CHANGE_LOCKS, any(held))


def _is_full(node: SimNode) -> bool:
    replica = node.replica if isinstance(node, HardenedNode) else None
    return replica is not None and replica.context.write_block_reason == WriteBlock.DISK_FULL
