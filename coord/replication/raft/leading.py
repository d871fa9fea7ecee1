"""The leader role: proposals, reads, membership changes, log replication and leadership
transfers."""

from __future__ import annotations

import contextlib

from coord.replication.entry_kinds import NO_OP
from coord.replication.port import (
    MembershipChange,
    NotLeaderError,
    ReplicationError,
    Role,
    WriteBlock,
    WriteBlockedError,
)
from coord.replication.raft.answers import Answers
from coord.replication.raft.leader_transfer import LeadershipTransfer, TransferDone
from coord.replication.raft.membership.join_protocol import JoinProtocol
from coord.replication.raft.membership.reconfiguration import Reconfiguration
from coord.replication.raft.proposals import Proposals
from coord.replication.raft.reads.read_index import ReadDone, ReadIndex
from coord.replication.raft.reads.rounds import Reading
from coord.replication.raft.reads.staleness import StalenessBound
from coord.replication.raft.replica_context import ReplicaContext
from coord.replication.raft.sending import Sending
from coord.replication.raft.snapshots.exchange import SnapshotExchange
from coord.replication.raft.succession import Succession


class Leading:
    """The leader role of a replica. On a node that does not lead, requests raise NotLeaderError.

    `stepped_down_because` is the reason why this node last stopped leading."""

    def __init__(
        self,
        context: ReplicaContext,
        joining: JoinProtocol,
        reconfiguration: Reconfiguration,
        snapshots: SnapshotExchange,
        staleness: StalenessBound,
    ) -> None:
        self._context = context
        self._engine = context.engine
        self._log = context.log
        self._electorate = context.electorate
        self._account = context.account
        self._joining = joining
        self._reconfiguration = reconfiguration
        self._snapshots = snapshots
        self._staleness = staleness
        self.reads = ReadIndex(context.electorate.is_majority)
        self.proposals = Proposals(context.settings)
        self._transfer = LeadershipTransfer(context)
        self._succession = Succession(context)
        self._reading = Reading(context, self.reads)
        self.sending = Sending(context, self.reads, self._transfer)
        self._answers = Answers(
            context,
            self.reads,
            self._reading,
            self.sending,
            self._transfer,
            snapshots,
            staleness,
        )
        self.handlers = self._answers.handlers
        self.stepped_down_because = ""

    # Requests of callers

    def propose(self, data: bytes) -> tuple[int, int]:
        """Append an entry. Return its index and term; `flush` sends it.

        Raises NotLeaderError, BusyError, WriteBlockedError, or ValueError if the entry is too
        large."""
        self._check_writable()
        size = len(data)
        self.proposals.check_room(size)
        index, term = self._engine.propose(data)
        self.proposals.taken(index, size)
        return index, term

    def change_members(self, change: MembershipChange) -> tuple[int, int]:
        """Append a membership change, as `propose` appends an entry. Its result is the tuple of
        members.

        Raises NotLeaderError, WriteBlockedError, MembershipRefusedError."""
        self._check_writable()
        return self._reconfiguration.change(change)

    def read(self, done: ReadDone) -> None:
        """Ask for a linearizable read. Unless it is done at once, `flush` begins it.

        Raises NotLeaderError, or WriteBlockedError if no read is possible until a disk has room."""
        if self._engine.role is not Role.LEADER:
            raise NotLeaderError(self._engine.leader_id)
        if self.reads_wait_for_room:
            raise WriteBlockedError(WriteBlock.DISK_FULL)
        self._reading.ask(done)

    def transfer(self, target: str | None, done: TransferDone) -> str:
        """Begin a leadership transfer. Return the id of the target.

        Raises NotLeaderError, or ReplicationError if no node can take over or a transfer is under
        way."""
        why = "on request (a transfer, its removal or its shutdown)"
        return self._transfer.begin(target, self._able_to_lead(), done, why)

    def admits(self, peer_id: str, nonce: int) -> bool:
        """Return whether a member without data may follow this node (see `join_rules`).

        Its first question of a run and term appends the entry that has to be committed for that."""
        progress = self._account.while_leading()
        if progress is None or peer_id not in self._electorate.peers:
            return False
        asked, index = progress.admissions.get(peer_id, (None, 0))
        if asked == nonce:
            return index <= self._engine.commit_index
        with contextlib.suppress(WriteBlockedError):  # the member will ask again
            self._check_writable()
            index, _ = self._engine.propose(b"", NO_OP)
            progress.admissions[peer_id] = (nonce, index)
            self.flush()
        return False

    def _able_to_lead(self) -> set[str]:
        context, progress = self._context, self._account.while_leading()
        full = progress.full if progress is not None else set()
        joining, behind = self._joining.joining_peers(), context.levels.behind()
        return context.connected.difference(joining, full, behind)

    def flush(self) -> None:
        """Send the proposed entries, and begin a round for the waiting reads."""
        if self.reads.waiting:
            self._reading.begin()
        self.sending.backlog()
        if self.reads.rounds:
            self._reading.ask_all_if_late()

    @property
    def waits(self) -> bool:
        """True if this leader waits for a majority.

        `flush` must then be called every few ms, so that further followers are asked if those that
        were asked take long."""
        behind = self._engine.commit_index < self._log.last_index
        reading = bool(self.reads.rounds or self.reads.waiting)
        return self._engine.role is Role.LEADER and (behind or reading)

    @property
    def is_idle(self) -> bool:
        """True if nothing is under way, and all connected followers have been told everything."""
        if self.waits or self._transfer.under_way:
            return False
        flows, last = self._account.current().flows, self._log.last_index
        return all(
            self._engine.match_index(peer_id) == last == flows[peer_id].last_commit_sent
            for peer_id in self._context.connected
        )

    @property
    def reads_wait_for_room(self) -> bool:
        """True if a majority has no room on disk for the leader's first entry, which has to be
        committed before any read."""
        return self._reading.wait_for_room

    @property
    def write_block_reason(self) -> str | None:
        """The reason why no write is accepted, or None.

        Either the disk of this node is full, or the disks of so many followers are that the rest is
        no majority. Without the second check, callers would only notice that their writes take
        long."""
        own, progress = self._context.write_block_reason, self._account.while_leading()
        if own is not None or progress is None or not progress.full:
            return own
        able = self._context.connected.difference(progress.full)
        return None if self._electorate.is_majority(able) else WriteBlock.DISK_FULL

    def _check_writable(self) -> None:
        if self._engine.role is not Role.LEADER:
            raise NotLeaderError(self._engine.leader_id)
        if (reason := self.write_block_reason) is not None:
            raise WriteBlockedError(reason)
        if self._transfer.under_way:
            raise WriteBlockedError(WriteBlock.LEADERSHIP_TRANSFER)

    # Events

    def before_heartbeats(self) -> None:
        """Begin a round of bounded staleness, which the heartbeats of this tick can confirm."""
        progress, commit_index = self._account.current(), self._engine.commit_index
        if commit_index >= self._engine.own_term_index:  # the same condition as for reads
            progress.staleness.begin(commit_index, self._staleness, progress.last_sent())

    def tick(self, now: float) -> None:
        """Do the periodic work of a leader."""
        progress = self._account.current()
        self.sending.tick(progress, now)
        self.reads.finish()  # after a removal, no further answer may be needed, and none may come
        self._reading.begin()
        self._snapshots.tick_senders(progress, now)
        self._hand_over_if_unfit(now)
        self._transfer.advance()

    def synced(self) -> None:
        """Note that more of the log is durable here: the leader's own copy counts now."""
        if self._engine.role is Role.LEADER:
            self._engine.commit()
            self._reading.begin()
            self._transfer.advance()

    def disconnected(self, peer_id: str) -> None:
        """Note that the connection to this peer has ended while this node leads."""
        progress = self._account.current()
        progress.disconnected(peer_id)
        self._account.choose_quorum(progress)

    def role_changed(self, leader_id: str | None, *, stopped_leading: bool) -> None:
        """See `RoleListener.role_changed`."""
        if stopped_leading:
            self.stepped_down_because = self._transfer.description or self._why_deposed()
            self._context.election.stepped_down(self._context.now())
            self.reads.fail_all()
            self.proposals.clear()
            self._succession.stopped_leading()
            self._account.stop_leading()
        self._transfer.leader_is(leader_id)

    def _why_deposed(self) -> str:
        if source := self._engine.term_source:
            return f"{source} is in the later term {self._engine.term}"
        limit_s = self._context.settings.election.max_s
        heard_at, since = self._account.current().heard_at, self._context.now() - limit_s
        silent = [p for p in self._electorate.voting_peers if heard_at.get(p, since) <= since]
        return f"no majority responded for {limit_s * 1000:.0f} ms (silent: {', '.join(silent)})"

    def _hand_over_if_unfit(self, now: float) -> None:
        """Transfer leadership if another node would serve better."""
        if self._transfer.under_way:
            return
        successor = self._succession.choose(now, self._able_to_lead())
        is_full = self._context.write_block_reason is not None
        if successor is not None or (is_full and self._transfer.others_keep_more()):
            faults = self._context.health.faults.items()
            problem = ", ".join(f"{store}: {fault}" for store, fault in faults)
            why = f"because it is unhealthy ({problem or 'see its earlier warnings'})"
            why = "because its disk is full" if is_full else why
            with contextlib.suppress(ReplicationError):  # no node can take over
                self._transfer.begin(successor, self._able_to_lead(), _ignore, why)


def _ignore(leader_id: str | None) -> None:
    """Do nothing: no caller asked for the transfer."""
