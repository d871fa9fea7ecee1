"""The gRPC side of one node, put together: services over a `Replicator`, in dependency order.

A service is one file with a class that has `methods()`, and one line in `SERVICES`; commands are
served without one (`coord.node.rpc.methods`). A stream is one file with a `StreamService`, and one
line in `STREAMS`.
"""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import grpc
import grpc.aio
from grpc_reflection.v1alpha import reflection, reflection_pb2_grpc

from coord.common.machine import usable_memory_bytes
from coord.common.records import dataclass
from coord.core.batch import Reply
from coord.core.state import State
from coord.node.codec.auth import AuthKind
from coord.node.codec.envelope import BatchCache
from coord.node.codec.replies import ReplyEncoder
from coord.node.history.history import History
from coord.node.rpc.access import Rules
from coord.node.rpc.audit import EdgeAudit
from coord.node.rpc.authentication import Authenticator, Secrets
from coord.node.rpc.call import Service
from coord.node.rpc.connection_count import ConnectionCount
from coord.node.rpc.dispatcher import MAX_OPEN_CALLS, Dispatcher, Interceptor
from coord.node.rpc.etcd.auth import EtcdAuthService
from coord.node.rpc.etcd.cluster import EtcdClusterService
from coord.node.rpc.etcd.kv import EtcdKvService
from coord.node.rpc.etcd.leases import EtcdLeaseService, KeepAliveStreams
from coord.node.rpc.etcd.locks import EtcdLockService
from coord.node.rpc.etcd.observers import ObserveStreams
from coord.node.rpc.etcd.renewal import LoginRenewal
from coord.node.rpc.etcd.watch.service import WatchStreams
from coord.node.rpc.forwarding import Forwarder, NodeChannels
from coord.node.rpc.gate import Gate
from coord.node.rpc.health import Health
from coord.node.rpc.intake import UNREAD_BYTES, WIRE_SLACK_BYTES
from coord.node.rpc.methods import method_table
from coord.node.rpc.own_commands import RENEW, OwnCommands
from coord.node.rpc.services.activity import ActivityService
from coord.node.rpc.services.attention import AttentionService
from coord.node.rpc.services.auth import AuthService
from coord.node.rpc.services.backups import BackupService
from coord.node.rpc.services.blobs import BlobService
from coord.node.rpc.services.boards import BoardService
from coord.node.rpc.services.cluster import ClusterService
from coord.node.rpc.services.context import Backend, numeric_id
from coord.node.rpc.services.deployments import DeploymentService
from coord.node.rpc.services.diagnosis import DiagnosisService
from coord.node.rpc.services.history.erased_costs import RunErasureService
from coord.node.rpc.services.history.erasure import ErasureService
from coord.node.rpc.services.history.service import HistoryService
from coord.node.rpc.services.key_history import KeyHistoryService
from coord.node.rpc.services.locks import LockService
from coord.node.rpc.services.schedules import ScheduleService
from coord.node.rpc.services.scheduling import SchedulingService
from coord.node.rpc.services.sessions import SessionService
from coord.node.rpc.services.tasks.approvals import ApprovalService
from coord.node.rpc.services.tasks.bulk import BulkService
from coord.node.rpc.services.tasks.journal import JournalService
from coord.node.rpc.services.tasks.output import OutputService
from coord.node.rpc.services.tasks.service import TaskService
from coord.node.rpc.services.tasks.types import TaskTypeService
from coord.node.rpc.services.topics.mailboxes import MailboxService
from coord.node.rpc.services.topics.service import TopicService
from coord.node.rpc.services.workflows.service import WorkflowService
from coord.node.rpc.streams.backup import BackupStreams
from coord.node.rpc.streams.callers import StreamCallers
from coord.node.rpc.streams.calls import CallStreams
from coord.node.rpc.streams.output import OutputStreams
from coord.node.rpc.streams.protocol import StreamHost, StreamService
from coord.node.rpc.streams.work import WorkStreams
from coord.node.rpc.well_formed import WellFormed
from coord.node.runtime.bootstrap import FirstToken
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.driver import Driver
from coord.node.runtime.errors import shutting_down
from coord.node.runtime.evictor import Evictor
from coord.node.runtime.key_watches.hub import WatchHub
from coord.node.runtime.leader_view import LeaderView
from coord.node.runtime.output.task_output import TaskOutput
from coord.node.runtime.parts import Part
from coord.node.runtime.proposer import ProposerLimits
from coord.node.runtime.sealer import SEAL_AFTER_MS, Sealer
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.node.runtime.state_quota import StateQuota
from coord.node.runtime.watches import Watches
from coord.pb import auth_pb2
from coord.pb.cluster_pb2 import NodeDiagnosis
from coord.replication.port import Replicator, StateMachine, WriteBlock
from coord.security.channels import INSECURE, PortCertificates, add_port, fixed_window

