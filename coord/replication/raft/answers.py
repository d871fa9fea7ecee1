"""The leader's handling of its followers' replies."""

from __future__ import annotations

from collections.abc import Callable

from coord.replication.messages import Message
from coord.replication.port import Role
from coord.replication.raft.health import Condition
from coord.replication.raft.leader_transfer import LeadershipTransfer
from coord.replication.raft.message_filter import Answer
from coord.replication.raft.progress import LeaderProgress
from coord.replication.raft.reads.read_index import ReadIndex
from coord.replication.raft.reads.rounds import Reading
from coord.replication.raft.reads.staleness import StalenessBound
from coord.replication.raft.replica_context import ReplicaContext
from coord.replication.raft.sending import Sending
from coord.replication.raft.snapshots.exchange import SnapshotExchange


class Answers:
    """The leader's role that takes replies. `handlers` has the handler of each message type."""

    def __init__(
        self,
        context: ReplicaContext,
        reads: ReadIndex,
        reading: Reading,
        sending: Sending,
        transfer: LeadershipTransfer,
        snapshots: SnapshotExchange,
        staleness: StalenessBound,
    ) -> None:
        self._engine = context.engine
        self._log = context.log
        self._electorate = context.electorate
        self._account = context.account
        self._progress = context.account.current
        self._now = context.now
        self._turns = context.turns
        self._reads = reads
        self._reading = reading
        self._sending = sending
        self._transfer = transfer
        self._snapshots = snapshots
        self._staleness = staleness
        self.handlers: dict[str, Callable[[str, Message], None]] = {
            "ack": self._on_ack,
            "seen": self._on_seen,
            "snapshot_ack": self._on_snapshot_ack,
        }

    def _hears(self, peer_id: str, message: Message) -> LeaderProgress | None:
        """Return this leader's progress if a reply is meant for it in its present term. The peer
        then counts as alive."""
        engine = self._engine
        if message["term"] > engine.term:
            engine.observe_term(message["term"], peer_id)
        if engine.role is not Role.LEADER or message["term"] != engine.term:
            return None
        if peer_id not in self._electorate.peers:
            return None
        progress = self._progress()
        self._account.note_run(progress, peer_id, message["boot"])
        progress.heard_at[peer_id] = self._now()
        engine.note_alive(peer_id)
        if "append" in message:
            progress.conditions[peer_id] = message.get("condition", Condition.FIT)
            progress.staleness.answered(peer_id, message, self._staleness)
        if "wants_turn" in message:
            self._turns.requested(peer_id, self._now())
        return progress

    def _confirm(self, progress: LeaderProgress, peer_id: str, message: Message) -> None:
        """Count an answer for the lease, and for the reads that wait."""
        if "promise_ms" in message:
            progress.lease.promised(peer_id, message["read"], message["promise_ms"])
        if self._reads.rounds:
            self._reads.confirmed_by(peer_id, message["read"])

    def _on_seen(self, peer_id: str, message: Message) -> None:
        if progress := self._hears(peer_id, message):
            note_full = set.add if message.get("full") else set.discard
            note_full(progress.full, peer_id)
            self._confirm(progress, peer_id, message)
            self._reading.begin()

    def _on_ack(self, peer_id: str, message: Message) -> None:
        progress = self._hears(peer_id, message)
        if progress is None:
            return
        self._confirm(progress, peer_id, message)
        if message["success"]:  # the entries have been synced
            progress.full.discard(peer_id)
        flow = progress.flows[peer_id]
        answer = flow.judge(
            message["append"],
            Answer(message["next"], message["success"], message["reset"]),
            self._engine.match_index(peer_id),
            self._log.last_index,
        )
        flow.answered(message["append"])
        if answer is not None:
            self._engine.receive_ack(peer_id, answer.next_index, answer.success, answer.reset)
            self._engine.commit()
        self._reading.begin()
        self._sending.backlog()
        self._transfer.advance()

    def _on_snapshot_ack(self, peer_id: str, message: Message) -> None:
        progress = self._hears(peer_id, message)
        if progress is not None and self._snapshots.acknowledged(progress, peer_id, message):
            self._sending.backlog()
