"""v3lockpb.Lock and v3electionpb.Election, on keys and leases as in etcd.

A contender writes the key NAME/LEASE, and the oldest key under NAME/ wins. These calls therefore
exclude clients that follow the same recipe themselves, such as `etcdctl lock`. A contender waits
for the key just before its own, so a release wakes one call."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable
from functools import partial
from typing import Any, Final

from google.protobuf.message import Message

from coord.common.records import dataclass
from coord.core.base.access import Needs, Thing, beginning_with
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.request import EventKind
from coord.core.batch import Reply
from coord.core.kv.keys import KeyValue
from coord.core.kv.reads import KvRange, SortOrder, SortTarget
from coord.core.kv.transactions import KvTxnReply
from coord.core.state import State
from coord.node.codec.kv import KvKind, LeaseKind, key_value, txn_of
from coord.node.codec.row import Kind
from coord.node.rpc.call import Call, Method
from coord.node.rpc.etcd.streams import header_of
from coord.node.rpc.needs import reads
from coord.node.rpc.services.context import Backend
from coord.node.rpc.status import etcd_refusal
from coord.node.runtime.errors import CallError, Code
from coord.node.runtime.gc import wait_for_futures
from coord.node.runtime.watches import subject
from coord.pb import etcd_election_pb2 as election_pb
from coord.pb import etcd_lock_pb2 as lock_pb
from coord.pb import etcd_rpc_pb2 as pb
from coord.replication.port import ReplicationError

LOCK: Final = "/v3lockpb.Lock/"
ELECTION: Final = "/v3electionpb.Election/"
_DEFAULT_TTL_S: Final = 60  # of the lease for a request that names none
_LOOK_AGAIN_S: Final = 3_600.0

READS_CONTENDERS: Final[Needs] = reads(
    Thing.KEY, lambda state, namespace, name: (beginning_with(name + b"/"),)
)
"""What a caller needs to see the keys of a name. Its request is that name."""


@dataclass(slots=True)
class _Attempt:
    """The overlapping calls for one key, such as a call and its retry."""

    calls: int = 0
    entered: bool = False  # the transaction of one of them was accepted
    created: bool = False  # one of them wrote the key
    has_won: bool = False  # one of them returned it


class EtcdLockService:
    """The unary methods of both services. Their writes are checked as key-value commands."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._attempts: dict[bytes, _Attempt] = {}  # by key

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield Method(f"{LOCK}Lock", self.lock, needs=None, writes=True)
        yield Method(f"{LOCK}Unlock", self.unlock, needs=None, writes=True)
        yield Method(f"{ELECTION}Campaign", self.campaign, needs=None, writes=True)
        yield Method(f"{ELECTION}Proclaim", self.proclaim, needs=None, writes=True)
        yield Method(f"{ELECTION}Resign", self.resign, needs=None, writes=True)
        yield Method(f"{ELECTION}Leader", self.leader, needs=None)

    async def lock(self, call: Call) -> bytes:
        request = call.parse(lock_pb.LockRequest)
        own = await self._contend(call, request.name, request.lease, None)
        response = lock_pb.LockResponse(header=header_of(self._backend), key=own.key)
        return response.SerializeToString()

    async def unlock(self, call: Call) -> bytes:
        delete = pb.DeleteRangeRequest(key=call.parse(lock_pb.UnlockRequest).key)
        reply = _accepted(await self._submit(call, KvKind.KV_DELETE, delete))
        header = header_of(self._backend, reply.revision)
        return lock_pb.UnlockResponse(header=header).SerializeToString()

    async def campaign(self, call: Call) -> bytes:
        request = call.parse(election_pb.CampaignRequest)
        own = await self._contend(call, request.name, request.lease, request.value)
        leader = election_pb.LeaderKey(
            name=request.name, key=own.key, rev=own.create_revision, lease=own.lease
        )
        response = election_pb.CampaignResponse(header=header_of(self._backend), leader=leader)
        return response.SerializeToString()

    async def proclaim(self, call: Call) -> bytes:
        request = call.parse(election_pb.ProclaimRequest)
        leader = _leader_in(request)
        put = pb.PutRequest(key=leader.key, value=request.value, lease=leader.lease)
        txn = _if_created(leader.key, leader.rev, pb.RequestOp(request_put=put))
        txn.compare.add(key=leader.key, target=pb.Compare.VERSION, result=pb.Compare.GREATER)
        reply = _accepted(await self._submit(call, KvKind.KV_TXN, txn))
        if not reply.succeeded:
            raise _failure("election: not leader")
        header = header_of(self._backend, reply.revision)
        return election_pb.ProclaimResponse(header=header).SerializeToString()

    async def resign(self, call: Call) -> bytes:
        leader = _leader_in(call.parse(election_pb.ResignRequest))
        txn = _deletion(leader.key, leader.rev)
        reply = _accepted(await self._submit(call, KvKind.KV_TXN, txn))
        header = header_of(self._backend, reply.revision)
        return election_pb.ResignResponse(header=header).SerializeToString()

    async def leader(self, call: Call) -> bytes:
        backend, name = self._backend, call.parse(election_pb.LeaderRequest).name
        state = await backend.newest()
        backend.rules.check(call, READS_CONTENDERS, name)
        found = leader_of(state, name)
        if found is None:
            raise _failure("election: no leader")
        response = leader_response(backend, found)
        await call.room(len(response))
        return response

    async def _contend(self, call: Call, name: bytes, lease: int, value: bytes | None) -> KeyValue:
        """Write the caller's key unless it exists, and return it once it is the oldest. With a
        `value`, an existing key gets that value. A call that fails or is cancelled meanwhile
        removes the key, which would otherwise block others for as long as the lease is renewed."""
        backend = self._backend
        backend.rules.check(call, READS_CONTENDERS, name)
        with backend.parked(call):
            if not lease:
                grant = pb.LeaseGrantRequest(TTL=_DEFAULT_TTL_S)
                lease = _accepted(await self._submit(call, LeaseKind.GRANT_LEASE, grant)).lease_id
            key = b"%s/%x" % (name, lease)
            proposal = self._submit(call, KvKind.KV_TXN, _entry(key, lease, value))
            attempt = self._attempts.setdefault(key, _Attempt())
            attempt.calls += 1
            try:
                await wait_for_futures({proposal})  # which continues if this call is cancelled
                _accepted(proposal.result())
                own = await self._wait_for_turn(name, key)
                backend.rules.check(call, READS_CONTENDERS, name)
                attempt.has_won = True
                return own
            finally:
                proposal.add_done_callback(partial(self._end_call, name, key))

    async def _wait_for_turn(self, name: bytes, key: bytes) -> KeyValue:
        while True:
            state = self._backend.state
            own, leases = state.kv.live.get(key), state.kv.leases
            # The keys of an overdue lease exist until its turn comes.
            if own is None or (own.lease and not leases.alive(own.lease, state.ctx.session_ms)):
                raise _failure("mutex: session is expired")
            before = _predecessor(state, name, own)
            if before is None:
                return own
            changes = [
                subject(EventKind.KV_CHANGED, one.decode("latin-1")) for one in (key, before)
            ]
            with self._backend.watches.watch(changes) as watch:
                await watch.wait(_LOOK_AGAIN_S)

    def _end_call(self, name: bytes, key: bytes, proposal: asyncio.Future[Reply]) -> None:
        attempt = self._attempts[key]
        attempt.calls -= 1
        reply = None if proposal.cancelled() or proposal.exception() else proposal.result()
        if isinstance(reply, KvTxnReply):
            attempt.entered = True
            attempt.created |= reply.succeeded
        if not attempt.calls:
            del self._attempts[key]
            if attempt.entered and not attempt.has_won:
                self._withdraw(name, key, created=attempt.created)

    def _withdraw(self, name: bytes, key: bytes, *, created: bool) -> None:
        """Remove the key of calls that have ended, on behalf of the node: their user may have lost
        its rights. A lock that the caller held before these calls stays."""
        state = self._backend.state
        own = state.kv.live.get(key)
        if own is None:
            return
        # If this node no longer leads, the key ends with its lease.
        with contextlib.suppress(CallError, ReplicationError):
            if created or _predecessor(state, name, own) is not None:
                txn = _deletion(key, own.create_revision)
                done = self._backend.proposer.submit(
                    KvKind.KV_TXN, txn.SerializeToString(), txn_of(txn)
                )
                done.add_done_callback(lambda _: done.cancelled() or done.exception())

    def _submit(self, call: Call, kind: Kind, request: Message) -> asyncio.Future[Reply]:
        inner = call.with_request(request)
        command, _ = self._backend.decode(kind, inner, etcd_refusal)
        return self._backend.submit(kind, inner, command, None)


