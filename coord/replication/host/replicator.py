"""The `Replicator` of a real node: a replica with its event loop, its network and its disk.

`ReplicaDriver` drives the replica, `Requests` takes the calls of users, and `PeerLinks` keeps the
connections. This module handles the start, the end and the failure of the node, and shows its
status. Any exception of the replica stops the node: the replica is not called again, and `on_fatal`
informs the owner.
"""

from __future__ import annotations

import asyncio
import secrets
import time
from bisect import bisect_right
from collections.abc import Callable
from dataclasses import replace
from random import Random

import structlog

from coord.common.histogram import Histogram
from coord.common.ratelimit import LogLimiter
from coord.replication.entry_kinds import REGULAR
from coord.replication.host.boot import OpenStorage, open_storage
from coord.replication.host.callers import Callers
from coord.replication.host.directory_watch import watch_directory
from coord.replication.host.driver import ReplicaDriver
from coord.replication.host.node_ports import NodePorts
from coord.replication.host.peer_links import PeerLinks, check_own_level
from coord.replication.host.problem_log import ProblemLog
from coord.replication.host.requests import Requests
from coord.replication.host.responsive_clock import ResponsiveClock, seconds_passed
from coord.replication.host.status import status_before_start, status_of
from coord.replication.peers.tls import PeerSecurity
from coord.replication.port import (
    AppliedEntry,
    KeepsValues,
    NotLeaderError,
    ReplicaStatus,
    StateMachine,
)
from coord.replication.raft.health import StoreState
from coord.replication.raft.history import HistoryLink
from coord.replication.raft.levels import Levels
from coord.replication.raft.replica import Replica
from coord.replication.raft.snapshots.loading import load_in_thread
from coord.replication.raft.snapshots.wiping import Wipe
from coord.replication.raft.vitals.exchange import Vitals
from coord.replication.settings import ReplicationConfig
from coord.replication.storage.storage import LogStorage, StoreThread
from coord.storage.values.node_store import NodeStore, check_space_for_upgrade
from coord.storage.values.port import ValueStore
from coord.storage.wal import FileSystem, OsFileSystem, SnapshotStore

log = structlog.get_logger(__name__)

INCARNATION_BITS = 62


