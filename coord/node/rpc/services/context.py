"""The common base of all services: writes through the log, linearizable reads, and responses."""

from __future__ import annotations

import asyncio
import hashlib
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import field
from functools import partial
from typing import TYPE_CHECKING, Any, Final, TypeVar

from google.protobuf.message import Message

from coord.common.pointers import MARK
from coord.common.records import dataclass
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.request import RequestId
from coord.core.base.values import Read, inline_only
from coord.core.batch import Command, Reply
from coord.core.domains import REGISTRY, cost_us
from coord.core.mailboxes.lookahead import resumed_by
from coord.core.mailboxes.sending import SendMessage
from coord.core.state import State
from coord.core.workflows.queries.lookahead import opened_by
from coord.node.codec.commands import has_compressed, message_in, request_in
from coord.node.codec.errors import CodecError, TooManyPartsError
from coord.node.codec.kinds import ETCD_KINDS, KIND_LEVEL
from coord.node.codec.kv import LeaseKind
from coord.node.codec.locks import LockKind
from coord.node.codec.lookup import StateLookup
from coord.node.codec.replies import ReplyEncoder
from coord.node.codec.row import Kind
from coord.node.codec.sessions import SessionKind
from coord.node.codec.shape import SCANNED_BYTES, check_bytes
from coord.node.codec.tasks.commands import TaskKind
from coord.node.codec.validate import validate, validate_request_id
from coord.node.history.history import History
from coord.node.rpc.access import Rules
from coord.node.rpc.call import AGE_KEY, APPLIED_KEY, UNKNOWN_AGE, Call
from coord.node.rpc.compressed import CompressionCheck
from coord.node.rpc.forwarding import Forwarder
from coord.node.rpc.services.logins import Logins
from coord.node.rpc.services.stray_pointers import check_pointers
from coord.node.rpc.status import etcd_refusal, refusal
from coord.node.rpc.value_reads import ValueReader
from coord.node.runtime import errors
from coord.node.runtime.backup_activity import BackupActivity
from coord.node.runtime.claim_queue import ClaimQueue, Expected
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.errors import CallError
from coord.node.runtime.key_watches.hub import WatchHub
from coord.node.runtime.leader_view import LeaderView
from coord.node.runtime.level_keeper import LevelKeeper
from coord.node.runtime.open_takes import OpenTakes
from coord.node.runtime.output.task_output import TaskOutput
from coord.node.runtime.proposer import Proposer
from coord.node.runtime.repeats import Repeats, replaced
from coord.node.runtime.shares import Shares
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.node.runtime.state_quota import StateQuota
from coord.node.runtime.watches import Watches
from coord.node.runtime.worker_loads import WorkerLoads
from coord.pb.cluster_pb2 import NodeDiagnosis
from coord.replication.port import Replicator
from coord.security.channels import INSECURE, PortCertificates
from coord.storage.values.front import Values

if TYPE_CHECKING:  # a node without TLS starts faster without cryptography
    from coord.security.signing import NodeAuthority

T = TypeVar("T")

# The part of the caller's deadline that a long poll leaves, so that its response arrives in time.
_ANSWER_MARGIN_S = 0.05
_RENEWALS: Final = frozenset(
    {SessionKind.KEEP_ALIVE, TaskKind.HEARTBEAT_TASKS, LockKind.REFRESH_LOCK, LeaseKind.RENEW_LEASE}
)
MAX_PARKED: Final = 65_536  # calls on this node that wait for an event; one user has half
_PARKED_RETRY_MS: Final = 1_000


def numeric_id(text: str) -> int:
    """Return the number that identifies a cluster or a node in etcd's API. It is derived from the
    name, so it is stable."""
    return int.from_bytes(hashlib.sha256(text.encode()).digest()[:8], "big")


def _forget(
    claims: ClaimQueue[asyncio.Future[bool]], expected: Expected, _: asyncio.Future[Reply]
) -> None:
    claims.forget(expected)