def leader_of(state: State, name: bytes) -> KeyValue | None:
    """Return the oldest key of a name. Raises CallError if it has too many."""
    return next(iter(_by_age(state, name, SortOrder.ASCEND, 0)), None)


def leader_response(backend: Backend, leader: KeyValue) -> bytes:
    response = election_pb.LeaderResponse(header=header_of(backend), kv=key_value(leader))
    return response.SerializeToString()


def _predecessor(state: State, name: bytes, own: KeyValue) -> bytes | None:
    if own.create_revision == 1:  # the bound 0 would mean none
        return None
    found = _by_age(state, name, SortOrder.DESCEND, own.create_revision - 1)
    return found[0].key if found else None


def _by_age(state: State, name: bytes, order: SortOrder, newest: int) -> tuple[KeyValue, ...]:
    read = KvRange(name + b"/", name + b"0", 1, 0, order, SortTarget.CREATE)
    read.max_create_revision = newest
    found: tuple[KeyValue, ...] = _accepted(state.kv.range(read, state.key_revision)).kvs
    return found


def _if_created(key: bytes, revision: int, then: pb.RequestOp) -> pb.TxnRequest:
    created = pb.Compare(key=key, target=pb.Compare.CREATE, create_revision=revision)
    return pb.TxnRequest(compare=[created], success=[then])


def _entry(key: bytes, lease: int, value: bytes | None) -> pb.TxnRequest:
    put = pb.RequestOp(request_put=pb.PutRequest(key=key, value=value, lease=lease))
    txn = _if_created(key, 0, put)
    if value is not None:
        differs = pb.Compare(
            key=key, target=pb.Compare.VALUE, result=pb.Compare.NOT_EQUAL, value=value
        )
        txn.failure.add(request_txn=pb.TxnRequest(compare=[differs], success=[put]))
    return txn


def _deletion(key: bytes, revision: int) -> pb.TxnRequest:
    delete = pb.DeleteRangeRequest(key=key)
    return _if_created(key, revision, pb.RequestOp(request_delete_range=delete))


def _leader_in(
    request: election_pb.ProclaimRequest | election_pb.ResignRequest,
) -> election_pb.LeaderKey:
    if not request.HasField("leader"):
        raise _failure('"leader" field must be provided', Reason.INVALID_ARGUMENT)
    return request.leader


def _failure(message: str, reason: Reason = Reason.LOCK_NOT_HELD) -> CallError:
    """Return an error with the code and the text that etcd sends."""
    return CallError(Code.UNKNOWN, reason, message)


def _accepted(reply: object) -> Any:
    if isinstance(reply, Rejected):
        raise etcd_refusal(reply)
    return reply