class PySyncObjReplicator:
    """The `Replicator` on top of PySyncObj. `start` restores `machine`, then feeds it in log
    order."""

    def __init__(
        self,
        config: ReplicationConfig,
        machine: StateMachine,
        *,
        fs: FileSystem | None = None,
        rng: Random | None = None,
        clock: Callable[[], float] = time.monotonic,
        lease_clock: Callable[[], float] = seconds_passed,
        wall: Callable[[], float] = time.time,
        security: PeerSecurity | None = None,
    ) -> None:
        self._config = config
        self._machine = machine
        self._fs = fs or OsFileSystem()
        self._rng = rng or Random()
        self._lease_clock = lease_clock
        self._wall = wall
        self._security = security
        longest_tick_s = max(config.tick_s * 3, config.replica.idle_heartbeat_s)
        self._clock = ResponsiveClock(clock, longest_tick_s)
        self._log = log.bind(node_id=config.self_id)
        self._limiter = LogLimiter(clock, burst=20, interval_s=2.0)
        self._problems = ProblemLog(self._log, self._limiter, clock)
        self._levels = Levels(config.replica.highest_level, config.replica.lowest_level)
        self._run_id = secrets.token_hex(8)
        self._callers = Callers()
        self._driver = ReplicaDriver(
            self._clock, config.tick_s, self._callers, self._problems, self.fail, self._log
        )
        self._storage: OpenStorage | None = None
        self._log_storage: LogStorage | None = None
        self._snapshot_thread: StoreThread[SnapshotStore] | None = None
        self._values = machine.values if isinstance(machine, KeepsValues) else None
        self._value_store: ValueStore | None = None
        self._value_thread: StoreThread[ValueStore] | None = None
        self._links: PeerLinks | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._stopped = False
        self._failure: BaseException | None = None
        self._role_callbacks: list[Callable[[ReplicaStatus], None]] = []
        self._fatal_callbacks: list[Callable[[BaseException], None]] = []
        requests = Requests(self._driver, self._callers, self._log)
        self.propose = requests.propose
        self.read_barrier = requests.read_barrier
        self.wait_applied = requests.wait_applied
        self.change_members = requests.change_members
        self.transfer_leadership = requests.transfer_leadership

    # Start, stop and failure

    async def start(self) -> None:
        """Recover, then take part.

        Raises DataDirectoryError, StorageDamagedError, DiskFullError, SyncFailedError,
        SnapshotUnusableError, or OSError if the peer address is in use."""
        try:
            storage = await self._recover()
            await self._take_part(storage)
        except BaseException:
            await self.stop()
            raise

    async def stop(self) -> None:
        """See `Replicator.stop`."""
        first, self._stopped = not self._stopped, True
        self._driver.detach()
        tasks, self._tasks = self._tasks, []
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        for part in (self._links, self._log_storage, self._snapshot_thread, self._value_thread):
            if part is not None:
                await part.stop()
        if self._values is not None:
            self._values.close()
        storage, self._storage = self._storage, None
        if storage is not None:
            await self._close(storage)
        if first:
            self._give_up_all("the node stopped")

    async def _recover(self) -> OpenStorage:
        opening = asyncio.get_running_loop().run_in_executor(None, self._open)
        try:
            self._storage = storage = await asyncio.shield(opening)
        except asyncio.CancelledError:
            self._storage = await opening
            raise
        if storage.boot.snapshot is not None:
            await load_in_thread(self._machine, storage.snapshots, storage.boot.snapshot)
        check_own_level(self._levels)
        if self._levels.in_force < self._config.replica.lowest_level:
            size = storage.boot.snapshot_bytes
            await asyncio.to_thread(check_space_for_upgrade, storage.directory, size)
        return storage

    def _open(self) -> OpenStorage:
        config = self._config
        storage = open_storage(
            config.data_dir,
            config.cluster_id,
            config.self_id,
            wall_ms=self._wall_ms(),
            incarnation=self._rng.getrandbits(INCARNATION_BITS),
            fs=self._fs,
            segment_bytes=config.segment_bytes,
            reserve_bytes=config.reserve_bytes,
            run_id=self._run_id,
            memory_bytes=config.replica.log_memory_bytes // 2,
        )
        if self._values is not None:
            try:
                self._value_store = NodeStore(
                    self._fs, storage.directory, lambda: self._levels.in_force
                )
            except BaseException:
                storage.close()
                raise
            self._values.inventory.add_stored(self._value_store.keys())
        return storage

    async def _take_part(self, storage: OpenStorage) -> None:
        config, driver = self._config, self._driver
        self._log_storage = LogStorage(
            storage.writer,
            driver.on_synced,
            driver.on_vote_stored,
            driver.on_blocked,
            self.fail,
            driver.on_timed,
        )
        self._snapshot_thread = StoreThread(
            "snapshot", storage.snapshots, self.fail, driver.on_job_done
        )
        if self._values is not None and self._value_store is not None:
            self._value_thread = StoreThread(
                "values", self._value_store, self.fail, driver.on_job_done
            )
            self._values.attach(self._value_store, self._value_thread, self.fail)
        self._links = links = PeerLinks(
            config,
            storage,
            driver,
            self._levels,
            self._run_id,
            self._wall_ms,
            self.fail,
            self._log,
            self._limiter,
            self._security,
        )
        driver.step_clock()
        # An embedded store has no peer address, so there is no cluster that it could join.
        boot = storage.boot if config.own.peer_address else replace(storage.boot, may_found=True)
        replica = Replica(
            config.self_id,
            config.members,
            config.replica,
            boot,
            self._machine,
            self._ports(links, self._log_storage),
            self._snapshot_thread,
            self._rng,
            self._levels,
        )
        replica.vitals.callers = links.transport.callers
        driver.attach(replica, links.transport)
        snapshots, values = self._snapshot_thread, self._value_thread
        replica.health.watch("snapshots", lambda: StoreState(snapshots.progress))
        if values is not None:
            replica.health.watch("values", lambda: StoreState(values.progress), vital=True)
        links.transport.set_peers(replica.known_peers.addresses)
        if config.own.peer_address:
            await links.transport.start()
        else:  # an embedded store has no peers, and no leader to wait for
            replica.context.election.lost_leader(self._clock.now())
        driver.start_ticking(immediately=not config.own.peer_address)
        self._tasks = [asyncio.create_task(watch_directory(storage.check_in_place, self.fail))]

    def watch_store(self, name: str, report: Callable[[], StoreState]) -> None:
        """Count another store's faults against this node's fitness to lead. Only after `start`."""
        assert self._driver.replica is not None, "start first"
        self._driver.replica.health.watch(name, report)

    @property
    def history_link(self) -> HistoryLink:
        """The connections over which nodes copy their run history. Only after `start`."""
        assert self._driver.replica is not None, "start first"
        return self._driver.replica.history_link

    @property
    def vitals(self) -> Vitals:
        """What this node and its peers measure of each other. Only after `start`."""
        assert self._driver.replica is not None, "start first"
        return self._driver.replica.vitals

    def _ports(self, links: PeerLinks, log_storage: LogStorage) -> NodePorts:
        return NodePorts(
            self._driver,
            self._callers,
            links.transport,
            log_storage,
            self._lease_clock,
            self._wall_ms,
            self._tell_role,
            links.talk_to,
            self.fail,
        )

    async def _close(self, storage: OpenStorage) -> None:
        written = self._log_storage is None or self._log_storage.finished
        if written and self._failure is None:
            await asyncio.get_running_loop().run_in_executor(None, storage.note_clean_stop)
        # The next run may have other settings, so it must not begin before this promise is over.
        await asyncio.sleep(self._config.replica.election.promise_s)
        if self._value_store is not None:
            self._value_store.close()
        storage.close()

    def fail(self, error: BaseException) -> None:
        """Stop taking part, at once and for good."""
        if self._failure is not None or self._stopped:
            return
        self._failure = error
        self._driver.detach()
        self._log.error("replica_failed", error=str(error), error_type=type(error).__name__)
        self._give_up_all("the node stopped after a fatal error")
        if self._links is not None:
            self._links.close()
        for callback in self._fatal_callbacks:
            callback(error)

    def _give_up_all(self, why: str) -> None:
        """End all pending requests: this node no longer takes part."""
        self._callers.give_up_proposers(why)
        if self._driver.replica is not None:
            self._driver.replica.leading.reads.fail_all()
        self._callers.give_up_readers(why)

    # Status

    def age_ms(self) -> int | None:
        """See `Replicator.age_ms`."""
        replica = self._driver.replica
        return replica.age_ms() if replica is not None else None

    @property
    def write_block_reason(self) -> str | None:
        """See `Replicator.write_block_reason`."""
        replica = self._driver.replica
        return None if replica is None else replica.leading.write_block_reason

    @property
    def growth_block_reason(self) -> str | None:
        """See `Replicator.growth_block_reason`."""
        replica = self._driver.replica
        return None if replica is None else replica.snapshots.why_nothing_grows

    @property
    def has_unapplied_data(self) -> bool:
        """See `Replicator.has_unapplied_data`."""
        replica = self._driver.replica
        return replica is None or replica.log.has_data_after(replica.engine.applied_index)

    @property
    def member_levels(self) -> dict[str, int | None]:
        """See `Replicator.member_levels`."""
        replica, own = self._driver.replica, self._config
        members = replica.electorate.membership.members if replica is not None else own.members
        return self._levels.of(own.self_id, (member.node_id for member in members))

    def require_level(self, level: int) -> None:
        """See `Replicator.require_level`. Before `start`, the level is only noted."""
        if level <= self._levels.in_force:
            return
        if self._links is None:
            self._levels.require(level)
        # Not at once: closing connections calls the replica, which may be at work now.
        else:
            self._driver.running_loop().call_soon(self._links.require_level, level)

    @property
    def is_taking_snapshot(self) -> bool:
        replica = self._driver.active
        return replica is not None and replica.snapshots.is_taking

    def wipe(self, with_log: bool) -> Callable[[], bool]:
        """Start to replace the snapshots, and optionally the log, with a new snapshot. Return a
        function that reports whether the old files are gone. The node must have started."""
        replica = self._driver.replica
        assert replica is not None
        wipe = replica.snapshots.wipe = Wipe(replica.context, with_log=with_log)
        return lambda: wipe.is_done

    def applied_after(self, index: int, term: int, max_bytes: int) -> list[AppliedEntry] | None:
        """See `KeepsLog.applied_after`."""
        replica = self._driver.replica
        if replica is None or replica.log.term_at(index) != term:
            return None
        count = replica.engine.applied_index - index
        if count <= 0 or (self._driver.active and not replica.account.is_in_memory(index + 1)):
            return []
        return [
            AppliedEntry(at, of_term, command[1:] if command.startswith(REGULAR) else None)
            for command, at, of_term in replica.log.batch_from(index + 1, max_bytes)[:count]
        ]

    def end_of_term(self, term: int) -> int:
        """See `KeepsLog.end_of_term`."""
        replica = self._driver.replica
        if replica is None:
            raise NotLeaderError(None)
        entries = replica.log
        indexes = range(entries.last_index + 1)
        return bisect_right(indexes, term, key=lambda at: entries.term_at(at) or 0) - 1

    def status(self) -> ReplicaStatus:
        """See `Replicator.status`."""
        replica, links = self._driver.replica, self._links
        if replica is None or links is None:
            return status_before_start(self._config)
        serving = self._driver.active is not None
        return status_of(replica, links.transport, self._clock.now(), serving=serving)

    def on_role_change(self, callback: Callable[[ReplicaStatus], None]) -> None:
        """See `Replicator.on_role_change`."""
        self._role_callbacks.append(callback)

    def on_fatal(self, callback: Callable[[BaseException], None]) -> None:
        """See `Replicator.on_fatal`."""
        self._fatal_callbacks.append(callback)

    @property
    def sync_times(self) -> Histogram | None:
        """How long the writes to the log took, including their syncs. None before `start`."""
        return None if self._log_storage is None else self._log_storage.sync_times

    @property
    def peer_port(self) -> int:
        """The port on which this node listens for peers. Only after `start`."""
        if self._links is None:
            raise RuntimeError("the replicator is not started")
        return self._links.transport.listen_port

    def _tell_role(self) -> None:
        if self._driver.replica is not None:
            self._problems.role_changed(self._driver.replica)
        status = self.status()
        for callback in self._role_callbacks:
            callback(status)

    def _wall_ms(self) -> int:
        return int(self._wall() * 1000)
