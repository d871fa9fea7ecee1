"""The log replication of a leader: which followers are sent entries, and when. Appends are
numbered, and counted until they are answered."""

from __future__ import annotations

from collections.abc import Sequence

from coord.replication.engine.log import entry_size
from coord.replication.port import Role
from coord.replication.raft.leader_transfer import LeadershipTransfer
from coord.replication.raft.progress import LeaderProgress
from coord.replication.raft.reads.read_index import ReadIndex
from coord.replication.raft.replica_context import ReplicaContext
from coord.replication.storage.writes import Entry


class Sending:
    """The log replication of one replica."""

    def __init__(
        self, context: ReplicaContext, reads: ReadIndex, transfer: LeadershipTransfer
    ) -> None:
        self._engine = context.engine
        self._log = context.log
        self._electorate = context.electorate
        self._account = context.account
        self._progress = context.account.current
        self._now = context.now
        self._heartbeat_s = context.settings.heartbeat_s
        self._outbox = context.outbox
        self._turns = context.turns
        self._reads = reads
        self._transfer = transfer

    def tick(self, progress: LeaderProgress, now: float) -> None:
        """Send heartbeats to silent peers, and the commit index and missing entries to those that
        lack them."""
        self._account.choose_quorum(progress)
        peers, commit_index = self._electorate.peers, self._engine.commit_index
        for peer_id in peers:
            silent = now - progress.sent_at.get(peer_id, -1.0) >= self._heartbeat_s
            if silent and not self._account.may_send_to(peer_id):
                self.send_append(peer_id, 0, 0, 0, ())  # it refers to no entry of the log
        if behind := [p for p in peers if progress.flows[p].last_commit_sent < commit_index]:
            self._engine.send_now(behind)
        self.backlog()

    def backlog(self) -> None:
        """Send entries, but no heartbeats, to the peers that lack some, have room, and are due."""
        engine = self._engine
        if engine.role is not Role.LEADER:
            return
        progress, now = self._progress(), self._now()
        progress.thrifty.note(engine.commit_index, self._log.last_index, now)
        lacking: Sequence[str] = engine.lacking(self._electorate.peers)
        if lacking and not self._transfer.under_way:
            lacking = progress.thrifty.due(lacking, progress.sent_at, engine.match_index, now)
        if lacking:
            engine.send_now(lacking)

    def send_append(
        self, peer_id: str, prev_index: int, prev_term: int, commit: int, entries: Sequence[Entry]
    ) -> bool:
        """See `EnginePort.send_append`."""
        progress = self._progress()
        flow, confirmed = progress.flows[peer_id], progress.staleness.confirmed
        number, size, pairs = flow.last_sent + 1, 0, []
        for command, _, term in entries:
            size += entry_size(command)
            pairs.append([term, command])
        message = {
            "type": "append",
            "term": progress.term,
            "append": number,
            "read": self._reads.number,
            "fresh": list(confirmed.get(peer_id, ())),
            "prev_index": prev_index,
            "prev_term": prev_term,
            "commit": commit,
            "entries": pairs,
        }
        if self._turns.holder:
            message["turn"] = self._turns.holder
        taken = self._outbox.transmit(peer_id, message)
        if taken:
            flow.sent(number, size, commit)
            progress.sent_at[peer_id] = self._now()
        return taken
