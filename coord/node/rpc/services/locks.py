"""coord.v1.Locks. A waiting Acquire or Join waits in the replicated queue; the call only watches
that queue.

The cost of a waiter does not depend on the number of waiters. Only its own events wake it, and its
response names the holder but no other waiter. Its wait ends in the replicated state at the timeout.
Waiters whose calls end earlier are removed from the queue a few at a time.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterable
from functools import partial
from typing import Final

from coord.core.base.access import Thing, Verb
from coord.core.base.bounds import too_many
from coord.core.base.limits import LIMITS
from coord.core.base.names import Name
from coord.core.base.paging import DEFAULT_LIST_ITEMS, page_limit
from coord.core.base.refusal import session_not_found
from coord.core.base.request import EventKind, RequestId
from coord.core.locks.commands import AcquireLock, JoinLock, LockReply, validate_kind
from coord.core.locks.deadlocks import find_cycle
from coord.core.locks.queries import get_lock, holders_version, lock_step
from coord.core.locks.state import (
    LockEvent,
    find_grant,
    grant_of,
    kind_of,
    public_name,
    scope_of,
    shares_of,
)
from coord.core.sessions.liveness import is_open
from coord.node.codec.locks import LockKind, lock_holder, lock_info
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.needs import ANYBODY, begins, named, reads
from coord.node.rpc.paging import MAX_PAGE_BYTES, page_of
from coord.node.rpc.services.context import Backend, accepted
from coord.node.rpc.services.lock_leaving import Contender, LockLeaving
from coord.node.rpc.status import refusal
from coord.node.runtime.gc import wait_for_futures
from coord.node.runtime.watches import subject
from coord.pb import lock_pb2 as pb

_PATH = "/coord.v1.Locks/"
# The replicated state ends a wait on time, and many waits in several entries. If no entry can be
# committed, the call ends by itself this much later.
_END_BY_STATE_S: Final = 2.0
_MAX_WAITERS: Final = 1_000  # in one response
_WAITERS_IN_LISTS: Final = 10
_WAITER_BYTES: Final = LIMITS.max_name_bytes + 64
_HOLDER_BYTES: Final = _WAITER_BYTES + LIMITS.max_holder_value_bytes
_MAX_LOCK_BYTES: Final = _MAX_WAITERS * (_WAITER_BYTES + _HOLDER_BYTES)
_EXPLAINED: Final = 25  # holders, and as many waiters


class LockService:
    """The methods for locks, semaphores, elections, groups and barriers."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        # The number of calls per contender: after a reconnect, two calls may wait for one place in
        # the queue.
        self._waiting: Counter[Contender] = Counter()
        self._leaving = LockLeaving(backend, self._waiting)
        # The holders that were observed last. All observers of a name wake together.
        self._observed: tuple[tuple[Name, int], str, bytes] | None = None

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        for name, kind in (("Acquire", LockKind.ACQUIRE_LOCK), ("Join", LockKind.JOIN_LOCK)):
            yield Method(_PATH + name, partial(self.acquire, kind), needs=None, writes=True)
        yield Method(f"{_PATH}AwaitLoss", self.await_loss, needs=ANYBODY)
        yield Method(
            f"{_PATH}Observe",
            self.observe,
            needs=reads(Thing.LOCK, named(pb.ObserveLockRequest, "name")),
        )
        yield read_method(
            f"{_PATH}Explain", self.explain, reads(Thing.LOCK, named(pb.ExplainLockRequest, "name"))
        )
        yield read_method(
            f"{_PATH}Get",
            self.get,
            reads(Thing.LOCK, named(pb.GetLockRequest, "name")),
            _MAX_LOCK_BYTES,
        )
        yield read_method(
            f"{_PATH}List",
            self.list_locks,
            reads(Thing.LOCK, begins(pb.ListLocksRequest, "prefix")),
            MAX_PAGE_BYTES,
        )

    async def acquire(self, kind: LockKind, call: Call) -> bytes:
        """Acquire the lock, or wait for it. A call that ends without the lock leaves the queue."""
        backend = self._backend
        command, request_id = backend.decode(kind, call)
        assert isinstance(command, AcquireLock | JoinLock)
        if request_id is None or not command.wait_ms:
            reply = accepted(await backend.submit(kind, call, command, request_id))
            return backend.respond(call, kind, command, reply)
        with backend.parked(call):
            return await self._acquire_or_wait(kind, call, command, request_id)

    async def _acquire_or_wait(
        self, kind: LockKind, call: Call, command: AcquireLock | JoinLock, request_id: RequestId
    ) -> bytes:
        backend = self._backend
        until = backend.wait_until(call, command.wait_ms, grace_s=_END_BY_STATE_S)
        scope = scope_of(call.namespace, command.kind if isinstance(command, JoinLock) else "")
        contender = Contender((scope, command.name), request_id.session_id, command.holder)
        proposal = backend.submit(kind, call, command, request_id)
        proposal.add_done_callback(lambda done: done.cancelled() or done.exception())
        self._waiting[contender] += 1
        gone = True
        try:
            await wait_for_futures({proposal})  # which goes on if this call is cancelled
            reply = accepted(proposal.result())
            if isinstance(reply, LockReply) and reply.queued:
                reply = await self._wait_in_queue(contender, until)
                backend.authorize(call, command)  # the caller may have lost its rights meanwhile
            gone = not (isinstance(reply, LockReply) and reply.acquired)
            return backend.respond(call, kind, command, reply)
        finally:
            self._waiting[contender] -= 1
            if not self._waiting[contender]:
                del self._waiting[contender]
                if gone:
                    self._leaving.add(contender, proposal)

    async def _wait_in_queue(self, contender: Contender, until: float) -> LockReply:
        """Wait in the queue. Return a reply with the lock, or without it after the timeout."""
        name, session_id, holder = contender
        backend, loop = self._backend, asyncio.get_running_loop()
        subjects = (
            subject(EventKind.LOCK_GRANTED, name, session_id, holder),
            subject(EventKind.LOCK_WAIT_ENDED, name, session_id, holder),
        )
        with backend.watches.watch(subjects) as watch:
            while True:
                state = backend.state
                lock = grant_of(state.lock_tables, name, session_id, holder)
                if lock is not None:
                    return LockReply(True, lock.token, False, 0, state.revision)
                if not is_open(state.ctx, state.session_tables, session_id):
                    raise refusal(session_not_found(session_id))
                queued = contender in state.waiting
                if not queued or not await watch.wait(until - loop.time()):
                    return LockReply(False, 0, queued, 0, state.revision)

    async def await_loss(self, call: Call) -> bytes:
        """Wait until a session has lost one of these grants. A caller learns only about its own."""
        request, backend = call.parse(pb.AwaitLossRequest), self._backend
        if len(request.grants) > LIMITS.max_batch_items:
            raise refusal(too_many("grants", LIMITS.max_batch_items, "items", len(request.grants)))
        until, loop = backend.wait_until(call, request.wait_ms), asyncio.get_running_loop()
        subjects = [subject(LockEvent.ENDED, str(one.fencing_token)) for one in request.grants]
        with backend.parked(call), backend.watches.watch(subjects) as watch:
            await backend.newest()  # a new leader may not have applied the grants yet
            while not (lost := self._lost(call, request)):
                if not await watch.wait(until - loop.time()):
                    break
        return backend.show(pb.AwaitLossResponse(lost=lost))

    def _lost(self, call: Call, request: pb.AwaitLossRequest) -> list[int]:
        state, session_id = self._backend.state, request.session_id
        session = state.sessions.get(session_id)
        if session is None or not session.belongs_to(self._backend.rules.caller(call)):
            raise refusal(session_not_found(session_id))
        lost = []
        for one in request.grants:
            lock = find_grant(state.lock_tables, (call.namespace, one.name), one.fencing_token)
            if lock is None or lock.session_id != session_id:
                lost.append(one.fencing_token)
        return lost

    async def observe(self, call: Call) -> bytes:
        """Return the shares of a name once they differ from the version that the caller knows."""
        request, backend = call.parse(pb.ObserveLockRequest), self._backend
        name = (_scope(call, request.kind), request.name)
        until, loop = backend.wait_until(call, request.wait_ms), asyncio.get_running_loop()
        changed = subject(LockEvent.HOLDERS_CHANGED, name)
        with backend.parked(call), backend.watches.watch((changed,)) as watch:
            await backend.newest()
            while (found := self._holders(name))[0] == request.version:
                if not await watch.wait(until - loop.time()):
                    return backend.show(pb.ObserveLockResponse(version=request.version))
        await call.room(len(found[1]))
        return backend.show(pb.ObserveLockResponse(version=found[0])) + found[1]

    def _holders(self, name: Name) -> tuple[str, bytes]:
        """Return the version of a name's shares, and their part of a response."""
        state, last = self._backend.state, self._observed
        if last is not None and last[0] == (name, state.revision):
            return last[1], last[2]
        shares = list(shares_of(state.lock_tables, name))
        version = holders_version(shares)
        if last is not None and last[0][0] == name and last[1] == version:
            encoded = last[2]
        else:
            holders = [lock_holder(share) for share in shares]
            encoded = pb.ObserveLockResponse(holders=holders).SerializeToString()
        self._observed = ((name, state.revision), version, encoded)
        return version, encoded

    async def explain(self, call: Call) -> bytes:
        """Return a lock, and a cycle of waits among the names that the caller may read."""
        request, backend = call.parse(pb.ExplainLockRequest), self._backend
        scope = _scope(call, request.kind)
        state = await backend.read(call)
        caller = backend.rules.caller(call)
        cycle = find_cycle(
            state.lock_tables,
            (scope, request.name),
            lambda name: caller is None or caller.may(Verb.READ, Thing.LOCK, public_name(name)),
        )
        lock = get_lock(state, request.name, backend.clock.now_ms(), _EXPLAINED, namespace=scope)
        links = [
            pb.WaitLink(
                kind=kind_of(one.name),
                name=one.name[1],
                session_id=one.session_id,
                holder=one.holder,
                fencing_token=one.token,
            )
            for one in cycle.grants
        ]
        return backend.show(
            pb.ExplainLockResponse(lock=lock_info(lock), cycle=links, incomplete=cycle.incomplete)
        )

    async def get(self, call: Call) -> bytes:
        """Return a lock and a page of its waiters. A lock that nobody holds is free."""
        request = call.parse(pb.GetLockRequest)
        state = await self._backend.read(call, answer_bytes=_MAX_LOCK_BYTES)
        found = get_lock(
            state,
            request.name,
            self._backend.clock.now_ms(),
            max_waiters=min(request.max_waiters or DEFAULT_LIST_ITEMS, _MAX_WAITERS),
            after_ticket=request.after_ticket,
            namespace=_scope(call, request.kind),
        )
        return self._backend.show(
            pb.GetLockResponse(lock=lock_info(found), more_waiters=found.more_waiters)
        )

    async def list_locks(self, call: Call) -> bytes:
        """Return a page of held locks by name, each with its first waiters and their total
        number."""
        request = call.parse(pb.ListLocksRequest)
        backend, namespace = self._backend, _scope(call, request.kind)
        state = await backend.read(call, answer_bytes=MAX_PAGE_BYTES)

        def show(name: str) -> pb.LockInfo:
            now_ms = backend.clock.now_ms()
            return lock_info(
                get_lock(backend.state, name, now_ms, _WAITERS_IN_LISTS, namespace=namespace)
            )

        page = await page_of(
            lambda count, behind: lock_step(
                backend.state, request.prefix, count, behind, namespace
            ),
            show,
            page_limit(state.limits, request.limit),
            request.after_name,
        )
        return backend.show(pb.ListLocksResponse(locks=page.items, more=page.more))


def _scope(call: Call, kind: str) -> str:
    refused = validate_kind(kind)
    if refused is not None:
        raise refusal(refused)
    return scope_of(call.namespace, kind)