# A node without TLS starts faster without cryptography.
lazy from coord.security.jwts import JwtChecker

if TYPE_CHECKING:  # a dataclass would load a lazy import that begins a field's annotation
    from coord.security.jwts import JwtRules
    from coord.security.signing import NodeAuthority

MakeService = Callable[[Backend], Service]
MakeStream = Callable[[Backend, Dispatcher], StreamService[Any]]

SERVICES: Final[tuple[MakeService, ...]] = (
    SessionService,
    TaskService,
    LockService,
    JournalService,
    ApprovalService,
    TopicService,
    MailboxService,
    SchedulingService,
    WorkflowService,
    BulkService,
    ErasureService,
    RunErasureService,
    DeploymentService,
    TaskTypeService,
    ScheduleService,
    ActivityService,
    AttentionService,
    KeyHistoryService,
    HistoryService,
    BlobService,
    BoardService,
    AuthService,
    OutputService,
    ClusterService,
    DiagnosisService,
    BackupService,
    EtcdKvService,
    EtcdAuthService,
    EtcdLeaseService,
    EtcdLockService,
    EtcdClusterService,
)
STREAMS: Final[tuple[MakeStream, ...]] = (
    lambda _, dispatcher: CallStreams(dispatcher.answer),
    WorkStreams,
    OutputStreams,
    BackupStreams,
    WatchStreams,
    KeepAliveStreams,
    ObserveStreams,
)
INTERCEPTORS: Final[tuple[Interceptor, ...]] = ()
"""What looks at each call before it is served."""

_UNIX_SOCKETS = ("unix:./", "unix:/")  # the addresses of embedded stores
_HANDSHAKE_TIMEOUT_MS = 5_000
_SEALING_DISK_SHARE = 0.7  # of the quota


@dataclass(frozen=True, slots=True)
class ServerSettings:
    """How a node serves. `listen`: host:port; port 0 takes a free one."""

    cluster_id: str
    node_id: str
    listen: str
    max_message_bytes: int = 8 * 1024 * 1024
    max_connections: int = 32_768
    leader_wait_ms: int = 2_000
    hold_back_ms: int = 250
    seal_after_ms: int = SEAL_AFTER_MS
    records_time: bool = True  # False: no restart can lose the time since the last entry
    election_timeout_ms: int = 600
    debug: bool = False
    inspect: Callable[[], Awaitable[NodeDiagnosis]] | None = None  # measures the node's machine
    memory_bytes: int = 0  # for all nodes on this machine; 0: as the machine says
    free_disk_bytes: Callable[[], int] | None = None  # likewise; None: the node has no disk
    history_directory: Path | None = None  # None: the run history is in memory
    proposer: ProposerLimits = field(default_factory=ProposerLimits)
    certificates: PortCertificates | None = INSECURE  # of its port
    security: NodeChannels | None = INSECURE  # of its connections to other nodes
    authority: NodeAuthority | None = None  # signs for new nodes
    jwt: JwtRules | None = None  # what JWTs must have; None: none are accepted
    admin_token_hash: bytes = b""  # see `coord.node.runtime.bootstrap`
    reflection: bool = False  # on a secured node; others always have it
    max_calls_per_second: int = 0  # of one user; 0: no bound


