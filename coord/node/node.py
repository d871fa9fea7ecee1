"""One node: this module wires its parts, and starts and stops them in order."""

from __future__ import annotations

import asyncio
import signal
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

import structlog

from coord.common.ratelimit import LogLimiter
from coord.core.auth.queries import guarded, is_certificate_revoked
from coord.core.base.levels import DRAWN_ID_LEVEL, HIGHEST_LEVEL, LOWEST_LEVEL
from coord.node.backup_history import end_branches
from coord.node.backup_log import LogBackup
from coord.node.backup_policy import BackupPolicy
from coord.node.backup_schedule import BackupSchedule
from coord.node.backup_settings import check_backup_settings, describe_backup_settings, store_of
from coord.node.backup_sites import site_of
from coord.node.cold_upgrade import watch_upgrade
from coord.node.config import ServerConfig
from coord.node.connections import max_client_connections, return_memory
from coord.node.diagnosis import MachineInspector
from coord.node.disk_health import DiskReports
from coord.node.exporting import make_exporter
from coord.node.history.copier import Copier
from coord.node.port_probes import probe_peers
from coord.node.probes import ProbeServer, why_not_ready
from coord.node.rpc.server import RpcServer, ServerSettings
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.disposal import Disposal
from coord.node.runtime.failed_entry import EntryFailedError, remedy_for
from coord.node.runtime.gc import ScheduledGc
from coord.node.runtime.logs import set_up_logs
from coord.node.runtime.proposer import ProposerLimits
from coord.node.runtime.state_quota import DiskSpace
from coord.node.security import NodeSecurity
from coord.node.wiping import attach_wiper
from coord.replication.election import ElectionTimes
from coord.replication.errors import EngineVersionError, FatalReplicaError, RemovedFromClusterError
from coord.replication.host.local import LocalReplicator
from coord.replication.host.replicator import PySyncObjReplicator
from coord.replication.host.responsive_clock import seconds_passed
from coord.replication.port import (
    KeepsLog,
    ReplicaStatus,
    ReplicationError,
    Replicator,
    Role,
    StateMachine,
)
from coord.replication.settings import ReplicaSettings, ReplicationConfig
from coord.security.node_files import CertificateError
from coord.storage.backup.errors import BackupError
from coord.storage.backup.store import BackupStore
from coord.storage.wal.errors import StorageError
from coord.storage.wal.filesystem import FileSystem, OsFileSystem

EXIT_OK = 0
EXIT_FATAL = 70  # EX_SOFTWARE of sysexits.h: the node stopped itself rather than go on wrongly

_LOOK_AGAIN_S = 0.1
# Nodes wait for different times, from the election timeout up to this many times that.
_ELECTION_SPREAD = 1.7
# A log that has grown to so many times the size at which a snapshot is due may grow no further.
_LOG_FACTOR = 4
_SMALLEST_MAX_LOG = 64 * 1024 * 1024
# The bytes that an entry adds to the requests in it.
_ENTRY_SLACK = 1024 * 1024


class CannotStartError(Exception):
    """A node that could not be started. The text says why, and what to do. Nothing is left
    running."""


@dataclass(frozen=True, slots=True)
class Hardware:
    """The disk, the clocks and the backup destination of a node."""

    fs: FileSystem = field(default_factory=OsFileSystem)
    monotonic_ns: Callable[[], int] = time.monotonic_ns
    wall_ns: Callable[[], int] = time.time_ns
    lease_clock: Callable[[], float] = seconds_passed  # for the leader lease and stale reads
    backup_store: Callable[[ServerConfig], BackupStore] = store_of


