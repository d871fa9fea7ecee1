"""A simulated node of the product.

It runs the real replica, filter, engine, WAL, vote file, snapshot store and state machine on a
simulated disk. The only difference from a real node is that the simulator drives it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, cast

from chaos.sim.clock import SimClock
from chaos.sim.disk import SimDisk, SimulatedCrash
from chaos.sim.links import REDIAL_S
from chaos.sim.nodes.base import DIRECTORY, Entry, NodeWatcher, SimNode, member_of
from chaos.sim.nodes.scheduler import SimOutcome
from chaos.sim.nodes.segments import SimSegments
from chaos.sim.nodes.service import THE_PRODUCT, SimBuild
from chaos.sim.nodes.value_store import STALL_STEP_S, SimValueStore, StoreJobs
from chaos.sim.plan import SimPlan
from coord.core.batch import Applied
from coord.replication.host.boot import OpenStorage, open_storage
from coord.replication.membership import Membership
from coord.replication.messages import OtherHistoryError
from coord.replication.peers.handshake import Hello, RefusedError, check_hello
from coord.replication.port import (
    Member,
    MembershipChange,
    OutcomeUnknownError,
    ReplicationError,
    Role,
)
from coord.replication.raft.levels import Levels
from coord.replication.raft.replica import Replica
from coord.replication.raft.snapshots.loading import restore
from coord.replication.raft.vitals.exchange import INTERVAL_S
from coord.replication.settings import ReplicaSettings
from coord.replication.storage.writes import WriteOp
from coord.storage.wal import DiskFullError, SnapshotMeta, SnapshotStore, SnapshotWriter, VoteFile
from coord.storage.wal.vote import COPY_BYTES, Vote

SEGMENT_BYTES = 4096
DISK_RETRY_S = 0.2
JOB_S = 0.0005
SLOW_SYNC_S = 0.4
LOG_MEMORY_BYTES = 24_000  # in runs with values
SETTINGS = ReplicaSettings(
    snapshot_chunk_bytes=700, state_check_s=0.7, bootstrap_wait_s=1.5 * REDIAL_S
)


class _Replica(Replica):
    """Applying takes no simulated time, so a long replay is a pause."""

    def may_apply(self) -> bool:
        node = cast("HardenedNode", self.context.ports)
        return not node.store_faults.hits("long_replay") and super().may_apply()


class HardenedNode(SimNode):
    """A simulated node that runs the real replication."""

    def __init__(
        self,
        node_id: str,
        plan: SimPlan,
        clock: SimClock,
        watcher: NodeWatcher,
        build: SimBuild = THE_PRODUCT,
    ) -> None:
        super().__init__(node_id, plan, clock, watcher, build)
        self.replica: Replica | None = None
        self.settings = replace(
            SETTINGS,
            election=replace(SETTINGS.election, promise_s=plan.lease_s),
            snapshot_chunk_bytes=plan.chunk_bytes,
            batch_bytes=plan.batch_bytes,
            max_in_flight_bytes=plan.batch_bytes * 4,
            # below the limit in flight, so that runs reach it
            max_unsynced_bytes=plan.batch_bytes * 3,
            snapshot_entries=plan.snapshot_entries,
            keep_entries=plan.keep_entries,
            max_pending_entries=plan.max_pending,
        )
        if plan.values or plan.large:
            self.settings = replace(self.settings, log_memory_bytes=LOG_MEMORY_BYTES)
        if plan.has("handover") or plan.has("bad-stores"):
            self.settings = replace(self.settings, replay_entries=10)
        self.value_store = self._new_value_store()
        self.dies_at_values: int | None = None  # after so many more answers with values
        self.prepares_transfer = False  # until it tells the target to take over
        self._storage: OpenStorage | None = None
        self._queue: deque[tuple[int, WriteOp]] = deque()
        self._writing = False
        self._pending: dict[int, tuple[int, SimOutcome]] = {}
        self._flush_scheduled = False
        self._levels = Levels(plan.level)
        self._readers: list[tuple[int, Callable[[bool], None]]] = []
        self.seeds = tuple(sorted({*plan.node_ids, node_id}))  # the members in its configuration
        # Whether its disk has the permission to found a cluster. A real file would shift the
        # numbers of the disk operations at which faults happen.
        self.may_found = node_id in plan.node_ids

    # Lifecycle

    def _boot(self) -> None:
        assert self.service is not None
        self._queue.clear()
        self._writing = False
        self._flush_scheduled = False
        self._levels = Levels(self.plan.level)
        self._storage = storage = open_storage(
            DIRECTORY,
            "sim",
            self.node_id,
            wall_ms=self.wall_ms(),
            incarnation=self.run,
            fs=self.disk,
            segment_bytes=SEGMENT_BYTES,
            reserve_bytes=SEGMENT_BYTES // 8,
            memory_bytes=self.settings.log_memory_bytes // 2,
        )
        places = (DIRECTORY, f"{DIRECTORY}/journal")
        self.watcher.node_recovered(self, [one for at in places for one in self.disk.at_stake(at)])
        host = self.service.host
        store = self.value_store.start()
        host.values.inventory.add_stored(store.keys())
        hits = self.store_faults.hits
        self._add_space_faults(storage.snapshots)
        values = StoreJobs(self, store, lambda: self.sync_delay_s, lambda: hits("values_stall"))
        snapshots = StoreJobs(
            self, storage.snapshots, lambda: JOB_S, lambda: hits("snapshots_stall")
        )
        host.values.attach(store, values, self.fail)
        if storage.boot.snapshot is not None:
            restore(host, storage.snapshots, storage.boot.snapshot)
            self.watcher.node_restored(self, storage.boot.snapshot.index)
        # Just after a snapshot, the log has too few entries to count as a long replay by itself.
        replays = self._sim_clock.now < self.store_faults.until.get("long_replay", 0.0)
        self.replica = _Replica(
            self.node_id,
            tuple(map(member_of, self.seeds)),
            replace(self.settings, replay_entries=0) if replays else self.settings,
            replace(storage.boot, may_found=self.may_found),
            host,
            self,
            snapshots,
            self._rng,
            self._levels,
        )
        self.replica.health.watch("values", values.state, vital=True)
        self.replica.health.watch("snapshots", snapshots.state)
        self.replica.health.watch("history", self.store_faults.history)
        self.service.clock.peers = self.replica.vitals.clock
        self._probe_ports()

    def _probe_ports(self) -> None:
        if (replica := self.replica) is not None:
            for peer_id in sorted(replica.context.connected):
                replica.vitals.probed(peer_id, reached=self.watcher.port_is_open(peer_id))
            self.later(INTERVAL_S, self._probe_ports)

    def _add_space_faults(self, snapshots: SnapshotStore) -> None:
        hits, begin = self.store_faults.hits, snapshots.begin

        def begin_unless_full(meta: SnapshotMeta) -> SnapshotWriter:
            if hits("snapshots_full"):
                raise DiskFullError(DIRECTORY)
            return begin(meta)

        snapshots.begin = begin_unless_full  # type: ignore[method-assign]
        self.value_store.is_full = lambda: hits("values_full")

    def _stop(self) -> None:
        self.replica = None
        self._storage = None
        self.prepares_transfer = False
        self._pending.clear()
        self._readers.clear()

    def tick(self) -> None:
        replica = self._up()
        replica.tick()
        replica.step_background()

    def receive(self, peer_id: str, message: Any) -> None:
        if self.dies_at_values is not None and message["type"] == "values":
            self.dies_at_values -= 1
            if self.dies_at_values < 0:
                self.dies_at_values, self.power_at_write = None, True
                raise SimulatedCrash("while values were fetched")
        try:
            self._up().receive(peer_id, message)
        except OtherHistoryError:  # a real node closes the connection
            self.peers_changed({})

    def lose_disk(self) -> None:
        super().lose_disk()
        self.may_found = False
        self.value_store = self._new_value_store()

    def _new_value_store(self) -> SimValueStore | SimSegments:
        return (SimSegments if self.plan.has("segments") else SimValueStore)(self.disk)

    def heal(self) -> None:
        super().heal()
        self.dies_at_values, self.value_store.crash_in = None, ""

    def connected(self, peer_id: str) -> None:
        self._levels.heard(peer_id, self.plan.level)
        self.guard(lambda: self._up().connected(peer_id))

    def disconnected(self, peer_id: str) -> None:
        self.guard(lambda: self._up().disconnected(peer_id))

    def refuses(self, peer: HardenedNode) -> bool:
        """Return whether both nodes run, and this one refuses the other's handshake."""
        if self.replica is None or peer.replica is None:
            return False
        own, other = self.replica.own_run, peer.replica.own_run
        hello = Hello("sim", peer.node_id, self.node_id, other.boot_id, history_id=other.history_id)
        try:
            check_hello(hello, "sim", self.node_id, own.lineage, own.history_id)
        except RefusedError:
            return True
        return False

    def call(self, peer: SimNode) -> None:
        assert isinstance(peer, HardenedNode)
        own, other = self._up().own_run, peer._up()
        foundings = {own.history_id, other.own_run.history_id} - {""}
        if not own.is_new and len(foundings) <= 1:
            peer.guard(lambda: other.called(self.node_id, own.address))
        if peer.alive and not peer.knows(self.node_id):
            farewell = other.reconfiguration.farewell()
            self.guard(lambda: self._up().refused(peer.node_id, farewell))

    def _up(self) -> Replica:
        assert self.replica is not None
        return self.replica

    # For the service

    def leads(self) -> bool:
        return self.replica is not None and self.replica.engine.role is Role.LEADER

    def has_lease(self) -> bool:
        return self.leads() and self._up().account.current().lease.holds()

    def leader_hint(self) -> str | None:
        return self.replica.engine.leader_id if self.replica is not None else None

    def propose(self, data: bytes) -> SimOutcome:
        index, term = self._up().propose(data)
        self.stamped(data)  # not if it was refused
        outcome = self.scheduler.create_future()
        self._pending[index] = (term, outcome)
        if not self._flush_scheduled:  # send all proposals of one turn together
            self._flush_scheduled = True
            self.scheduler.call_soon(self._flush_proposed)
        return outcome

    def _flush_proposed(self) -> None:
        self._flush_scheduled = False
        self.flush()

    @property
    def write_block_reason(self) -> str | None:
        return self._up().leading.write_block_reason

    @property
    def growth_block_reason(self) -> str | None:
        return self._up().snapshots.why_nothing_grows

    @property
    def has_unapplied_data(self) -> bool:
        replica = self._up()
        return replica.log.has_data_after(replica.engine.applied_index)

    @property
    def member_levels(self) -> dict[str, int | None]:
        return self._levels.of(self.node_id, self.members)

    def require_level(self, level: int) -> None:
        self._levels.require(level)

    @property
    def membership_now(self) -> dict[str, Member]:
        return {member.node_id: member for member in self.membership.members}

    def barrier(self, done: Callable[[bool], None]) -> None:
        asked_at = self._sim_clock.now

        def answer(allowed: bool) -> None:
            self.watcher.node_reads(self, asked_at)
            done(allowed)

        def confirmed(index: int | None) -> None:
            if index is None:
                done(False)
            elif self._up().engine.applied_index >= index:
                answer(True)
            else:
                self._readers.append((index, answer))

        try:
            self._up().read(confirmed)
        except ReplicationError:  # it waits for space on the disks
            done(False)

    def flush(self) -> None:
        self._up().flush()

    def machine_restored(self) -> None:
        if self.replica is not None and (meta := self.snapshot_store.latest()) is not None:
            self.watcher.node_installs(self, meta.index, meta.term)

    def send(self, peer_id: str, message: dict[str, Any]) -> bool:
        is_sent = super().send(peer_id, message)
        if is_sent and message["type"] == "timeout_now":
            self.prepares_transfer = False
        return is_sent

    def transfer(self, target: str | None = None) -> None:
        def ended(leader_id: str | None) -> None:
            if leader_id is None:
                self.prepares_transfer = False

        def begin() -> None:
            before, self.prepares_transfer = self.prepares_transfer, True
            try:
                self._up().transfer(target, ended)
            except ReplicationError:
                self.prepares_transfer = before

        self.guard(begin)

    def change_members(self, change: MembershipChange) -> tuple[bool, str]:
        """Begin a membership change. Return whether it began, and the reason if it did not."""

        def begin() -> tuple[bool, str]:
            try:
                self._up().change_members(change)
                self._up().flush()
            except ReplicationError as error:
                return False, str(error)
            return True, ""

        return self.guard(begin) or (False, "")

    # ReplicaPorts

    def now(self) -> float:
        return self.clock.now()

    def real_now(self) -> float:
        return self.clock.now()

    def write(self, sequence: int, operation: WriteOp) -> None:
        self._queue.append((sequence, operation))
        if not self._writing:
            self._writing = True
            self.later(self._rng.random() * self.sync_delay_s, self._write)

    def applied(self, index: int, term: int, result: object) -> None:
        if not isinstance(result, Applied):
            self.watcher.node_reconfigured(self, index, term, cast("tuple[Member, ...]", result))
            return
        pending = self._pending.pop(index, None)
        if pending is not None:
            proposed_term, outcome = pending
            if proposed_term == term:
                self.watcher.node_acknowledges(self, index, term)
                outcome.set_result(result)
            else:
                outcome.set_exception(OutcomeUnknownError("another entry took its place"))
        if self._readers:
            self._wake_readers(index)

    def applied_by_snapshot(self, index: int) -> None:
        self.watcher.node_restored(self, index)
        self._give_up_proposals(None, "a snapshot replaced the log")
        self._wake_readers(index)

    def changed(self) -> None:
        """React to a change of role, term, leader or members. A node that lost leadership no longer
        learns the outcome of its pending proposals."""
        if self.replica is None or self.service is None:
            return
        engine = self.replica.engine
        self.watcher.node_changed(self)
        self.prepares_transfer &= self.leads()
        leads_term = engine.term if engine.role is Role.LEADER else None
        self._give_up_proposals(leads_term, "leadership was lost")
        self.service.leadership_changed()

    def _give_up_proposals(self, but_of_term: int | None, why: str) -> None:
        """Fail pending proposals with an unknown outcome, because this node will not learn it."""
        for index in [i for i, (term, _) in self._pending.items() if term != but_of_term]:
            _, outcome = self._pending.pop(index)
            outcome.set_exception(OutcomeUnknownError(why))

    def peers_changed(self, addresses: Mapping[str, str]) -> None:
        self.later(0, lambda: self.watcher.node_peers_changed(self))

    def failed(self, error: BaseException) -> None:
        self.fail(error)

    def _wake_readers(self, applied: int) -> None:
        ready = [done for index, done in self._readers if index <= applied]
        self._readers = [reader for reader in self._readers if reader[0] > applied]
        for done in ready:
            done(True)

    # The disk

    def _write(self) -> None:
        self.guard(self._carry_out)

    def _carry_out(self) -> None:
        assert self._storage is not None
        try:
            done = self._storage.writer.carry_out(self._queue)
        except DiskFullError:
            vote = self._storage.writer.store_vote_ahead(self._queue)
            self._storage.writer.sync()
            self._up().block_writes("DISK_FULL")
            self._up().vote_stored(vote)
            self.later(DISK_RETRY_S, self._write)
            return
        self._up().block_writes(None)
        delay_s = self.sync_floor_s + (self.sync_delay_s - self.sync_floor_s) * self._rng.random()
        if self.store_faults.hits("log_slow"):
            delay_s += SLOW_SYNC_S
        began = self.now()
        self.later(delay_s, lambda: self.guard(lambda: self._sync(done, began)))

    def _sync(self, done: int, began: float) -> None:
        if self.store_faults.hits("log_stalls"):
            self.later(STALL_STEP_S, lambda: self.guard(lambda: self._sync(done, began)))
            return
        assert self._storage is not None
        self._storage.writer.sync()
        self._writing = False
        if self._queue:
            self._writing = True
            self.later(0, self._write)
        self._up().sync_took(self.now() - began, 0.0)
        self._up().synced(done)

    # For the checks

    @property
    def snapshot_store(self) -> SnapshotStore:
        assert self._storage is not None
        return self._storage.snapshots

    @property
    def term(self) -> int:
        return self._up().engine.term

    @property
    def commit_index(self) -> int:
        return self._up().engine.commit_index

    @property
    def applied_index(self) -> int:
        return self._up().engine.applied_index if self.replica is not None else 0

    def log(self) -> list[Entry]:
        return self._up().log[:]

    def holds(self, index: int, term: int) -> bool:
        log = self._up().log
        if index <= log.first_index:
            return True
        return index <= log.synced_index and log.term_at(index) == term

    def knows(self, peer_id: str) -> bool:
        return self.replica is not None and peer_id in self.replica.known_peers.addresses

    @property
    def membership(self) -> Membership:
        """The membership in the log of this running node."""
        return self._up().electorate.membership

    @property
    def voters(self) -> tuple[str, ...]:
        return tuple(one.node_id for one in self.membership.members if not one.learner)

    def uncommitted_changes(self) -> int:
        known, index = self._up().log.memberships, self._up().log.last_index
        count = 0
        while index > self.commit_index:
            index = known.at(index).index
            if index > self.commit_index:
                count, index = count + 1, index - 1
        return count

    @property
    def members(self) -> tuple[str, ...]:
        return self.membership.ids

    def age_s(self) -> float | None:
        age_ms = self.replica.age_ms() if self.replica is not None else None
        return None if age_ms is None else age_ms / 1000

    def takes_part(self) -> bool:
        """Return whether the node votes. A node with a new disk does not vote at first."""
        return self.replica is not None and self.replica.own_join.votes

    def stored_vote(self) -> tuple[int, str | None]:
        vote = self.durable_vote()
        return (vote.term, vote.voted_for) if vote is not None else (0, None)

    def durable_vote(self) -> Vote | None:
        """Return the content of the vote file that is certain to survive a power cut."""
        path = f"{DIRECTORY}/vote"
        data = self.disk.durable(path)
        if data is None:
            return None
        survivor = SimDisk()
        survivor.mkdir(DIRECTORY)
        survivor.put(path, data)
        return VoteFile(survivor, path).load()

    def rot(self, where: float) -> bool:
        """Damage a sealed segment, a snapshot or the vote. The last segment is excluded, because
        its end may be torn."""
        files = self.disk.paths()
        segments = [path for path in files if path.endswith(".wal")][:-2]
        snapshots = [path for path in files if "/snapshots/" in path and ".tmp" not in path][-1:]
        votes = [path for path in files if path.endswith("/vote")]
        candidates = segments + snapshots + votes
        if not candidates:
            return False
        chosen = candidates[int(where * len(candidates))]
        if chosen in votes:
            return self._rot_vote(chosen, where)
        bits = len(self.disk.get(chosen)) * 8
        self.disk.flip_bit(chosen, int(where * 7919 * bits) % bits)
        return True

    def _rot_vote(self, path: str, where: float) -> bool:
        """Damage one copy of the vote, which must have no effect, or both."""
        data = self.disk.get(path)
        both = int(where * 7919) % 2 == 0 or data[:COPY_BYTES] != data[COPY_BYTES:]
        for start in (0, COPY_BYTES) if both else (int(where * 104_729) % 2 * COPY_BYTES,):
            bits = len(data[start : start + COPY_BYTES].rstrip(b"\0")) * 8
            self.disk.flip_bit(path, start * 8 + int(where * 7919 * bits) % bits)
        return both
