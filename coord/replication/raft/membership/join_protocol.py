"""The protocol by which a replica joins its cluster. It queries the other members, answers their
queries, and acts on the decisions of `join_rules`. A replica that votes asks only if it
lacks the founders or an address, or if a joining peer has fallen silent."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace

from coord.replication.epoch import epoch_of, may_adopt
from coord.replication.membership import Membership, decode_members, encode_members
from coord.replication.messages import Message
from coord.replication.port import Role
from coord.replication.raft.membership.identity import history_of, keep_one_history
from coord.replication.raft.membership.join_rules import (
    BeginToVote,
    Choose,
    Facts,
    Follow,
    Wait,
    decide,
    has_caught_up,
)
from coord.replication.raft.membership.known_peers import KnownPeers
from coord.replication.raft.replica_context import ReplicaContext
from coord.storage.wal import JoinState, Standing

ASK_AGAIN_S = 0.1
ASK_SILENT_APPLICANT_S = 1.0
# The run numbers to skip, because a peer that is down may have seen later runs of a lost directory.
UNSEEN_RUNS = 2**16
NOT_JOINING = 0  # the nonce of a node that votes


class JoinProtocol:
    """The joining role of a replica.

    `handlers` has the handler of each message type. `nonce` marks the questions of this run.
    `admits` is `Leading.admits`. `admitted_by_list` is the index of the latest member list with
    which a leader has admitted this run."""

    admits: Callable[[str, int], bool]

    def __init__(self, context: ReplicaContext, known: KnownPeers, nonce: int) -> None:
        self._context = context
        self._own = context.own_join
        self._electorate = context.electorate
        self._engine = context.engine
        self._log = context.log
        self._outbox = context.outbox
        self._election = context.election
        self._account = context.account
        self._now = context.now
        self._known = known
        self._nonce = nonce
        self.admitted_by_list = 0
        self._answers: dict[str, Facts] = {}
        self._unanswered: set[str] = set()  # peers that were asked since they connected
        self._asked_at = -ASK_AGAIN_S
        self._founds_at = self._now() + context.settings.bootstrap_wait_s
        self._told = (0, 0)  # term and commit index of the leader's appends
        self._goal: int | None = None  # the commit index to catch up with, once it is fixed
        self._term_seen_at = (0, 0)  # see `_term_at`
        self._applicants: dict[str, int] = {}  # the peers to notify, and their nonces
        self._unconfirmed: dict[str, float] = {}  # see `joining_peers`; time of the last question
        self.handlers: dict[str, Callable[[str, Message], None]] = {
            "introduce": self._on_introduce,
            "introduction": self._on_introduction,
            "behind": self._on_behind,
        }

    def joining_peers(self) -> Collection[str]:
        """Return the peers that have asked to join, and have not reported since that they vote.

        A peer stops asking when it decides to vote, but reports that only once it is durable."""
        return self._unconfirmed

    def tick(self) -> None:
        """Ask again if it is time to, and do what has become possible."""
        if self._unconfirmed and self._own.votes:
            self._ask_silent_applicants()
        if self._own.votes and not self._unanswered:
            return
        now, connected = self._now(), self._context.connected
        if now - self._asked_at >= ASK_AGAIN_S:
            self._asked_at = now
            self._unanswered &= connected
            for peer_id in sorted(self._unanswered if self._own.votes else connected):
                self._ask(peer_id)
        self.advance()

    def _ask_silent_applicants(self) -> None:
        """Ask the joining peers that no longer ask, because their report may have been lost."""
        now = self._now()
        for peer_id, asked_at in sorted(self._unconfirmed.items()):
            if peer_id not in self._known.addresses:
                del self._unconfirmed[peer_id]
            elif now - asked_at >= ASK_SILENT_APPLICANT_S and peer_id in self._context.connected:
                self._unconfirmed[peer_id] = now
                self._ask(peer_id)

    def connected(self, peer_id: str) -> None:
        """Ask a peer, unless this node votes and knows the founders and the members' addresses."""
        has_addresses = all(one.peer_address for one in self._electorate.membership.members)
        if not (self._own.votes and self._own.stored.founders and has_addresses):
            self._unanswered.add(peer_id)
            self._ask(peer_id)

    def _ask(self, peer_id: str) -> None:
        nonce = NOT_JOINING if self._own.votes else self._nonce
        self._outbox.transmit(peer_id, self._outbox.make("introduce", nonce=nonce))

    def heard_append(self, term: int, commit_index: int) -> None:
        """Note the commit index that the current leader sent.

        The first one after that leader's answer to this run is the goal of catching up. A goal that
        moved with each commit would stay ahead of a slow disk for as long as clients write. A
        leader that holds entries back sends 0 instead of its commit index, which is no goal."""
        if not self._own.votes:
            told_term, told = self._told
            self._told = (term, max(told, commit_index) if term == told_term else commit_index)
            if term != told_term:
                self._goal = None
            if self._goal is None and commit_index and self._engine.leader_id in self._answers:
                self._goal = self._told[1]
            self.advance()

    def heard_epoch(self, epoch: str) -> None:
        """Adopt the epoch of a peer that has refused this node, if this node is empty."""
        own = self._own.stored
        if may_adopt(own, epoch):
            self._answers.clear()
            self._applicants.clear()
            self._set(replace(own, epoch=epoch))

    def advance(self) -> None:
        """Take all steps that are possible now."""
        while not self._own.votes and self._step():
            continue

    def _step(self) -> bool:
        """Carry out one decision. Return False if there is nothing to do but wait."""
        own, virgin = self._own.stored, self._is_virgin()
        known, callers = self._electorate.membership, self._known.guests
        self_id, may_found = self._electorate.self_id, self._own.may_found
        match decide(self_id, own, virgin, known, self._answers, callers, may_found):
            case Wait(why):
                self._own.waits_for = why
                return own.standing is Standing.FOLLOWS and self._finish_rejoining()
            case Choose() if not own.origin and self._now() < self._founds_at:
                self._own.waits_for = "listening for an existing cluster before starting a new one"
                return False
            case Choose(founders):
                epoch = epoch_of(own.origin, founders) if own.origin else own.epoch
                self._set(replace(own, founders=founders, epoch=epoch))
            case Follow(term):
                self._engine.observe_term(term)
                history_id = keep_one_history(self._answers, self._known)
                admitted = replace(own, standing=Standing.FOLLOWS, history_id=history_id)
                self._set(replace(admitted, founders=()))  # any that it chose are not this leader's
            case BeginToVote():
                self._begin_to_vote(own)
        return True

    def _finish_rejoining(self) -> bool:
        engine, log = self._engine, self._log
        term, told = self._told
        leader = self._answers.get(engine.leader_id or "")
        if leader is None or not leader.votes or term != engine.term:
            return False
        goal = told if self._goal is None else self._goal
        reached = min(told, log.synced_index)
        if not has_caught_up(goal, self._term_at(reached), term, reached):
            return False
        records = (one.founders for one in (leader, *self._answers.values()) if one.votes)
        self._begin_to_vote(replace(self._own.stored, founders=next(filter(None, records), ())))
        self._context.count_by_founders(leader.membership)
        return True

    def _term_at(self, index: int) -> int | None:
        """Return the term of an entry, also if a snapshot has compacted it since this node saw an
        entry of that term. Snapshots can stay ahead of a slow disk for as long as clients write."""
        log = self._log
        last_term = log.term_at(log.last_index) or 0
        if last_term != self._term_seen_at[0]:
            self._term_seen_at = (last_term, log.last_index)
        term, since = self._term_seen_at
        return term if since <= index <= log.last_index else log.term_at(index)

    def _learn_founders(self, voter: Facts) -> None:
        """Take what this voter lacks from another one: the addresses of founders that are not in
        its configuration, or the founders themselves if its stored vote names none."""
        if voter.founders and not self._own.stored.founders:
            self._set(replace(self._own.stored, founders=voter.founders))
        self._context.count_by_founders(voter.membership)

    def _begin_to_vote(self, join_state: JoinState) -> None:
        self._own.waits_for = ""
        self._answers.clear()
        # All peers have to learn that this node votes, even those that never asked.
        for peer_id in self._electorate.peers:
            self._applicants.setdefault(peer_id, NOT_JOINING)
        self._set(replace(join_state, standing=Standing.VOTES))
        self._election.may_stand(self._now())

    def _set(self, join_state: JoinState) -> None:
        """Store the join state, and notify the peers that asked once it is durable."""
        self._own.note(join_state)
        self._log.store_join_state(join_state)
        for peer_id, nonce in sorted(self._applicants.items()):
            self._answer(peer_id, nonce)

    def _is_virgin(self) -> bool:
        if self._own.stored.origin:
            return not self._own.follows
        log = self._log
        fresh = log.getCurrentTerm() == 0 and log.getVotedForNodeId() is None
        return fresh and log.last_index <= 1

    def _answer(self, peer_id: str, nonce: int, *, admits: bool = False) -> None:
        """Answer a peer from durable facts: the answer waits until all earlier writes are
        durable."""
        own = self._own.stored
        answer = self._outbox.make(
            "introduction",
            nonce=nonce,
            incarnation=own.incarnation,
            virgin=self._is_virgin(),
            votes=self._own.votes,
            founders=[list(founder) for founder in own.founders],
            members_index=self._electorate.membership.index,
            members=encode_members(self._electorate.membership.members),
            admits=admits,
        )
        self._outbox.promise(peer_id, answer)

    def _on_introduce(self, peer_id: str, message: Message) -> None:
        """Answer a peer that asks to join.

        First forget what the peer had acknowledged before it lost its data: the peer relies on
        that."""
        nonce = message["nonce"]
        if nonce == NOT_JOINING:
            self._answer(peer_id, nonce)
            return
        if self._engine.role is Role.LEADER:
            self._account.note_run(self._account.current(), peer_id, message["boot"])
        self._applicants[peer_id] = nonce
        self._unconfirmed[peer_id] = self._now()
        self._answer(peer_id, nonce, admits=self.admits(peer_id, nonce))

    def _on_behind(self, peer_id: str, message: Message) -> None:
        """Raise the boot id of this run above the last one that the peer knows.

        Otherwise the peer would take messages from an earlier life of this node for later ones."""
        if not self._own.follows and message["known"] >= self._outbox.boot_id:
            self._outbox.boot_id = message["known"] + UNSEEN_RUNS
            self._log.store_boot(self._outbox.boot_id)

    def _on_introduction(self, peer_id: str, message: Message) -> None:
        self._unanswered.discard(peer_id)
        if message["votes"]:
            self._applicants.pop(peer_id, None)
            self._unconfirmed.pop(peer_id, None)
        membership = Membership(message["members_index"], decode_members(message["members"]))
        founders = tuple((node_id, number) for node_id, number in message["founders"])
        facts = Facts(
            message["incarnation"],
            message["virgin"],
            message["votes"],
            message["term"],
            founders,
            membership,
            message["admits"],
            history_of(message, founders),
        )
        if self._own.votes:
            if facts.votes and peer_id in self._electorate.peers:
                self._learn_founders(facts)
        elif message["nonce"] == self._nonce:
            self._answers[peer_id] = facts
            if facts.admits:
                self.admitted_by_list = membership.index
            self._known.hear(peer_id, membership)
            self.advance()