class RpcServer:
    """Serves the whole API of one node. `make_replicator` is given the state machine to drive."""

    def __init__(
        self,
        settings: ServerSettings,
        make_replicator: Callable[[StateMachine], Replicator],
        clock: ClusterClock | None = None,
        *,
        services: Sequence[MakeService] = SERVICES,
        streams: Sequence[MakeStream] = STREAMS,
        interceptors: Sequence[Interceptor] = INTERCEPTORS,
    ) -> None:
        self._settings = settings
        cache = BatchCache()
        self.clock = clock or ClusterClock()
        self.state_machine = ReplicatedStateMachine(self.clock, cache)
        self.replicator = make_replicator(self.state_machine)
        self.leadership = LeaderView(self.replicator, lambda: self._state().level)
        self.watches = Watches()
        self.output = TaskOutput(
            lambda: self.state_machine.state, self.clock.now_ms, asyncio.get_running_loop()
        )
        self._driver: Driver[asyncio.Future[Reply]] = Driver(
            self.replicator,
            self.state_machine,
            self.clock,
            cache,
            self.leadership,
            asyncio.get_running_loop(),
            settings.proposer,
            records_time=settings.records_time,
        )
        self.proposer = self._driver.proposer
        self.claim_queue = self._driver.claims
        self.levels = self._driver.levels
        self._forwarder = Forwarder(settings.node_id, self.leadership, security=settings.security)
        self._own = OwnCommands(self.proposer, self.leadership, self._forwarder.ask)
        self._audit = EdgeAudit(self._send_notes, self._state)
        self._rules = Rules(self.state_machine, self._audit, self.replicator.age_ms)
        self.authenticator = Authenticator(
            self._secrets(),
            self.state_machine,
            self._audit.refused,
            self.clock,
            self.leadership,
            age_ms=self.replicator.age_ms,
        )
        self._callers = StreamCallers(self.authenticator.problem, asyncio.get_running_loop())
        self.leadership.on_caught_up(self._callers.look_now)
        self._dispatcher = Dispatcher(
            settings.node_id,
            self.leadership,
            self._forwarder,
            self.authenticator,
            self._rules,
            Gate(self.state_machine, self.leadership, settings.leader_wait_ms),
            max_calls_per_second=settings.max_calls_per_second,
            max_message_bytes=settings.max_message_bytes,
            leader_wait_ms=settings.leader_wait_ms,
            debug=settings.debug,
            interceptors=interceptors,
        )
        self.answers = self._dispatcher.room
        self.call_counts = self._dispatcher.counts
        self.history = History(
            self.state_machine, settings.history_directory, self.clock.wall_ms, self._spare_bytes
        )
        self.backend = self._make_backend()
        self._driver.schedules.check_quota = lambda command, user: self.backend.quota.check(
            self._state(), self.leadership.members.values(), command, user=user
        )
        self.state_machine.on_applied(lambda _: self.backend.quota.on_applied(self._state()))
        self.state_machine.on_restored(lambda: self.backend.quota.on_applied(self._state()))
        self._services = [make(self.backend) for make in services]
        self._methods = method_table(self.backend, self._services)
        self._dispatcher.add(self._methods.values())
        self._dispatcher.on_etcd_call = LoginRenewal(self.backend, self._dispatcher).on_call
        self.streams = [make(self.backend, self._dispatcher) for make in streams]
        self._stream_hosts = [
            StreamHost(
                one,
                self.answers,
                self._dispatcher.decompressor,
                self._dispatcher.authenticate_stream,
                self._callers,
            )
            for one in self.streams
        ]
        for one in self._stream_hosts:
            self._dispatcher.add_stream(one.service.path, one.rpc_handler())
        self._server: grpc.aio.Server | None = None
        self._health: Health | None = None
        self.port = 0
        self.connections = ConnectionCount(settings.max_connections)
        self._parts: list[Part] = [self.watches, self.output, *self.streams, self._driver]
        self._parts += [one for one in self._services if isinstance(one, Part)]
        self._parts.append(self.history)
        self._parts.append(Evictor(self._state, self.backend.quota, self.leadership, self.proposer))
        self._parts.append(self._make_sealer())
        if settings.admin_token_hash:
            hashed = settings.admin_token_hash
            self._parts.append(FirstToken(hashed, self._state, self._send_first_token))
        for part in self._parts:
            self.state_machine.on_applied(part.on_applied)
            self.state_machine.on_restored(part.on_restored)
            self.leadership.on_change(part.on_leader_change)

    def check_idle_streams_every(self, seconds: float) -> None:
        """Check the callers of streams less often while nothing is written. On virtual time, the
        usual interval would make an idle day take seconds."""
        self._callers.idle_s = seconds
        self.state_machine.on_applied(lambda _: self._callers.look_soon())

    async def start(self) -> None:
        """Listen. The replicator is started by whoever made it, before or after.

        Raises OSError when the address cannot be had."""
        settings = self._settings
        await _require_address(settings.listen)
        server = grpc.aio.server(
            options=[
                (
                    "grpc.max_receive_message_length",
                    settings.max_message_bytes + WIRE_SLACK_BYTES,
                ),
                ("grpc.max_send_message_length", -1),
                ("grpc.so_reuseport", 0),
                ("grpc.keepalive_permit_without_calls", 1),
                ("grpc.http2.min_ping_interval_without_data_ms", 5_000),
                ("grpc.server_handshake_timeout_ms", _HANDSHAKE_TIMEOUT_MS),
                ("grpc.max_allowed_incoming_connections", settings.max_connections),
                ("grpc.max_concurrent_streams", 2 * MAX_OPEN_CALLS),  # refused with a reason before
                ("grpc.per_message_decompression", 0),  # see `coord.node.rpc.intake`
                *fixed_window(UNREAD_BYTES),
            ]
        )
        server.add_generic_rpc_handlers((self._dispatcher,))
        names = list(dict.fromkeys(self._names()))
        public = WellFormed(server, self._dispatcher.anonymous_reads)
        self._health = Health(public, names)
        self.leadership.on_change(self._health.follow)
        self.leadership.on_caught_up(partial(self._health.follow, self.leadership))
        if settings.reflection or settings.certificates is None:
            shown = [*names, self._health.service_name, reflection.SERVICE_NAME]
            reflection_pb2_grpc.add_ServerReflectionServicer_to_server(
                reflection.aio.ReflectionServicer(shown), public
            )
        try:
            self.port = add_port(server, settings.listen, settings.certificates)
        except RuntimeError as error:
            raise OSError(f"cannot listen on {settings.listen}: {error}") from error
        await server.start()
        self._server = server
        if not settings.listen.startswith(_UNIX_SOCKETS):
            self.connections.start(self.port)
        self.leadership.refresh()

    @property
    def handlers(self) -> grpc.GenericRpcHandler:
        """All methods, for those who serve them without a port."""
        return self._dispatcher

    def _names(self) -> Iterator[str]:
        """The services offered: a service may have methods here and streams there."""
        yield from (path.split("/")[1] for path in self._methods)
        yield from (stream.name for stream in self.streams)

    async def ask_for_certificate(self, request: bytes) -> auth_pb2.JoinResponse | None:
        """Return a new certificate for the key in a certificate request, with the authorities to
        trust, or None if no other node leads that can sign one."""
        raw = auth_pb2.JoinRequest(certificate_request=request).SerializeToString()
        answer = await self._own.ask_leader(RENEW, raw)
        return None if answer is None else auth_pb2.JoinResponse.FromString(answer)

    async def _send_notes(self, request: auth_pb2.RecordAuditRequest) -> bool:
        return await self._own.submit(AuthKind.RECORD_AUDIT, request.SerializeToString())

    async def _send_first_token(self, secret_hash: bytes) -> bool:
        request = auth_pb2.BootstrapRequest(secret_hash=secret_hash)
        return await self._own.submit(AuthKind.BOOTSTRAP, request.SerializeToString())

    def _state(self) -> State:
        return self.state_machine.state

    def _make_sealer(self) -> Sealer:
        def has_space() -> bool:
            """Sealing must not cause evictions or a disk alarm."""
            _, disk = self.backend.quota.usage(self._state(), self.leadership.members.values())
            return disk.used_bytes < disk.limit_bytes * _SEALING_DISK_SHARE

        loop, after_ms = asyncio.get_running_loop(), self._settings.seal_after_ms
        return Sealer(self._state, self.clock, self.proposer, loop, after_ms, has_space)

    def _spare_bytes(self) -> int:
        status = self.replicator.status()
        # A snapshot's alarm lasts until its next attempt, however much has been evicted by then.
        if status.write_block_reason and WriteBlock.DISK_FULL in status.alarms:
            return -1
        return self.backend.quota.spare_disk_bytes(
            self._state(), self.backend.values.reusable_bytes
        )

    def _secrets(self) -> Secrets:
        settings = self._settings
        return Secrets(
            settings.cluster_id,
            secured=settings.certificates is not None,
            forward_keys=None if settings.security is None else settings.security.forward_keys,
            jwts=None if settings.jwt is None else JwtChecker(settings.jwt, time.monotonic),
            admin_token_hash=settings.admin_token_hash,
        )

    def _roots(self) -> bytes:
        certificates = self._settings.certificates
        return b"" if certificates is None else certificates.pem().roots

    def _make_backend(self) -> Backend:
        settings = self._settings
        ids = (settings.cluster_id, settings.node_id)
        return Backend(
            *ids,
            replicator=self.replicator,
            state_machine=self.state_machine,
            clock=self.clock,
            proposer=self.proposer,
            watches=self.watches,
            key_watches=WatchHub(self._state()),
            output=self.output,
            claim_queue=self.claim_queue,
            leadership=self.leadership,
            levels=self.levels,
            forwarder=self._forwarder,
            encoder=ReplyEncoder(*ids, numeric_id(ids[0]), numeric_id(ids[1])),
            quota=StateQuota(
                settings.node_id,
                settings.memory_bytes or usable_memory_bytes(),
                settings.free_disk_bytes,
            ),
            history=self.history,
            rules=self._rules,
            inspect=settings.inspect,
            election_timeout_ms=settings.election_timeout_ms,
            roots=self._roots,
            certificates=settings.certificates,
            authority=settings.authority,
            hold_back_ms=settings.hold_back_ms,
        )

    async def announce_leaving(self) -> None:
        """First step of going: health says NOT_SERVING, workers are told to go elsewhere;
        everything is still served."""
        for host in self._stream_hosts:
            host.announce_leaving()
        if self._health is not None:
            await self._health.stop()

    def refuse_calls(self) -> None:
        """Second step: new calls and long polls are told to go elsewhere."""
        self._dispatcher.close()
        for host in self._stream_hosts:
            host.close()
        for part in self._parts:
            part.end_waits(shutting_down())

    async def stop(self, grace_s: float) -> None:
        """Last step: let running calls finish within the grace, then end them. Idempotent."""
        server, self._server = self._server, None
        self._driver.rest()
        self._audit.close()
        self.connections.stop()
        if server is not None:
            await server.stop(grace_s)
        self.proposer.fail_waiting(shutting_down())
        await self._forwarder.close()
        await self.history.stop()


async def _require_address(address: str) -> None:
    """Raise OSError that says why, if this cannot be listened on: gRPC only says so in its log."""
    if address.startswith(_UNIX_SOCKETS):
        return
    host, _, port = address.rpartition(":")
    try:
        found = await asyncio.get_running_loop().getaddrinfo(
            host.strip("[]"), int(port), type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )
        for family, kind, protocol, _, place in found:
            with socket.socket(family, kind, protocol) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                probe.bind(place)
    except OSError as error:
        raise OSError(f"cannot listen on {address}: {error.strerror or error}") from error