class Node:
    """A node of a cluster. `start` it, or `run` it until it is told to stop. `machine` is the
    present one, unless another is given. `security` is None without TLS."""

    def __init__(self, config: ServerConfig, machine: Hardware | None = None) -> None:
        self.config = config
        self._machine = machine or Hardware()
        self._log = structlog.get_logger("coord.node")
        self._server: RpcServer | None = None
        self.security: NodeSecurity | None = None
        self._watching: list[asyncio.Task[None]] = []
        self._log_backup: asyncio.Task[None] | None = None
        self._backup_store: BackupStore | None = None
        self._gc = ScheduledGc()
        self._disposal = Disposal()
        self._stopping = asyncio.Event()
        self._hurry = asyncio.Event()
        self._fatal: BaseException | None = None
        self._serving = False
        self._leaving = False
        self._probes = ProbeServer(self._why_not_ready)
        # A peer can raise terms as fast as it can send.
        self._limiter = LogLimiter(time.monotonic, burst=50, interval_s=1.0)
        self._shown: tuple[Role, int, str | None] | None = None

    @property
    def server(self) -> RpcServer:
        """The serving side. It exists only after `start`."""
        assert self._server is not None, "start first"
        return self._server

    async def start(self) -> None:
        """Open the data directory, recover, join the cluster, and serve. Raises
        CannotStartError."""
        try:
            await self._start()
        except (
            BackupError,
            CertificateError,
            StorageError,
            FatalReplicaError,
            EngineVersionError,
            OSError,
        ) as error:
            raise CannotStartError(str(error)) from error
        self._gc.start()
        security = self.security
        self._watching.append(asyncio.create_task(return_memory(), name="return-memory"))
        self._watching.append(asyncio.create_task(self._disposal.run(), name="disposal"))
        if security is not None:
            security.ask_leader = self.server.ask_for_certificate
            self._watching.append(asyncio.create_task(security.watch(), name="certificate-watch"))
        self._watching.append(asyncio.create_task(watch_upgrade(self.server), name="upgrade"))
        self._start_wiper()
        self._start_copier()
        ending = end_branches(self.server.backend)
        self._watching.append(asyncio.create_task(ending, name="backup-branches"))
        if self.config.backup_destination:
            self._start_backups()
        policy = BackupPolicy(self.config, self.server.backend, self._backup_store)
        self._watching.append(asyncio.create_task(policy.run(), name="backup-policy"))
        if self.config.http_listen:
            exporter = make_exporter(self.config, self.server, lambda: not self._why_not_ready())
            self._watching.append(asyncio.create_task(exporter.run(), name="metrics"))
            self._probes.scrape = exporter.scrape
        self._log.info(
            "node.serving",
            address=self.config.advertise,
            port=self.server.port,
            tls="no" if security is None else f"certificate valid until {security.expires_at}",
        )
        self._serving = True
        status = self.server.replicator.status()
        self._on_role_change(status)
        self._tell_if_moved(status)

    async def _start(self) -> None:
        try:
            if self.config.http_listen:  # first, because loading a large state takes a while
                await self._probes.start(self.config.http_listen)
            check_backup_settings(self.config)
            clock = ClusterClock(self._machine.monotonic_ns, self._machine.wall_ns)
            self.security = self._load_security(clock)
            self._server = server = RpcServer(self._settings(), self._make_replicator, clock)
            self._disposal.watch(server.state_machine.machine)
            server.state_machine.on_loaded(self._disposal.watch)
            if self.security is not None:
                self.security.certificates.is_revoked = lambda serial: is_certificate_revoked(
                    server.state_machine.state, f"{serial:x}"
                )
                self.security.authority.is_upgraded = lambda: (
                    server.state_machine.state.level >= LOWEST_LEVEL
                )
            replicator = self._server.replicator
            replicator.on_fatal(self._on_fatal)
            replicator.on_role_change(self._on_role_change)
            await replicator.start()
            if isinstance(replicator, PySyncObjReplicator):
                self._compare_with_peers(replicator)
            if self.config.backup_destination:
                server.backend.backups.site = site_of(self.config)
            await server.history.start()
            if isinstance(replicator, PySyncObjReplicator) and self.config.data_dir is not None:
                reports = DiskReports(server, DiskSpace(self.config.data_dir).free_bytes)
                replicator.watch_store("history", reports.history)
                replicator.watch_store("free space", reports.space)
            await self._server.start()
        except BaseException:
            await self._tear_down(0)
            raise

    def _compare_with_peers(self, replicator: PySyncObjReplicator) -> None:
        server, vitals = self.server, replicator.vitals
        server.clock.peers = vitals.clock
        server.history.may_expire = server.clock.is_confirmed
        vitals.is_backing_up = lambda: server.backend.backups.running > 0
        vitals.is_stopping = lambda: self._leaving
        probing = probe_peers(replicator, vitals, self.config.election_timeout_ms / 1000)
        self._watching.append(asyncio.create_task(probing, name="port-probes"))

    def _start_backups(self) -> None:
        server, config, continuous = self.server, self.config, None
        store = self._backup_store = self._machine.backup_store(config)
        if config.backup_log_interval_ms and isinstance(server.replicator, KeepsLog):
            continuous = LogBackup(config, server.backend, server.replicator, store)
            self._log_backup = asyncio.create_task(continuous.run(), name="backup-log")
        schedule = BackupSchedule(config, server.backend, server.clock.wall_ms, continuous, store)
        self._watching.append(asyncio.create_task(schedule.run(), name="backup-schedule"))

    def _start_wiper(self) -> None:
        server, folder = self.server, self.config.data_dir
        if folder is not None and isinstance(server.replicator, PySyncObjReplicator):
            wiper = attach_wiper(server, server.replicator, folder)
            self._watching.append(asyncio.create_task(wiper.run(), name="wiper"))

    def _start_copier(self) -> None:
        server = self.server
        if isinstance(server.replicator, PySyncObjReplicator):
            copier = Copier(server.history, server.state_machine, server.replicator.history_link)
            server.backend.history_copy = copier.status
            self._watching.append(asyncio.create_task(copier.run(), name="history-copier"))

    def _why_not_ready(self) -> str:
        if self._leaving or not self._serving:
            return "stopping" if self._leaving else "starting"
        replicator, config = self.server.replicator, self.config
        why = why_not_ready(replicator.status(), replicator.age_ms(), config.election_timeout_ms)
        # A new cluster has its level and its administrator only a moment after it has a leader.
        state = self.server.state_machine.state
        is_set_up = state.level >= LOWEST_LEVEL and (not config.admin_token_hash or guarded(state))
        return self.server.leadership.why_not_upgraded() or why or ("" if is_set_up else "starting")

    def _load_security(self, clock: ClusterClock) -> NodeSecurity | None:
        config = self.config
        if config.tls_dir is None:
            return None
        return NodeSecurity(
            config.tls_dir,
            config.cluster_id,
            config.node_id,
            host=config.forwarding_host(),
            clients_need_certificates=config.client_certificates,
            log=self._log,
            clock=clock,
        )

    def _settings(self) -> ServerSettings:
        config = self.config
        folder = None if config.in_memory else config.data_dir
        return ServerSettings(
            cluster_id=config.cluster_id,
            node_id=config.node_id,
            listen=config.listen,
            max_message_bytes=config.max_message_bytes,
            max_connections=max_client_connections(),
            leader_wait_ms=config.leader_wait_ms,
            hold_back_ms=config.hold_back_ms,
            seal_after_ms=config.seal_after_ms,
            election_timeout_ms=config.election_timeout_ms,
            debug=config.log_level == "debug",
            inspect=MachineInspector(
                folder,
                config.election_timeout_ms,
                self._machine.fs,
                self.security,
                lambda: describe_backup_settings(config),
            ),
            certificates=self.security,
            security=self.security,
            authority=self.security.authority if self.security else None,
            jwt=config.jwt_rules(),
            admin_token_hash=bytes.fromhex(config.admin_token_hash),
            reflection=config.reflection,
            max_calls_per_second=config.max_calls_per_second,
            free_disk_bytes=None if folder is None else DiskSpace(folder).free_bytes,
            history_directory=None if folder is None else folder / "history",
            proposer=ProposerLimits(
                max_waiting=config.max_waiting_requests,
                max_waiting_bytes=config.max_waiting_bytes,
                max_entry_requests=config.max_entry_requests,
                max_entry_bytes=config.max_entry_bytes,
                pipeline=config.pipeline,
            ),
        )

    def _make_replicator(self, machine: StateMachine) -> Replicator:
        config, own = self.config, self._machine
        members = config.cluster_members()
        if config.in_memory:
            return LocalReplicator(
                config.node_id, machine, members=members, highest_level=HIGHEST_LEVEL
            )
        return PySyncObjReplicator(
            _replication_config(config),
            machine,
            fs=own.fs,
            clock=lambda: own.monotonic_ns() / 1e9,
            lease_clock=own.lease_clock,
            wall=lambda: own.wall_ns() / 1e9,
            security=self.security.peers if self.security else None,
        )

    async def run(self) -> int:
        """Serve until SIGTERM or SIGINT, or until the node has to stop itself. Return the exit
        code.

        A second signal ends running calls at once. Raises CannotStartError."""
        set_up_logs(self.config.log_level, self.config.log_format, node_id=self.config.node_id)
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, self.ask_to_stop)
        try:
            await self.start()
            await self._stopping.wait()
            await self.stop()
        finally:
            for number in (signal.SIGTERM, signal.SIGINT):
                loop.remove_signal_handler(number)
        return EXIT_OK if self._fatal is None else EXIT_FATAL

    def ask_to_stop(self) -> None:
        """Have `run` stop the node. After a second call, the node stops without waiting for
        anybody."""
        if self._stopping.is_set():
            self._hurry.set()
        self._stopping.set()

    async def stop(self) -> None:
        """Announce the end, transfer the leadership, finish running calls, and close. A second call
        does nothing."""
        if self._server is None:
            return
        self._log.info("node.stopping")
        self._leaving = True
        await self._server.announce_leaving()
        if self._fatal is None:
            await self._hand_over()
        grace_ms = 0 if self._fatal is not None else self.config.shutdown_grace_ms
        await self._tear_down(grace_ms)
        self._log.info("node.stopped")

    async def _hand_over(self) -> None:
        replicator = self.server.replicator
        status = replicator.status()
        if status.role is not Role.LEADER or len(status.members) < 2:
            return
        transfer = asyncio.ensure_future(replicator.transfer_leadership())
        hurry = asyncio.ensure_future(self._hurry.wait())
        lost = asyncio.ensure_future(self._until_another_leads_or_nobody())
        try:
            await asyncio.wait(
                (transfer, hurry, lost),
                timeout=self.config.transfer_timeout_ms / 1000 + 0.5,
                return_when=asyncio.FIRST_COMPLETED,
            )
            successor = transfer.result() if transfer.done() else self.server.leadership.leader_id
            if successor is not None and successor != self.config.node_id:
                self._log.info("node.leadership_handed_over", to=successor)
            else:
                self._log.warning(
                    "node.leadership_not_handed_over", why="no other node took over in time"
                )
        except ReplicationError as error:
            self._log.warning("node.leadership_not_handed_over", why=str(error))
        finally:
            for waiting in (transfer, hurry, lost):
                waiting.cancel()
                with suppress(asyncio.CancelledError, ReplicationError):
                    await waiting

    async def _until_another_leads_or_nobody(self) -> None:
        leadership = self.server.leadership
        while leadership.is_leader:
            await leadership.wait_for_change(_LOOK_AGAIN_S)
        # The successor's request for votes ends this leadership a moment before the successor has
        # won.
        with suppress(TimeoutError):
            async with asyncio.timeout(self.config.election_timeout_ms / 2000):
                while leadership.leader_id is None:
                    await leadership.wait_for_change(_LOOK_AGAIN_S)

    async def _tear_down(self, grace_ms: int) -> None:
        self._gc.stop()
        self._probes.scrape = None
        watching, self._watching = self._watching, []
        for task in watching:
            task.cancel()
        await asyncio.gather(*watching, return_exceptions=True)
        server, self._server = self._server, None
        if server is not None:
            server.refuse_calls()
            await server.stop(0 if self._hurry.is_set() else grace_ms / 1000)
            if self._log_backup is not None:  # its last piece must follow the last write
                self._log_backup.cancel()
                await asyncio.wait([self._log_backup])
            if self._backup_store is not None:
                self._backup_store.close()
            await server.replicator.stop()
        await self._probes.stop()

    # ---- reports of replication

    def _on_fatal(self, error: BaseException) -> None:
        if isinstance(error, RemovedFromClusterError):
            self._log.warning("node.removed", why=str(error))
        elif self._fatal is None:
            self._fatal = error
            details = {"why": str(error)}
            if isinstance(error, EntryFailedError):
                details = {"why": f"{error}. {remedy_for(error.index)}", "exception": error.frames}
            self._log.error(
                "node.fatal",
                error=type(error).__name__,
                revision=self._server.state_machine.machine.revision if self._server else 0,
                **details,
            )
        self._stopping.set()

    def _tell_if_moved(self, status: ReplicaStatus) -> None:
        """Warn if the configuration names other addresses than the log. The members and their
        addresses stand in the log. A configuration that differs moves no member. It only makes this
        node unreachable."""
        own = {member.node_id: member for member in self.config.cluster_members()}.get(
            status.node_id
        )
        known = {member.node_id: member for member in status.members}.get(status.node_id)
        if own is None or known is None:
            return
        configured = f"{own.peer_address} (clients: {own.client_address})"
        expected = f"{known.peer_address} (clients: {known.client_address})"
        if configured != expected:
            self._log.error(
                "node.moved",
                why=(
                    f"this node is registered at {expected} but configured for {configured}, so "
                    "the other nodes cannot reach it; start it with the registered addresses, or "
                    "move it: run 'coord member remove', then 'coord member add' with its new "
                    "addresses and an empty data directory"
                ),
            )

    def _on_role_change(self, status: ReplicaStatus) -> None:
        """Log the new role once the node serves. A node that cannot start logs only the reason."""
        shown = (status.role, status.term, status.leader_id)
        if self._serving and shown != self._shown:
            self._shown = shown
            self._limiter.log(
                self._log.info,
                "node.role",
                role=status.role.value,
                term=status.term,
                leader=status.leader_id,
            )


