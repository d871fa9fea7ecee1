"""The ledger of a run: what the cluster has committed, whatever each node believes.

`chaos.sim.invariants` sees the entries that reach the state machine. The ledger also has a leader's
first entry, admissions and membership changes, which are most entries of a run without workloads.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from chaos.sim.invariants import Invariants, Violation
from chaos.sim.raft.node import RaftNode
from coord.replication.membership import Membership, membership
from coord.replication.port import Member


class Ledger:
    """The committed entries and members of one run."""

    def __init__(self, founders: Iterable[Member], invariants: Invariants) -> None:
        self._founders = membership(0, founders)
        self._changes = invariants.memberships
        self._entries: dict[int, tuple[int, int]] = {}  # index -> term, and term of the commit
        self._checked: dict[tuple[str, int], int] = {}  # node and run -> commit index
        self._owed: dict[str, int] = {}  # node -> last index when it lost its disk
        self.last_index = 0

    @property
    def members(self) -> Membership:
        """The committed members."""
        index = max(self._changes, default=0)
        return Membership(index, self._changes[index][1]) if index else self._founders

    def disk_lost(self, node_id: str) -> None:
        """Note that the node may have forgotten any entry that is committed so far."""
        self._owed[node_id] = self.last_index

    def observe(self, node: RaftNode) -> None:
        """Record what a running node has committed. Check that a rebuilt node votes only once it
        has what was committed before it lost its disk."""
        assert node.replica is not None
        log, run = node.replica.log, (node.node_id, node.run)
        if node.commit_index > max(1, self.last_index) and node.leads() and len(node.voters) > 1:
            self._check_own_term(node, log.term_at(node.commit_index))
        for index in range(self._checked.get(run, 1) + 1, node.commit_index + 1):
            if (term := log.term_at(index)) is None:
                continue  # it is in a snapshot
            known, _ = self._entries.setdefault(index, (term, node.term))
            if known != term:
                raise Violation(
                    f"{node.node_id} commits entry {index} of term {term}, but the one of term "
                    f"{known} was committed"
                )
            self.last_index = max(self.last_index, index)
        self._checked[run] = node.commit_index
        if node.takes_part() and (owed := self._owed.pop(node.node_id, 0)) > log.synced_index:
            raise Violation(f"{node.node_id} votes again without entry {owed} on its disk")

    @staticmethod
    def _check_own_term(leader: RaftNode, term: int | None) -> None:
        """Check that a leader commits only up to an entry of its own term (Raft section 5.4.2).
        Few schedules turn a breach into a lost entry."""
        if term != leader.term:
            raise Violation(
                f"{leader.node_id} commits entry {leader.commit_index} of the earlier term {term}"
            )

    def check_leader(self, node: RaftNode) -> None:
        """Check that a leader has every entry that was committed in an earlier term, and that it
        counts by the founders unless its log has other members."""
        assert node.replica is not None
        log = node.replica.log
        for index, (term, committed_in) in self._entries.items():
            if committed_in < node.term and index >= log.first_index and log.term_at(index) != term:
                raise Violation(
                    f"{node.node_id} leads term {node.term} without the committed entry {index} "
                    f"of term {term}"
                )
        if node.membership.index == 0 and node.voters != self._founders.voters:
            raise Violation(f"{node.node_id} leads with the voters {', '.join(node.voters)}")

    def lists(self, nodes: Iterable[RaftNode]) -> list[Membership]:
        """Return the committed members, and the later lists in the logs of these nodes."""
        members = self.members
        later = (one for node in nodes for one in node.logged_lists() if one.index > members.index)
        return [members, *later]

    def must_serve(self, nodes: Collection[RaftNode]) -> bool:
        """Return whether progress is promised if only these nodes run.

        Those of them that vote must be a majority of the committed voters, and of each later list
        in their logs, which might be committed for all they know."""
        voting = {node.node_id for node in nodes if node.can_vote()}
        return all(
            2 * len(voting.intersection(one.voters)) > len(one.voters) for one in self.lists(nodes)
        )
