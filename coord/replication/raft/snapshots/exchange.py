"""The snapshots of a replica: when to take one, which part of the log it replaces, how to send it
to followers, and how to install a received one."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from coord.common.durations import backoff
from coord.replication.background import AWAITED, UNHURRIED
from coord.replication.membership import encode_members
from coord.replication.messages import Message
from coord.replication.port import DiskFault, Role, StateMachine
from coord.replication.raft.progress import LeaderProgress
from coord.replication.raft.replica_context import ReplicaContext
from coord.replication.raft.replica_ports import Boot
from coord.replication.raft.snapshots.loading import load
from coord.replication.raft.snapshots.lull import Lull
from coord.replication.raft.snapshots.transfer import (
    SnapshotReceiver,
    SnapshotSender,
    SnapshotTaker,
    SnapshotWorker,
    meta_of,
)
from coord.replication.raft.snapshots.values import SnapshotValues
from coord.replication.raft.snapshots.wiping import Wipe
from coord.replication.recovery import BASE_COMMAND, membership_of
from coord.storage.wal import DiskFullError, SnapshotMeta, SnapshotRejectedError, SnapshotStore

FEWEST_ENTRIES = 10_000  # between two snapshots, however small the state
REPLAY_COST = 4  # applying a byte of the log takes at least as long as writing this many of state
CATCHING_UP_ENTRIES = 1_000  # with more to apply, a node is catching up
SMALL_STATE_BYTES = 1 << 20  # written too quickly to wait for a turn
LOG_PER_STATE = 16  # the assumed ratio of their sizes, before the first snapshot
OVERDUE = 1.5  # times `snapshot_bytes`: with that much new log, a node stops waiting for its turn
RETRY_S = 1.0  # after the first failed attempt; doubled after each further one
MAX_RETRY_S = 300.0
MAX_FULL_RETRY_S = 30.0  # after a full disk: room can appear at any time
SNAPSHOT_FAILED = "SNAPSHOT_FAILED"
LOG_TOO_LARGE = "LOG_TOO_LARGE"


class SnapshotExchange:
    """The snapshot role of a replica.

    `latest` is the newest durable snapshot. `state_replaced(index)` reports that a snapshot was
    installed. `settle()` is called after work that was done outside of a call into the replica."""

    def __init__(
        self,
        context: ReplicaContext,
        machine: StateMachine,
        worker: SnapshotWorker,
        boot: Boot,
        state_replaced: Callable[[int], None],
        settle: Callable[[], None],
    ) -> None:
        self._settings = context.settings
        self._ports = context.ports
        self._outbox = context.outbox
        self._engine = context.engine
        self._log = context.log
        self._account = context.account
        self._connected = context.connected
        self._context = context
        self._turns = context.turns
        self._health = context.health
        self._machine = machine
        self._worker = worker
        self._state_replaced = state_replaced
        self._settle = settle
        self.latest = boot.snapshot
        self._loaded_bytes = boot.snapshot_bytes  # of the last snapshot that it read or received
        self.wipe: Wipe | None = None
        self._compacted = (self._engine.commit_index, 0)  # index, and bytes of the log up to it
        self._values = SnapshotValues(machine, context.now)
        self.values, self.upkeep = self._values.values, self._values.upkeep
        self._taker = SnapshotTaker(
            worker, self._taken, self._given_up, context.ports.failed, self.values.writer.sync
        )
        self._lull = Lull()
        self._stored_bytes = 0  # of values, as of the last snapshot
        self._failures = 0  # attempts since the last successful snapshot
        self._retry_at = 0.0
        self._found_no_space = False  # in the last attempt
        self.problem = ""  # reason why the last attempt failed, or ""
        self._receiver = SnapshotReceiver(
            worker, self._answer, self._load_received, context.ports.failed
        )
        self._sending_from: str | None = None  # the leader that sends a snapshot
        self._installing: SnapshotMeta | None = None  # received, and not in place yet
        self._fetching = False  # its values

    # Taking snapshots

    @property
    def is_taking(self) -> bool:
        return self._taker.busy

    def take_if_due(self) -> None:
        """Begin to take a snapshot if enough has been written since the last one, or if it would
        free the space of values, once it is this node's turn."""
        leading = self._account.while_leading()
        sent = [sender.meta.index for sender in leading.snapshots.values()] if leading else []
        self._values.sending(sent)
        now = self._ports.now()
        is_free = self._is_free(now)
        is_wanted = is_free and self._is_wanted()
        estimate = self._taker.bytes_taken or self._log.size_bytes // LOG_PER_STATE
        is_large = max(estimate, self._loaded_bytes) >= SMALL_STATE_BYTES
        keeps_turn = self.is_taking and (is_large or self._turns.is_asking)
        is_asking = keeps_turn or (is_wanted and is_large)
        self._turns.tick(now, is_asking=is_asking, leads=leading is not None)
        if not is_free:
            return
        if is_wanted and (not is_large or self._is_urgent() or self._turns.may_begin(now)):
            self.take()
        elif self.wipe is not None and not self.wipe.is_done:
            self.wipe.advance(self.latest.index if self.latest else 0, self.take, self._purge_older)
        elif self._values.may_collect and self.upkeep.wants_purge and not sent:
            self._worker.run(lambda store: store.purge(1), self._purged)

    def _is_free(self, now: float) -> bool:
        if self._taker.busy or self._sending_from is not None or self._installing is not None:
            return False
        return not self._failures or now >= self._retry_at

    def _is_wanted(self) -> bool:
        entries = self._engine.applied_index - self._compacted[0]
        is_wiping = self.wipe is not None and not self.wipe.is_done  # it takes its own snapshots
        frees_values = not is_wiping and self._values.may_collect and self.upkeep.wants_snapshot
        return entries > 0 and (self._is_due(entries) or frees_values)

    def _is_urgent(self) -> bool:
        """Return whether waiting could prolong an alarm, or fill the disk."""
        grown_bytes = self._log.size_bytes - self._compacted[1]
        is_overdue = grown_bytes >= OVERDUE * self._settings.snapshot_bytes
        faults = set(self._health.faults.values()) - {DiskFault.SLOW}
        return is_overdue or bool(self.alarms or faults)

    def _purge_older(self, done: Callable[[], None]) -> None:
        """Delete all but the latest snapshot, including the part of an abandoned transfer."""

        def purged(result: Any) -> None:
            self._purged(result)
            if not isinstance(result, BaseException):
                done()

        self._note_compacted(self._compacted[0])
        self._receiver.abandon()
        self._worker.run(lambda store: store.purge(1), purged)

    def _purged(self, result: Any) -> None:
        if isinstance(result, BaseException):
            self._ports.failed(result)
        else:
            self._values.purged()

    def _is_due(self, entries: int) -> bool:
        if entries >= self._settings.snapshot_entries:
            return True
        grown_bytes = self._log.size_bytes - self._compacted[1]
        if self._is_in_lull(grown_bytes):
            return True
        if not self._is_worth_it(entries, grown_bytes):
            return False
        # Entries that are not applied yet, as after a restart, would not be in a snapshot taken
        # now.
        grown_bytes -= self._log.bytes_after(self._engine.applied_index)
        return self._is_worth_it(entries, grown_bytes)

    def _is_in_lull(self, grown_bytes: int) -> bool:
        """Values count too, because the entries that seal journals are small but slow to replay."""
        written = grown_bytes + self.values.writer.written_bytes - self._stored_bytes
        return (
            self._lull.has_begun(self._ports.now(), written, is_retry=self._failures > 0)
            and self._log.last_index - self._engine.applied_index <= CATCHING_UP_ENTRIES
            and written * REPLAY_COST >= self._taker.bytes_taken
        )

    def _is_worth_it(self, entries: int, grown_bytes: int) -> bool:
        return grown_bytes >= self._settings.snapshot_bytes or self._is_cheap(entries, grown_bytes)

    def _is_cheap(self, entries: int, grown_bytes: int) -> bool:
        """Return whether writing the state costs less than applying the log again after a restart.

        A node that replays a long log is of little use, and slow to lead. While it does, a snapshot
        would only delay it, and be outdated when it has caught up."""
        fewest = max(FEWEST_ENTRIES, self._settings.snapshot_entries // 10)
        fewest = self._settings.cheap_snapshot_entries or fewest
        if (
            entries < fewest
            or self._log.last_index - self._engine.applied_index > CATCHING_UP_ENTRIES
        ):
            return False
        return grown_bytes * REPLAY_COST >= self._taker.bytes_taken

    def take(self) -> None:
        """Begin to take a snapshot of the applied state. Not allowed while one is being taken."""
        index = self._engine.applied_index
        try:
            source = self._values.begin_snapshot()
        except Exception as error:
            self._given_up(error)
            return
        meta = SnapshotMeta(
            index=index,
            term=self._log.term_at(index) or 0,
            prev_index=index - 1,
            prev_term=self._log.term_at(index - 1) or 0,
            members=self._members_at(index),
            created_wall_ms=self._ports.wall_ms(),
        )
        self._taker.begin(meta, source)

    @property
    def alarms(self) -> list[str]:
        """The present alarms, as words for programs. `problem` describes them for people."""
        alarms = [SNAPSHOT_FAILED] if self._failures else []
        return [*alarms, LOG_TOO_LARGE] if self.log_is_too_large else alarms

    @property
    def lacks_space(self) -> bool:
        """True while a snapshot is being retried because the disk was full."""
        return self._found_no_space and (self._taker.busy or self._ports.now() < self._retry_at)

    @property
    def why_nothing_grows(self) -> str | None:
        """The reason why the state may not grow until the log has shrunk, or None."""
        return LOG_TOO_LARGE if self.log_is_too_large else None

    @property
    def log_is_too_large(self) -> bool:
        """True if only writes that do not make the state larger are accepted.

        The log stays on disk until a snapshot replaces it."""
        return self._log.size_bytes >= self._settings.max_log_bytes

    @property
    def rest(self) -> float:
        """The rest after a slice, as a multiple of the time that the slice took.

        After a failed attempt, a snapshot may use more of the node's time, so that less changes
        while it is taken."""
        return AWAITED if self._failures else UNHURRIED

    def _given_up(self, error: BaseException) -> None:
        """Schedule another attempt. The log stays as it is."""
        longest_s = MAX_FULL_RETRY_S if isinstance(error, DiskFullError) else MAX_RETRY_S
        wait_s = backoff(RETRY_S, longest_s, self._failures)
        self._failures += 1
        self._found_no_space = isinstance(error, DiskFullError)
        self._retry_at = self._ports.now() + wait_s
        why = str(error) or type(error).__name__
        self.problem = (
            f"snapshot attempt {self._failures} failed: {why}; the log keeps all entries, and the "
            f"next attempt is in {wait_s:.0f} s"
        )

    def _succeeded(self) -> None:
        self._failures = 0
        self._found_no_space = False
        self.problem = ""

    def _members_at(self, index: int) -> bytes:
        """Return the encoded members as of `index`, or b"" if they were never changed."""
        membership = self._log.memberships.at(index)
        return encode_members(membership.members) if membership.index else b""

    def step(self) -> bool:
        """Do a slice of taking a snapshot. Return True if there is more to do at once."""
        return self._taker.step()

    def _taken(self, meta: SnapshotMeta) -> None:
        self._succeeded()
        self._turns.release()
        self._loaded_bytes = 0  # the taker has a newer size
        self._values.published(meta.index, is_state=True)
        if self.latest is None or meta.index > self.latest.index:
            self.latest = meta
        self._compact(meta.index)

    def _compact(self, index: int) -> None:
        """Drop the entries that the snapshot covers, except for a tail for peers that are a little
        behind, and a longer one for peers that are catching up. Both are bounded in bytes, so that
        large entries cannot keep the log from shrinking."""
        settings, log = self._settings, self._log
        tail = max(index - settings.keep_entries, log.start_of_tail(settings.snapshot_bytes // 2))
        needed = [sender.meta.index for sender in self._account.current().snapshots.values()]
        needed += map(self._engine.match_index, self._account.catching_up())
        oldest = log.start_of_tail(settings.max_log_bytes // 2) if needed else index
        keep_from = min([index, tail, *[one for one in needed if one >= oldest]])
        if self._log.term_at(keep_from) is not None:
            self._log.drop_before(keep_from)
        self._note_compacted(index)

    def _note_compacted(self, index: int) -> None:
        size = self._log.size_bytes - self._log.bytes_after(index)
        self._compacted = (index, size)
        self._stored_bytes = self.values.writer.written_bytes

    # Sending snapshots

    def tick_senders(self, progress: LeaderProgress, now: float) -> None:
        """Begin the transfers that were requested, and go on with those in progress."""
        for peer_id in sorted(progress.wants_snapshot):
            if self.latest is not None and peer_id in self._connected:
                progress.snapshots.setdefault(peer_id, self._new_sender(peer_id, self.latest))
        progress.wants_snapshot.clear()
        for peer_id, sender in sorted(progress.snapshots.items()):
            # Once the log has moved past a snapshot, a newer one is needed anyway. A transfer that
            # is stuck must not pin values for good.
            if sender.gone or sender.meta.index < self._log.first_index:
                del progress.snapshots[peer_id]
            else:
                sender.tick(now)

    def _new_sender(self, peer_id: str, meta: SnapshotMeta) -> SnapshotSender:
        settings = self._settings
        term = self._engine.term

        def send(fields: dict[str, Any]) -> None:
            if self._engine.role is Role.LEADER and self._engine.term == term:
                self._outbox.transmit(peer_id, self._outbox.make("snapshot", **fields))

        return SnapshotSender(
            self._worker,
            send,
            meta,
            settings.snapshot_chunk_bytes,
            settings.snapshot_bytes_per_s,
            settings.snapshot_resend_s,
        )

    def acknowledged(self, progress: LeaderProgress, peer_id: str, message: Message) -> bool:
        """Note that the peer answered a piece. Return True if it now has the whole snapshot and
        needs the entries that follow."""
        sender = progress.snapshots.get(peer_id)
        if sender is None:
            return False
        if (message["index"], message["snapshot_term"]) != (sender.meta.index, sender.meta.term):
            return False
        if not message["done"]:
            sender.acknowledged(message["offset"], self._ports.now())
            return False
        del progress.snapshots[peer_id]
        progress.flows[peer_id].lost()
        next_index = max(sender.meta.index, self._engine.match_index(peer_id)) + 1
        self._engine.receive_ack(peer_id, next_index, success=False, reset=True)
        return True

    # Receiving snapshots

    def receive(self, peer_id: str, message: Message) -> None:
        """Take a piece of a snapshot from the current leader."""
        self._sending_from = peer_id
        if self._fetching and self._installing is not None:
            if self._receiver.holds(message):
                self._answer(self._installing, message["size"])
                return
            self._give_up_installing()
        if self._installing is not None:
            return  # a piece that was resent; the answer follows once the state is in place
        if message["index"] <= self._engine.commit_index:
            self._receiver.abandon()
            self._finish_receiving(meta_of(message))
        else:
            self._receiver.receive(message)

    def role_changed(self, leader_id: str | None, *, stopped_leading: bool) -> None:
        """Forget the transfer if another node leads now: only the snapshot of the current leader
        matters."""
        if leader_id != self._sending_from:
            self._sending_from = None
            if self._fetching:
                self._give_up_installing()

    def _answer(self, meta: SnapshotMeta, offset: int, done: bool = False) -> None:
        if self._sending_from is not None:
            ack = self._outbox.make(
                "snapshot_ack",
                index=meta.index,
                snapshot_term=meta.term,
                offset=offset,
                done=done,
            )
            self._outbox.transmit(self._sending_from, ack)

    def _finish_receiving(self, meta: SnapshotMeta) -> None:
        self._answer(meta, 0, done=True)
        self._sending_from = None

    def _load_received(self, meta: SnapshotMeta) -> None:
        """Build the state of a received snapshot, which shows the values that it needs. If the log
        has come as far by itself, the state stays."""
        if meta.index <= self._engine.commit_index:
            self._receiver.abandon()
            self._finish_receiving(meta)
            return
        self._taker.cancel()
        self._installing = meta
        keys: list[bytes] = []

        def build(store: SnapshotStore) -> Callable[[], None]:
            return load(self._machine, store, meta, self._receiver.read_chunks(), keys.extend)

        self._worker.run(build, lambda loaded: self._fetch_values(meta, loaded, keys))

    def _fetch_values(self, meta: SnapshotMeta, loaded: Any, keys: list[bytes]) -> None:
        def fetched(error: BaseException | None) -> None:
            self._fetching = False
            if error is None:
                self._receiver.commit(lambda is_durable: self._install(meta, loaded, is_durable))
            else:
                self._give_up_installing()

        if isinstance(loaded, SnapshotRejectedError) or (keys and self._sending_from is None):
            self._give_up_installing()
        elif isinstance(loaded, BaseException):
            self._ports.failed(loaded)
        else:
            self._fetching = True
            if keys:
                self._answer(meta, self._receiver.size)
            self._values.receive(keys, self._sending_from or "", fetched)

    def _give_up_installing(self) -> None:
        """Discard the received snapshot. The leader's next piece starts the transfer again."""
        self._installing, self._fetching = None, False
        self._receiver.abandon()
        self.upkeep.end_import(published=False)

    def _install(self, meta: SnapshotMeta, loaded: Callable[[], None], is_durable: bool) -> None:
        if not is_durable:
            self._give_up_installing()
            return
        self._installing = None
        self._values.published(meta.index, is_state=meta.index > self._engine.commit_index)
        if meta.index > self._engine.commit_index:
            loaded()
            if self._log.term_at(meta.index) != meta.term:
                base = (BASE_COMMAND, meta.index, meta.term)
                self._log.reset_to(base, membership_of(meta, self._context.first))
            self._engine.snapshot_installed(meta.index)
            self.latest, self._loaded_bytes = meta, self._receiver.size
            self._succeeded()
            self._note_compacted(meta.index)
            self._state_replaced(meta.index)
            self._ports.applied_by_snapshot(meta.index)
        self._finish_receiving(meta)
        self._settle()
