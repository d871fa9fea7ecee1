"""The replica's role in elections: pre-vote, candidacy, and the answers to other candidates."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from coord.replication.election import log_is_current
from coord.replication.messages import Message
from coord.replication.port import DiskFault, Role
from coord.replication.raft.health import Condition
from coord.replication.raft.replica_context import ReplicaContext

YIELD_S = 2.0  # without a leader, after which a node no longer leaves the election to fitter ones


class Voting:
    """The election role of a replica.

    `handlers` has the handler of each message type. The engine's own messages go through
    `engine_asks` and `engine_votes`."""

    def __init__(self, context: ReplicaContext) -> None:
        self._context = context
        self._electorate = context.electorate
        self._engine = context.engine
        self._log = context.log
        self._outbox = context.outbox
        self._election = context.election
        self._now = context.now
        self._led_at = self._now()
        self._waits = False  # the own disk is full or stalled, so the other nodes may try first
        self._forced = False
        self._asks_because = ""  # the reason for the present pre-vote
        self._voters: set[str] = set()  # nodes that voted for this one in its present candidacy
        self._voted = False
        self.handlers: dict[str, Callable[[str, Message], None]] = {
            "vote_request": self._on_vote_request,
            "vote": self._on_vote,
            "pre_vote": self._on_pre_vote,
            "pre_vote_reply": self._on_pre_vote_reply,
            "timeout_now": self._on_timeout_now,
        }

    def tick(self) -> None:
        """Begin a pre-vote if no leader was heard for long enough.

        A node with a full disk first leaves the election to the others, which can store new
        entries. One with a stalled log could not store its vote, and would only raise the term."""
        now = self._now()
        if self._election.leader_is_fresh(now):
            self._led_at = now
        disk_is_full = self._context.write_block_reason is not None
        is_stalled = self._context.health.faults.get("log") is DiskFault.STALLED
        self._waits = is_stalled or (disk_is_full and now < self._led_at + YIELD_S)
        if self._may_ask() and self._election.expired(now):
            self._ask_for_support(now, self._election.cause(now))

    def _may_ask(self) -> bool:
        leads = self._engine.role is Role.LEADER
        return (
            self._electorate.votes
            and not leads
            and not self._waits
            and not self._outbox.holds_votes
            and not self._context.levels.forbids_election
        )

    def _handicap(self, now: float) -> int:
        """Return the condition for which this node yields to fitter ones, or 0. It expires, because
        a fitter node may be unable to win."""
        condition = self._context.health.condition
        return int(condition if now < self._led_at + YIELD_S else Condition.FIT)

    def engine_asks(self, peer_id: str, message: dict[str, Any]) -> None:
        """Send a vote request of the engine."""
        request = self._outbox.make(
            "vote_request",
            last_index=message["last_log_index"],
            last_term=message["last_log_term"],
            forced=self._forced,
        )
        self._outbox.promise_vote(peer_id, request)

    def engine_votes(self, peer_id: str) -> None:
        """Send the vote that the engine has given to the peer."""
        self._voted = True
        self._outbox.promise_vote(peer_id, self._outbox.make("vote"))

    def _ask_for_support(self, now: float, why: str) -> None:
        self._asks_because = why
        wanted = self._engine.term + 1
        self._engine.forget_leader()
        self._election.begin_round(now, wanted)
        if self._electorate.quorum == 1:
            self._stand(now, why, forced=False)
            return
        log = self._log
        request = self._outbox.make(
            "pre_vote",
            wanted=wanted,
            last_index=log.last_index,
            last_term=log.last_term,
        )
        if handicap := self._handicap(now):
            request["condition"] = handicap
        for peer_id in self._electorate.voting_peers:
            self._outbox.transmit(peer_id, dict(request))

    def _stand(self, now: float, why: str, *, forced: bool) -> None:
        self._election.begin_election(now, why)
        self._forced = forced
        self._voters.clear()
        try:
            self._engine.start_election()
        finally:
            self._forced = False

    def _on_pre_vote(self, peer_id: str, message: Message) -> None:
        """Answer a pre-vote. Until its vote is stored, a node neither supports nor begins another
        election: on a slow disk, each vote would otherwise be outdated before it could be sent."""
        now, wanted = self._now(), message["wanted"]
        own = (self._log.last_term, self._log.last_index)
        candidate = (message["last_term"], message["last_index"])
        granted = (
            self._engine.role is not Role.LEADER
            and not self._election.leader_is_fresh(now)
            and not self._outbox.holds_votes
            and not self._context.levels.forbids_election
            and wanted > self._engine.term
            and log_is_current(candidate, own)
        )
        handicap = message.get("condition", Condition.FIT)
        is_fitter = self._may_ask() and self._context.health.condition < handicap
        is_better = candidate < own or (candidate == own and is_fitter)
        if is_fitter and candidate == own:
            granted = False
        if granted and candidate == own and self._election.insists(wanted):
            # One of the two has to give way.
            granted = (handicap, peer_id) < (self._handicap(now), self._electorate.self_id)
        if granted and self._electorate.votes:
            self._election.supports(peer_id, wanted, now)
        reply = self._outbox.make("pre_vote_reply", wanted=wanted, granted=granted)
        self._outbox.transmit(peer_id, reply)
        if is_better and wanted == self._engine.term + 1:
            self._step_in(now, wanted, peer_id)

    def _step_in(self, now: float, wanted: int, peer_id: str) -> None:
        """Begin a pre-vote in place of a candidate that is less fit, or whose log is behind."""
        fresh = self._election.leader_is_fresh(now)
        if self._may_ask() and not fresh and self._election.is_open(wanted):
            instead = f"this node runs in place of {peer_id}, which has an older log or is less fit"
            self._ask_for_support(now, f"{self._election.cause(now)}; {instead}")

    def _on_pre_vote_reply(self, peer_id: str, message: Message) -> None:
        if message["term"] > self._engine.term:
            self._engine.observe_term(message["term"], peer_id)
        elif message["granted"] and self._engine.role is not Role.LEADER:
            supporters = self._election.supported(peer_id, message["wanted"])
            enough = self._electorate.votes and self._electorate.is_majority(supporters)
            if enough and message["wanted"] == self._engine.term + 1:
                self._stand(self._now(), self._asks_because, forced=False)

    def _on_vote_request(self, peer_id: str, message: Message) -> None:
        """Answer a vote request (Raft section 5.2).

        A node that hears a leader ignores the request (section 4.2.3 of the dissertation), unless
        that leader itself is transferring leadership."""
        now = self._now()
        if message["term"] < self._engine.term:
            self._outbox.transmit(peer_id, self._outbox.make("stale"))
            return
        follows = self._engine.role is Role.LEADER or self._election.leader_is_fresh(now)
        if follows and not message["forced"]:
            return
        self._voted = False
        self._engine.receive(
            peer_id,
            {
                "type": "request_vote",
                "term": message["term"],
                "last_log_index": message["last_index"],
                "last_log_term": message["last_term"],
            },
        )
        if self._voted:
            self._election.voted(now)

    def _on_vote(self, peer_id: str, message: Message) -> None:
        """Count a vote: each voter once a term, and no other nodes."""
        if message["term"] > self._engine.term:
            self._engine.observe_term(message["term"], peer_id)
        elif peer_id not in self._electorate.voting_peers:
            return
        elif message["term"] == self._engine.term and peer_id not in self._voters:
            self._voters.add(peer_id)
            self._engine.receive(peer_id, {"type": "response_vote", "term": message["term"]})
            self._engine.tick()

    def _on_timeout_now(self, peer_id: str, message: Message) -> None:
        """Stand for election at once, as the target of a leadership transfer. Only the present
        leader of the present term may ask for this."""
        current = message["term"] == self._engine.term and self._engine.leader_id == peer_id
        if current and self._electorate.votes and self._engine.role is Role.FOLLOWER:
            self._stand(self._now(), f"{peer_id} handed over leadership", forced=True)
