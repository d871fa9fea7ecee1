"""A Raft replica without I/O: the engine and the roles around it.

Inputs are method calls (time passing, messages, connections, durability, proposals). Outputs are
calls of `ReplicaPorts`. The asyncio node and the simulator drive the same object.

The rule of durability: a message that promises something about this node's log or vote (an append
acknowledgement, a vote, a vote request) waits in the outbox until everything written before is
durable. The appends of a leader do not wait, but its own copy counts only up to what it has synced.

After an exception out of any method, the replica must not be used again.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random

from coord.replication.epoch import lineage_of
from coord.replication.messages import Message, StampGuard, check_history, check_message, is_members
from coord.replication.port import (
    DiskFault,
    Member,
    MembershipChange,
    Role,
    StateMachine,
    WriteBlock,
)
from coord.replication.raft.engine_owner import EngineOwner
from coord.replication.raft.first_contact import FirstContact
from coord.replication.raft.following import Following
from coord.replication.raft.health import StoreState
from coord.replication.raft.history import HistoryLink
from coord.replication.raft.leading import Leading
from coord.replication.raft.levels import Levels
from coord.replication.raft.log_cache import LogCache
from coord.replication.raft.membership.identity import MissingHistoryId
from coord.replication.raft.membership.join_protocol import JoinProtocol
from coord.replication.raft.membership.known_peers import KnownPeers
from coord.replication.raft.membership.reconfiguration import Reconfiguration
from coord.replication.raft.plausibility import PlausibilityCheck
from coord.replication.raft.reads.catch_up import CatchUp
from coord.replication.raft.reads.staleness import StalenessBound
from coord.replication.raft.replica_context import ReplicaContext
from coord.replication.raft.replica_ports import Boot, OwnRun, ReplicaPorts
from coord.replication.raft.role_changes import RoleChanges
from coord.replication.raft.snapshots.exchange import SnapshotExchange
from coord.replication.raft.snapshots.transfer import SnapshotWorker
from coord.replication.raft.state_check import StateCheck
from coord.replication.raft.values import ValueExchange
from coord.replication.raft.voting import Voting
from coord.replication.settings import ReplicaSettings
from coord.storage.wal import Standing


class Replica:
    """A replica of one node.

    `members` is the list in the configuration, including this node. It names the founders of a new
    cluster, and later only provides their addresses; from then on, the membership in the log and in
    snapshots counts. `levels` has the feature levels of the nodes' builds, and is maintained by
    whoever makes the connections."""

    def __init__(
        self,
        self_id: str,
        members: Sequence[Member],
        settings: ReplicaSettings,
        boot: Boot,
        machine: StateMachine,
        ports: ReplicaPorts,
        worker: SnapshotWorker,
        rng: Random,
        levels: Levels | None = None,
    ) -> None:
        owner = EngineOwner(ports, machine)
        context = ReplicaContext(self_id, members, settings, boot, ports, owner, rng, levels)
        self.context = context
        self.engine, self.log = context.engine, context.log
        self.electorate, self.account = context.electorate, context.account
        self.own_join = context.own_join
        self._recovered_index = context.log.last_index
        self.known_peers = KnownPeers(context)
        self._stamps = StampGuard({peer: number for peer, (number, _) in boot.peer_runs.items()})
        self._plausibility = PlausibilityCheck(
            context.log,
            context.outbox,
            self._stamps,
            context.electorate,
            context.own_join,
            ports.wall_ms,
        )
        nonce = rng.getrandbits(62) if boot.join_state.standing is not Standing.VOTES else 0
        self._joining = JoinProtocol(context, self.known_peers, nonce)
        self._missing_id = MissingHistoryId(context, rng)
        self._voting = Voting(context)
        self.reconfiguration = Reconfiguration(context, self.known_peers, self._joining)
        self._changes = RoleChanges(context, self.reconfiguration)
        self.staleness = StalenessBound(context.outbox, ports.real_now)
        self.catch_up = CatchUp(context)
        self.first_contact = FirstContact(context, self.catch_up)
        self.state_check = StateCheck(
            context.electorate,
            settings.state_check_s,
            machine.begin_digest,
            context.outbox,
            ports.now,
        )
        self.snapshots = SnapshotExchange(
            context,
            machine,
            worker,
            boot,
            self.state_check.state_replaced,
            self._changes.settle,
        )
        self.values, self.upkeep = self.snapshots.values, self.snapshots.upkeep
        self._log_cache = LogCache(
            self.log,
            settings.log_memory_bytes,
            boot.read_log,
            worker,
            self._commands_loaded,
            ports.failed,
        )
        self.account.is_in_memory = self._log_cache.has
        owner.may_apply = self.may_apply
        self._log_block: str | None = None
        self.health, self.vitals = context.health, context.vitals
        self._watch_stores()
        self.leading = Leading(
            context, self._joining, self.reconfiguration, self.snapshots, self.staleness
        )
        self._following = Following(
            context, self._joining, self.snapshots, self.staleness, self.catch_up, self.state_check
        )
        self._joining.admits = self.leading.admits
        self._changes.listeners = (self.snapshots, self.leading, self.known_peers)
        owner.serve(
            context.log,
            context.account,
            self.leading.sending,
            self.leading.proposals,
            self._following,
            self._voting,
            self.reconfiguration,
            self.state_check,
        )
        self.history_link = HistoryLink(context)
        self._handlers: dict[str, Callable[[str, Message], None]] = {
            **self._following.handlers,
            **self.leading.handlers,
            **self._voting.handlers,
            **self._joining.handlers,
            **self.reconfiguration.handlers,
            **self.state_check.handlers,
            **ValueExchange(context, self.values).handlers,
            **self.history_link.handlers,
            "vitals": self.vitals.receive,
        }
        # Bound once, because these run for every message or request.
        self.settle = self._changes.settle
        self.propose = self.leading.propose
        self.flush = self.leading.flush
        self.read = self.leading.read
        self.transfer = self.leading.transfer

    def _watch_stores(self) -> None:
        """Watch what the replica sees of its stores. The host adds the progress of its threads."""
        log, health = self.log, self.health
        idle, full = StoreState(), StoreState(fault=DiskFault.FULL)
        slow = StoreState(fault=DiskFault.SLOW)

        def log_and_vote() -> StoreState:
            if self._log_block is not None:
                return full
            waits = log.synced_sequence < log.write_sequence
            return StoreState(log.synced_sequence) if waits else idle

        health.watch("log", lambda: slow if self.vitals.faster_peers() else idle)
        health.watch("log", log_and_vote, vital=True)  # second, so that its fault takes precedence
        health.watch("values", lambda: full if self.values.writer.is_full else idle, vital=True)
        health.watch("snapshots", lambda: full if self.snapshots.lacks_space else idle)

    # Inputs

    def tick(self) -> None:
        """Do the periodic work. To be called about every 50 ms, or as `is_idle` says."""
        now = self.context.now()
        self._joining.tick()
        if not self.own_join.history_id:
            self._missing_id.tick()
        if self.own_join.votes:
            self._voting.tick()
        if self.engine.role is Role.LEADER:
            self.leading.before_heartbeats()
        self.engine.tick()
        if self.engine.role is Role.LEADER:
            self.leading.tick(now)
        self._log_cache.tick()
        self.snapshots.take_if_due()
        self.upkeep.tick(now, disk_is_full=self.context.write_block_reason is not None)
        self.block_writes(self._log_block)
        self.vitals.tick(now)
        if not self.first_contact.is_complete:
            self.first_contact.tick()
        self.health.tick(now, self.may_apply)
        self.known_peers.tick()
        leads = self.engine.role is Role.LEADER
        self.state_check.tick(self.engine.applied_index, self.log.last_index if leads else None)
        self.settle()

    def may_apply(self) -> bool:
        """Return False while applying has to wait for the disk."""
        return self.values.writer.has_room and self._log_cache.has(self.engine.applied_index + 1)

    def _commands_loaded(self) -> None:
        self.apply()
        if self.engine.role is Role.LEADER:
            self.flush()

    def apply(self) -> None:
        """Go on applying committed entries."""
        self.engine.apply_committed()
        self.settle()

    def receive(self, peer_id: str, raw: object) -> None:
        """Take a message of a peer.

        Raises InvalidMessageError if the message is malformed, is from another history, or has
        numbers that cannot be right. It has had no effect in that case, and its connection should
        be closed."""
        message, history_id = check_message(raw), self.own_join.history_id
        if "history" in message and message["history"] != history_id:
            check_history(message, history_id)
        if peer_id not in self.known_peers.addresses:
            return
        self._plausibility.check(peer_id, message)
        if not self._stamps.is_fresh(peer_id, message):
            self._answer_late(peer_id, message)
            return
        if not history_id:
            self._missing_id.hear(peer_id, message)
        if self.own_join.votes or self._takes(message["type"]):
            self._handlers[message["type"]](peer_id, message)
            self.settle()

    def connected(self, peer_id: str) -> None:
        """Note that messages can be sent to this peer from now on."""
        if peer_id in self.known_peers.addresses:
            self.context.connected.add(peer_id)
            self.engine.connected(peer_id)
            self._joining.connected(peer_id)
            self.reconfiguration.tell(peer_id)
            self.vitals.connected(peer_id)

    def disconnected(self, peer_id: str) -> None:
        """Note that the connection to this peer has ended. Messages in flight may be lost."""
        if peer_id not in self.context.connected:
            return
        self.context.connected.discard(peer_id)
        self.engine.disconnected(peer_id)
        if self.engine.role is Role.LEADER:
            self.leading.disconnected(peer_id)
        elif self.engine.leader_id == peer_id:
            self.engine.forget_leader()
            self.context.election.lost_leader(self.context.now())
        self.settle()

    def refused(self, peer_id: str, fields: object) -> None:
        """Take the answer of a peer that does not know this node and names the members."""
        if is_members(fields) and fields["index"] <= self._plausibility.index_limit():
            self.reconfiguration.refused(peer_id, fields)

    def called(self, peer_id: str, address: str) -> None:
        """Note that an unknown node, which is not new itself, has dialled this one. `address` is
        that of its `OwnRun`."""
        self.known_peers.called(peer_id, address)

    def heard_epoch(self, epoch: str) -> None:
        """Take the answer of a peer that has refused this node because of its epoch."""
        self._joining.heard_epoch(epoch)

    def synced(self, sequence: int) -> None:
        """Note that all write operations up to `sequence` are durable."""
        self.log.mark_synced(sequence)
        self.context.outbox.release(sequence)
        if not self.own_join.votes:
            self._joining.advance()
        self.leading.synced()
        self.settle()

    def sync_took(self, took_s: float, lag_s: float) -> None:
        """See `SyncTimes.observe`. A copy of the state would slow down any other leader too, but
        it does not excuse a disk that was slow before."""
        leading = self.account.while_leading()
        sends_snapshot = leading is not None and bool(leading.snapshots)
        copies = self.snapshots.is_taking or sends_snapshot or self.vitals.is_backing_up()
        self.vitals.syncs.observe(took_s, lag_s, is_copying=copies and not self.health.is_slow)

    def vote_stored(self, sequence: int) -> None:
        """Note that the vote written as `sequence` is durable. It may overtake writes that wait for
        room on the disk."""
        self.log.mark_vote_stored(sequence)
        self.context.outbox.release_votes()

    def block_writes(self, reason: str | None) -> None:
        """Note why this node's log takes no writes, or None if it takes them again. A full value
        store blocks writes too."""
        self._log_block = reason
        store_block = WriteBlock.DISK_FULL if self.values.writer.is_full else None
        self.context.write_block_reason = reason or store_block

    def change_members(self, change: MembershipChange) -> tuple[int, int]:
        """See `Leading.change_members`. `flush` sends it."""
        appended = self.leading.change_members(change)
        self.settle()
        return appended

    def step_background(self) -> float:
        """Do a slice of the work that is not urgent: a snapshot or a digest.

        Return how long to rest before the next slice, as a multiple of the time that this one took,
        or 0 if there is nothing more to do."""
        if self.snapshots.step():
            return self.snapshots.rest
        return self.state_check.rest if self.state_check.step() else 0.0

    # Properties

    @property
    def role(self) -> Role:
        """The Raft role; LEARNER unless this node may vote."""
        return self.context.role

    @property
    def is_idle(self) -> bool:
        """True if a tick for each `idle_heartbeat_s` is enough, until the next input."""
        context = self.context
        if self.engine.applied_index < self.log.last_index or not self.own_join.votes:
            return False
        if self.engine.role is Role.LEADER:
            return self.leading.is_idle
        return context.election.silence_s(context.now()) < 2 * context.settings.idle_heartbeat_s

    def age_ms(self) -> int | None:
        """Return the maximum age of the applied state, or None if nothing is known about it yet."""
        return self.staleness.age_ms(self.engine.applied_index)

    @property
    def own_run(self) -> OwnRun:
        """The present run of this node, without its id."""
        boot_id, own = self.context.outbox.boot_id, self.own_join
        members = self.electorate.membership if own.votes else self.context.seeds
        entry = members.find(self.electorate.self_id)
        return OwnRun(
            boot_id,
            is_new=not own.follows,
            lineage=lineage_of(own.stored),
            recovered_index=self._recovered_index,
            address="" if entry is None else entry.peer_address,
            history_id=own.history_id,
        )

    # Messages that are not accepted

    def _takes(self, kind: str) -> bool:
        """Return whether a node that does not vote yet accepts this message type."""
        if kind in ("vitals", *self._joining.handlers, *self.reconfiguration.handlers):
            return True
        return self.own_join.follows and kind not in self._voting.handlers

    def _answer_late(self, peer_id: str, message: Message) -> None:
        """Tell a peer from which number it has to count its runs.

        A node that lost its data counts its runs from its wall clock, which may be wrong. Without
        this answer, its messages would be ignored."""
        known = self._stamps.boot_of(peer_id)
        if message["type"] == "introduce" and message["boot"] < known:
            outbox = self.context.outbox
            outbox.transmit(peer_id, outbox.make("behind", known=known))
