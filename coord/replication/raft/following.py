"""The follower role: it passes the leader's appends through the filter and answers them.

The engine's answer promises that the entries it names are durable, so it waits for the disk. In the
meantime the leader is told that it is followed. That is all it needs for reads and for
check-quorum.

When too much data waits for the disk (because it is full or very slow), the follower drops entries
without an answer. The leader's appends in flight then stay unanswered, so the leader stops sending
at its limit. The first append after the disk has caught up reveals the gap, and the follower asks
for the missing entries once."""

from __future__ import annotations

from collections.abc import Callable

from coord.replication.messages import Message
from coord.replication.port import Role
from coord.replication.raft.membership.join_protocol import JoinProtocol
from coord.replication.raft.message_filter import Append, examine_append, pass_over
from coord.replication.raft.reads.catch_up import CatchUp
from coord.replication.raft.reads.staleness import StalenessBound
from coord.replication.raft.replica_context import ReplicaContext
from coord.replication.raft.snapshots.exchange import SnapshotExchange
from coord.replication.raft.state_check import StateCheck


class Following:
    """The follower role of a replica. `handlers` has the handler of each message type."""

    def __init__(
        self,
        context: ReplicaContext,
        joining: JoinProtocol,
        snapshots: SnapshotExchange,
        staleness: StalenessBound,
        catch_up: CatchUp,
        state_check: StateCheck,
    ) -> None:
        self._context = context
        self._self_id = context.self_id
        self._engine = context.engine
        self._log = context.log
        self._outbox = context.outbox
        self._election = context.election
        self._now = context.now
        self._joining = joining
        self._snapshots = snapshots
        self._staleness = staleness
        self._catch_up = catch_up
        self._state_check = state_check
        self._presence_s = context.settings.heartbeat_s / 2  # unless the leader asks for a reply
        self._max_unsynced_bytes = context.settings.max_unsynced_bytes
        promise_ms = int(context.settings.election.promise_s * 1000)
        self._promise = {"promise_ms": promise_ms} if promise_ms else {}  # in each answer
        self._answering = (0, 0)  # number of the append, and its read number
        self._echoed = (0.0, 0)  # time of the last answer to the leader, and its read number
        self.handlers: dict[str, Callable[[str, Message], None]] = {
            "append": self._on_append,
            "stale": self._on_stale,
            "snapshot": self._on_snapshot,
            "check": self._on_check,
        }

    def _on_append(self, peer_id: str, message: Message) -> None:
        """Take an append of the leader. Committed entries are applied while the disk writes, which
        others wait for."""
        if not self._is_from_leader(peer_id, message):
            return
        now = self._now()
        self._election.heard_leader(now)
        append = Append(
            message["term"],
            message["prev_index"],
            message["prev_term"],
            message["commit"],
            message["entries"],
        )
        commit_index = self._engine.commit_index
        if self._has_room_for(append):
            verdict = examine_append(append, self._log, commit_index)
        else:
            verdict = pass_over(append, commit_index)
        self._answering = (message["append"], message["read"])
        self._staleness.confirmed(message.get("fresh", ()))
        if not self._catch_up.has_goal:
            self._catch_up.heard_first_append(message["term"], message["commit"])
        if "turn" in message:
            self._context.turns.named(message["turn"], now)
        self._engine.receive(peer_id, verdict.to_engine)
        if (answer := verdict.answer) is not None:
            self.answer(peer_id, answer.next_index, answer.success, answer.reset)
        self._show_presence(peer_id, now)
        self._joining.heard_append(message["term"], message["commit"])

    def _has_room_for(self, append: Append) -> bool:
        """Return whether the entries of an append may join those that wait for the disk.

        Entries behind a gap would not join them. But if the follower asked for the missing entries
        now, it would have to drop those too."""
        behind = append.prev_index + len(append.entries) > self._log.last_index
        return not behind or self._log.unsynced_bytes < self._max_unsynced_bytes

    def _is_from_leader(self, peer_id: str, message: Message) -> bool:
        """Return whether the sender may lead in its term. A sender of an old term is told so."""
        term = self._engine.term
        if message["term"] < term:
            self._outbox.transmit(peer_id, self._outbox.make("stale"))
            return False
        if message["term"] > term:
            return True
        leader = self._engine.leader
        return self._engine.role is not Role.LEADER and leader in (None, peer_id, self._self_id)

    def _on_snapshot(self, peer_id: str, message: Message) -> None:
        """Take a piece of a snapshot. The sender must already be known as leader by its appends."""
        if not self._is_from_leader(peer_id, message):
            return
        if message["term"] > self._engine.term or self._engine.leader_id != peer_id:
            return
        self._election.heard_leader(self._now())
        self._snapshots.receive(peer_id, message)

    def _on_stale(self, peer_id: str, message: Message) -> None:
        self._engine.observe_term(message["term"], peer_id)

    def _on_check(self, peer_id: str, message: Message) -> None:
        self._state_check.named(message["index"], self._engine.applied_index)

    def answer(self, peer_id: str, next_index: int, success: bool, reset: bool) -> None:
        """Answer the append that was taken last."""
        number, read = self._answering
        ack = self._outbox.make(
            "ack",
            append=number,
            next=next_index,
            success=success,
            reset=reset,
            read=read,
            mark=self._staleness.mark(),
            **self._promise,
        )
        self._add_condition(ack)
        if success:
            self._outbox.promise(peer_id, ack)
        else:
            self._outbox.transmit(peer_id, ack)

    def _show_presence(self, peer_id: str, now: float) -> None:
        """Tell the leader that it is followed, while the real answer waits for the disk."""
        number, read = self._answering
        waits = self._log.synced_sequence < self._log.write_sequence
        answered_at, answered_read = self._echoed
        if waits and read <= answered_read and now - answered_at < self._presence_s:
            return
        self._echoed = (now, read)
        if waits:
            seen = self._outbox.make(
                "seen",
                append=number,
                read=read,
                mark=self._staleness.mark(),
                full=self._context.write_block_reason is not None,
                **self._promise,
            )
            self._add_condition(seen)
            self._outbox.transmit(peer_id, seen)

    def _add_condition(self, reply: Message) -> None:
        if condition := self._context.health.reported:
            reply["condition"] = int(condition)
        if self._context.turns.is_asking:
            reply["wants_turn"] = True