def _replication_config(config: ServerConfig) -> ReplicationConfig:
    election_s = config.election_timeout_ms / 1000
    return ReplicationConfig(
        self_id=config.node_id,
        cluster_id=config.cluster_id,
        members=config.cluster_members(),
        data_dir=str(config.data_dir),
        listen_address=config.peer_listen,
        segment_bytes=config.segment_bytes,
        reserve_bytes=config.journal_reserve_bytes,
        replica=ReplicaSettings(
            heartbeat_s=config.heartbeat_interval_ms / 1000,
            idle_heartbeat_s=config.idle_heartbeat_interval_ms / 1000 or election_s / 4,
            election=ElectionTimes(
                min_s=election_s,
                max_s=election_s * _ELECTION_SPREAD,
                promise_s=config.leader_lease_ms / 1000,
            ),
            max_entry_bytes=max(config.max_entry_bytes, config.max_message_bytes) + _ENTRY_SLACK,
            bootstrap_wait_s=config.bootstrap_wait_ms / 1000,
            transfer_s=config.transfer_timeout_ms / 1000,
            snapshot_entries=config.snapshot_entries,
            snapshot_bytes=config.snapshot_bytes,
            max_log_bytes=max(_LOG_FACTOR * config.snapshot_bytes, _SMALLEST_MAX_LOG),
            keep_entries=config.keep_entries,
            state_check_s=config.state_check_interval_ms / 1000,
            highest_level=HIGHEST_LEVEL,
            lowest_level=LOWEST_LEVEL,
            drawn_id_level=DRAWN_ID_LEVEL,
        ),
    )