@dataclass(slots=True)
class Backend:
    """The parts of one node that services use."""

    cluster_id: str
    node_id: str
    replicator: Replicator
    state_machine: ReplicatedStateMachine
    clock: ClusterClock
    proposer: Proposer[asyncio.Future[Reply]]
    watches: Watches
    key_watches: WatchHub
    output: TaskOutput
    claim_queue: ClaimQueue[asyncio.Future[bool]]
    leadership: LeaderView
    levels: LevelKeeper[asyncio.Future[Reply]]
    forwarder: Forwarder
    encoder: ReplyEncoder
    quota: StateQuota
    history: History
    rules: Rules
    roots: Callable[[], bytes]  # the authorities that this node trusts, as PEM
    certificates: PortCertificates | None = INSECURE  # of the port for clients
    authority: NodeAuthority | None = None
    hold_back_ms: int = 250
    election_timeout_ms: int = 600
    inspect: Callable[[], Awaitable[NodeDiagnosis]] | None = None  # measures the node's machine
    wipe_status: Callable[[], tuple[int, str, str]] | None = None  # see `coord.node.wiping`
    history_copy: Callable[[], str] | None = None  # see `coord.node.history.copier`
    reads: int = 0  # since the start; backups slow down while it grows
    backups: BackupActivity = field(default_factory=BackupActivity)
    worker_loads: WorkerLoads = field(default_factory=WorkerLoads)
    open_takes: OpenTakes = field(default_factory=OpenTakes)
    logins: Logins = field(default_factory=Logins)
    _compression: CompressionCheck = field(default_factory=CompressionCheck)
    _repeats: Repeats = field(default_factory=Repeats)
    _parked: Shares = field(default_factory=lambda: Shares(MAX_PARKED))

    @property
    def state(self) -> State:
        """The applied state of this node."""
        return self.state_machine.machine.state

    @property
    def values(self) -> Values:
        """The bytes that the state refers to."""
        return self.state_machine.values

    def decode(
        self,
        kind: Kind,
        call: Call,
        refuse: Callable[[Rejected], CallError] = refusal,
        *,
        keep: bool = False,
        normalize: Callable[[Any], bool] | None = None,
    ) -> tuple[Command, RequestId | None]:
        """Return the command in a call, checked against the limits. Raises CallError. With `keep`,
        the message stays with the call, because it contains more than the command.
        `normalize` may change the message before it is checked and logged, and returns whether it
        did."""
        try:
            message = call.message
            if message is None:
                message = message_in(kind, call.raw)
                if keep:
                    call.message = message
            elif message.ByteSize() > SCANNED_BYTES:
                check_bytes(kind, call.raw)
            if has_compressed(kind, message):
                self._compression.complete(kind, message)
                call.rewrite(message)
            if normalize is not None and normalize(message):
                call.rewrite(message)
            command, request_id = request_in(kind, message)
        except TooManyPartsError as error:
            raise refuse(error.refusal) from error
        except CodecError as error:
            raise errors.invalid(str(error)) from error
        refused = validate(command) or validate_request_id(request_id)
        if refused is None and MARK in call.raw:
            refused = check_pointers(kind, command)
        if refused is not None:
            raise refuse(refused)
        return command, request_id

    def submit(
        self,
        kind: Kind,
        call: Call,
        command: Command,
        request_id: RequestId | None,
        hold_ms: int = 0,
    ) -> asyncio.Future[Reply]:
        """Submit a decoded call to the log. The result of the future is the reply. Raises CallError
        if the caller may not do this; the same rules are asked again when it is applied."""
        self._check_level(kind, command)
        if not self.is_repeat(request_id):
            self.authorize(call, command)
            members, is_etcd = self.leadership.members.values(), kind in ETCD_KINDS
            refused = self.quota.check(
                self.state,
                members,
                command,
                call.namespace,
                memory_only=is_etcd,
                user=call.caller.user,
            )
            if refused is not None:
                raise etcd_refusal(refused) if is_etcd else refusal(refused)
        state, raw, namespace = self.state, call.raw, call.namespace
        if type(command) is SendMessage:
            opened = resumed_by(state, namespace, command)
        else:
            opened = opened_by(state, namespace, command)
        expected = [self.claim_queue.expect(*key, count) for key, count in opened.items()]
        reply = self.proposer.submit(
            kind,
            raw,
            command,
            principal=call.principal,
            namespace=namespace,
            request_id=request_id,
            owner=call.owner,
            expires_at=call.expires_at,
            hold_ms=hold_ms,
            is_renewal=kind in _RENEWALS,
            cost_us=cost_us(state, command, len(raw), namespace=namespace),
        )
        for one in expected:
            reply.add_done_callback(partial(_forget, self.claim_queue, one))
        return reply

    def is_repeat(self, request_id: RequestId | None) -> bool:
        """Return whether the state has a reply under this identity. Such a request goes to the log,
        whatever its caller may do by now: it is answered there, or refused, but not carried out."""
        if request_id is None:
            return False
        return (request_id.session_id, request_id.sequence) in self.state.replies

    def authorize(self, call: Call, command: Command) -> None:
        """Raise CallError if the caller may not submit a command."""
        access = REGISTRY.commands[type(command)].access
        self.rules.check(call, access.needs, command, access.subject)
        if access.rule is not None and (caller := self.rules.caller(call)) is not None:
            refused = access.rule(self.state, caller, call.namespace, command)
            if refused is not None:
                error = refusal(refused)
                self.rules.refused(call, error, access.subject(command) if access.subject else "")
                raise error

    def _check_level(self, kind: Kind, command: Command) -> None:
        """Raise CallError if a command, or an option that it sets, needs a higher feature level.
        The state machine would silently ignore such an option."""
        level = self.state.level
        if level == HIGHEST_LEVEL:
            return
        needed = KIND_LEVEL.get(kind, 0)
        if needed > level:
            raise errors.level_too_low(kind.name, level, needed)
        newer = REGISTRY.newer_field(command, level)
        if newer is not None:
            raise errors.level_too_low(newer[0], level, newer[1])

    async def write(self, kind: Kind, call: Call) -> bytes:
        """Submit a call to the log and return the response. A refusal is raised as CallError."""
        command, request_id = self.decode(kind, call)
        reply = accepted(await self.submit(kind, call, command, request_id))
        return await self.respond_with_values(call, kind, command, reply)

    async def respond_with_values(
        self, call: Call, kind: Kind, command: Command, reply: Reply
    ) -> bytes:
        """Return the response to a command that was applied, with the values that it contains."""
        if not self.state_machine.machine.state.ctx.refs.count:
            return self.respond(call, kind, command, reply)
        return await self.with_values(
            call, partial(self.respond, call, kind, command, reply), applied=True
        )

    async def with_values(
        self, call: Call, build: Callable[[Read], T], *, applied: bool = False
    ) -> T:
        """Return what `build` makes of stored values. It may run several times, and must bound the
        bytes that it reads: see `coord.node.rpc.value_reads`. Raises CallError."""
        reader = ValueReader(self.values, call, applied=applied)
        return await reader.build(partial(build, reader.read))

    def respond(
        self, call: Call, kind: Kind, command: Command, reply: Reply, read: Read = inline_only
    ) -> bytes:
        """Return the response to a command that was applied. One that contains values needs
        `respond_with_values`."""
        state, encoder = self.state_machine.machine.state, self.encoder
        encoder.at(self.leadership.term, state.revision)
        lookup = StateLookup(state, self.clock.now_ms(), call.namespace, read)
        if call.message is None:
            return encoder.encode(kind, command, reply, lookup)
        call.response = encoder.message(kind, command, reply, lookup)
        return encoder.encode_message(kind, call.response)

    def show(self, message: Message) -> bytes:
        """Return the response to a read: a header followed by `message`."""
        self.encoder.at(self.leadership.term, self.state_machine.machine.state.revision)
        return self.encoder.with_header(message)

    async def read(self, call: Call, *, answer_bytes: int = 0) -> State:
        """Return the state for a linearizable read: on a node that certainly leads, and at least as
        new as at the time of this call. If the call accepts a stale read, return the applied state
        of this node. `answer_bytes` is the maximum size of a large response; room for it is
        reserved before this returns."""
        self.reads += 1
        if call.asks_stale:
            await call.room(answer_bytes)
            return self.read_stale(call)
        await self.replicator.read_barrier()
        await call.room(answer_bytes)
        return self.state_machine.machine.state

    async def newest(self) -> State:
        """Return the state for a linearizable read: on a node that certainly leads, and at least as
        new as at the time of this call."""
        await self.replicator.read_barrier()
        return self.state_machine.machine.state

    def read_stale(self, call: Call) -> State:
        """Return the applied state of this node, whoever leads. The response contains its maximum
        age."""
        max_stale_ms, age_ms = call.max_stale_ms, self.replicator.age_ms()
        if not math.isinf(max_stale_ms) and (age_ms is None or age_ms > max_stale_ms):
            raise errors.too_stale(age_ms, int(max_stale_ms))
        call.tell(
            {
                AGE_KEY: UNKNOWN_AGE if age_ms is None else str(age_ms),
                APPLIED_KEY: str(self.replicator.status().applied_index),
            }
        )
        return self.state_machine.machine.state

    def wait_until(self, call: Call, wait_ms: int, *, grace_s: float = 0.0) -> float:
        """Return the event loop time at which a long poll ends. Raises CallError if the wait is too
        long. `grace_s` extends the call if its deadline allows that."""
        if wait_ms > LIMITS.max_duration_ms:
            raise errors.invalid(
                f"wait_ms is {wait_ms}; allowed values are 0 to {LIMITS.max_duration_ms}", "wait_ms"
            )
        now = asyncio.get_running_loop().time()
        return min(now + wait_ms / 1000 + grace_s, call.expires_at - _ANSWER_MARGIN_S)

    @contextmanager
    def parked(self, call: Call) -> Iterator[None]:
        """Occupy a place for a waiting call while the block runs. Raises CallError BUSY if the
        caller has used up its share of these places."""
        owner = call.owner
        if not self._parked.try_take(owner, 1):
            raise errors.busy(_PARKED_RETRY_MS)
        try:
            yield
        finally:
            self._parked.give_back(owner, 1)

    @asynccontextmanager
    async def until_repeated(self, call: Call, request_id: RequestId | None) -> AsyncIterator[bool]:
        """Run a waiting call in the block, and end it with CallError if its request arrives again.
        Yield whether it is such a repeat itself: see `Repeats.enter`."""
        limit, user = asyncio.timeout(None), call.caller.user
        end = partial(limit.reschedule, 0)
        try:
            async with limit:
                try:
                    yield self._repeats.enter(user, request_id, end)
                finally:
                    self._repeats.leave(user, request_id, end)
        except TimeoutError:
            if limit.expired():
                raise replaced() from None
            raise

    def hold_for(self, remaining_ms: int) -> int:
        """Return how long a renewal may be held back without a risk that its session or lease
        expires."""
        return max(0, min(self.hold_back_ms, remaining_ms // 4))


def accepted(reply: Reply) -> Reply:
    """Return the reply, or raise it as CallError if it is a refusal."""
    if isinstance(reply, Rejected):
        raise refusal(reply)
    return reply


def checked(answer: T | Rejected) -> T:
    """Return the result of a query, or raise it as CallError if it is a refusal."""
    if isinstance(answer, Rejected):
        raise refusal(answer)
    return answer
