"""The replica's role in membership changes: it makes them as leader, counts by the membership in
its log, and tells other nodes about it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from coord.replication.entry_kinds import MEMBERS
from coord.replication.errors import RemovedFromClusterError
from coord.replication.membership import (
    Membership,
    changed,
    decode_members,
    encode_members,
    refuse,
)
from coord.replication.messages import Message
from coord.replication.port import (
    AddLearner,
    MembershipChange,
    MembershipRefusal,
    Promote,
    Remove,
)
from coord.replication.raft.membership.join_protocol import JoinProtocol
from coord.replication.raft.membership.known_peers import KnownPeers
from coord.replication.raft.replica_context import ReplicaContext

MAX_FAREWELL_BYTES: Final = 3_072
MAX_LAG_ENTRIES: Final = 256  # a learner that lacks no more than this may be promoted
MAX_LAG_BYTES: Final = 8 * 1024 * 1024


class Reconfiguration:
    """The membership role of a replica. `handlers` has the handler of each message type."""

    def __init__(self, context: ReplicaContext, known: KnownPeers, joining: JoinProtocol) -> None:
        self._context = context
        self._self_id = context.self_id
        self._electorate = context.electorate
        self._engine = context.engine
        self._log = context.log
        self._outbox = context.outbox
        self._known = known
        self._joining = joining
        self._removed_by: Membership | None = None
        self.handlers: dict[str, Callable[[str, Message], None]] = {"members": self._on_members}

    # Membership of the log

    @property
    def is_adopted(self) -> bool:
        """True if `adopt` has nothing to do."""
        latest = self._log.memberships.latest
        return latest is self._electorate.membership and self._removed_by is None

    def adopt(self) -> bool:
        """Count by the latest membership in the log. Return True if it has changed.

        Raises RemovedFromClusterError if this node is no longer a member."""
        self._check_removed()
        latest, electorate = self._log.memberships.latest, self._electorate
        if latest is electorate.membership:
            return False
        electorate.adopt(latest)
        self._engine.set_others(electorate.voting_peers, electorate.learners)
        for peer_id in sorted(self._known.addresses):
            self.tell(peer_id)
        self._known.update()
        return True

    def committed(self, index: int, term: int) -> None:
        """Note that the membership entry at `index`, of `term`, is committed."""
        memberships = self._log.memberships
        present, before = memberships.at(index), memberships.at(index - 1)
        if self._engine.term == term and self._engine.leader_id == self._self_id:
            for member in before.members:
                if present.find(member.node_id) is None:
                    self._known.removed(member)
                    self.tell(member.node_id)
        self._known.update()

    def tell(self, peer_id: str) -> None:
        """Send the membership to a peer, if it differs from the one in the configuration.

        Only a leader that knows of no later membership may say that this one is committed."""
        if self._electorate.membership.index > 0:
            self._outbox.transmit(peer_id, self._outbox.make("members", **self._fields()))

    def _fields(self) -> Message:
        """Return the fields of a `members` message."""
        present, engine = self._electorate.membership, self._engine
        leads = engine.leader_id == self._self_id and engine.commit_index >= engine.own_term_index
        return {
            "term": engine.term,
            "index": present.index,
            "members": encode_members(present.members),
            "committed": leads and present.index <= engine.commit_index,
        }

    def farewell(self) -> Message | None:
        """Return what an unknown node gets when it tries to connect (see `refused`), or None if
        that would not fit into a refusal."""
        fields = self._fields()
        return fields if len(fields["members"]) <= MAX_FAREWELL_BYTES else None

    def refused(self, peer_id: str, fields: Message) -> None:
        """Take the list of members from a peer that does not know this node.

        Either this node was removed while it was down, or it will hear from a leader that knows
        this for certain."""
        self._on_members(peer_id, fields)

    def _on_members(self, peer_id: str, message: Message) -> None:
        """Take the membership of a peer.

        This is how a removed node learns of its removal, because nobody sends it the log any more.
        The removal may also be in its own log, but that entry may be older than a later one that
        added the node again."""
        told = Membership(message["index"], decode_members(message["members"]))
        is_out = message["committed"] and told.find(self._self_id) is None
        term = message.get("term")  # a refusal may lack it
        if is_out and self._is_current(told.index, term if type(term) is int else 0):
            self._removed_by = told
        self._known.hear(peer_id, told)

    def _is_current(self, index: int, term: int) -> bool:
        """Return whether the committed list at `index`, which the leader of `term` named as its
        latest, supersedes every list that this node knows.

        That leader has committed an entry of its own term. So a list of an earlier term that it
        lacks will never be committed, however high its index is."""
        own, present = self._context.own_join, self._electorate.membership
        if not own.votes:
            # Its log may not have its addition yet, and a silent node waits to be added.
            is_late = term < self._engine.term or index < self._joining.admitted_by_list
            if is_late or not own.follows:
                return False
        if index > present.index:
            return True
        present_term = self._log.term_at(present.index)
        return index > 0 and present_term is not None and present_term < term

    def _check_removed(self) -> None:
        if self._removed_by is not None:
            raise RemovedFromClusterError(
                f"{self._self_id} was removed from the cluster (members: "
                f"{', '.join(self._removed_by.ids)}); to rejoin, move its data directory away and "
                "add it as a new member"
            )

    # Changes as leader

    def change(self, change: MembershipChange) -> tuple[int, int]:
        """Append the change to the log. Return the index and the term of the entry.

        Leader only, and only while writes are not blocked. Raises MembershipRefusedError."""
        engine, present = self._engine, self._electorate.membership
        if engine.commit_index < engine.own_term_index or not engine.own_term_index:
            refuse(
                MembershipRefusal.LEADER_NOT_READY,
                "this leader has not committed an entry of its own term yet; try again",
            )
        if present.index > engine.commit_index:
            refuse(
                MembershipRefusal.CHANGE_IN_PROGRESS,
                "another membership change is still in progress; try again",
            )
        if change == Remove(self._self_id) and len(present.voters) > 1:
            refuse(
                MembershipRefusal.LEADER_LEAVES,
                f"{self._self_id} is the leader; transfer leadership first",
            )
        others = [one for one in present.members if one.node_id != self._self_id]
        staying = [one for one in others if change != Remove(one.node_id)]
        if unknown := [one.node_id for one in staying if not one.peer_address]:
            refuse(
                MembershipRefusal.LEADER_NOT_READY,
                f"the leader {self._self_id} has no address for {', '.join(unknown)}; list all "
                "members in its `members` setting and restart it",
            )
        members = changed(present, change)
        if isinstance(change, Promote):
            self._check_promotion(change.node_id)
        if not isinstance(change, AddLearner):
            self._check_majority(Membership(present.index, members))
        return engine.propose(encode_members(members), MEMBERS)

    def _check_promotion(self, node_id: str) -> None:
        connected, levels = self._context.connected, self._context.levels
        log, match = self._log, self._engine.match_index(node_id)
        lag = log.last_index - match
        if node_id in levels.behind():
            refuse(
                MembershipRefusal.LEARNER_BEHIND,
                f"{node_id} does not support the cluster's feature level {levels.required}: "
                f"upgrade {node_id} first",
            )
        behind = lag > MAX_LAG_ENTRIES or log.bytes_after(match) > MAX_LAG_BYTES
        if node_id not in connected or behind or not match:
            refuse(
                MembershipRefusal.LEARNER_BEHIND,
                f"{node_id} is not up to date: it has the log up to {match} of "
                f"{log.last_index}{'' if node_id in connected else ' and is not connected'}",
            )
        if not self._could_vote(node_id):
            refuse(
                MembershipRefusal.LEARNER_BEHIND,
                f"{node_id} has not yet confirmed that it is ready to vote; try again",
            )

    def _check_majority(self, after: Membership) -> None:
        """Refuse a change after which no majority can be reached: neither the change nor anything
        else would ever be committed."""
        others = (voter for voter in after.voters if voter != self._self_id)
        missing = [voter for voter in others if not self._could_vote(voter)]
        if len(after.voters) - len(missing) < len(after.voters) // 2 + 1:
            if awaited := list(filter(self._context.account.awaits_first_answer, missing)):
                refuse(
                    MembershipRefusal.LEADER_NOT_READY,
                    f"this leader is new and has not heard from {', '.join(awaited)} yet; "
                    "try again",
                )
            if awaited := list(filter(self._seems_ready, missing)):
                refuse(
                    MembershipRefusal.LEADER_NOT_READY,
                    f"this leader is waiting for an acknowledgement from {', '.join(awaited)}; "
                    "try again",
                )
            refuse(
                MembershipRefusal.QUORUM_AT_RISK,
                f"this change would need a quorum of {len(after.voters) // 2 + 1} among "
                f"{', '.join(after.voters)}, but {', '.join(missing)} cannot be reached or cannot "
                "vote yet",
            )

    def _could_vote(self, peer_id: str) -> bool:
        """Return whether the peer is up, and has stored that it votes.

        A node needs a leader to finish joining, so a majority that relies on such a node cannot
        replace this leader. A node that is joining begins each connection with a question, so a
        reply counts only if it came after the last connection ended. A node that has decided to
        vote asks no more, but stores that decision before it acknowledges further entries."""
        progress = self._context.account.current()
        return (
            self._seems_ready(peer_id)
            and progress.heard_at[peer_id] != progress.heard_before_loss.get(peer_id)
            and self._engine.match_index(peer_id) > 0
        )

    def _seems_ready(self, peer_id: str) -> bool:
        """Return whether the peer has answered lately, and is not known to be joining."""
        context = self._context
        heard_at = context.account.current().heard_at.get(peer_id)
        if heard_at is None or peer_id not in context.connected:
            return False
        lately = context.now() - heard_at <= context.settings.election.max_s
        return lately and peer_id not in self._joining.joining_peers()
