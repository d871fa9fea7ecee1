"""coord.v1.Locks. A waiting Acquire waits in the replicated queue; the call only watches that
queue.

The cost of a waiter does not depend on the number of waiters. Only its own events wake it, and its
response names the holder but no other waiter. Its wait ends in the replicated state at the timeout.
Waiters whose calls end earlier are removed from the queue a few at a time.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterable
from typing import Final

from coord.codec.locks import LockKind, lock_info
from coord.core.base.access import Thing
from coord.core.base.limits import LIMITS
from coord.core.base.paging import DEFAULT_LIST_ITEMS, page_limit
from coord.core.base.refusal import session_not_found
from coord.core.base.request import EventKind, RequestId
from coord.core.locks.commands import AcquireLock, LockReply
from coord.core.locks.queries import get_lock, lock_step
from coord.core.sessions.liveness import is_open
from coord.pb import lock_pb2 as pb
from coord.rpc.call import Call, Method, read_method
from coord.rpc.needs import begins, named, reads
from coord.rpc.paging import MAX_PAGE_BYTES, page_of
from coord.rpc.services.context import Backend, accepted
from coord.rpc.services.lock_leaving import Contender, LockLeaving
from coord.rpc.status import refusal
from coord.runtime.watches import subject

_PATH = "/coord.v1.Locks/"
_KIND = LockKind.ACQUIRE_LOCK
# The replicated state ends a wait on time, and many waits in several entries. If no entry can be
# committed, the call ends by itself this much later.
_END_BY_STATE_S: Final = 2.0
_MAX_WAITERS: Final = 1_000  # in one response
_WAITERS_IN_LISTS: Final = 10
_MAX_LOCK_BYTES: Final = _MAX_WAITERS * (LIMITS.max_name_bytes + 64)


class LockService:
    """The methods for exclusive locks."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        # The number of calls per contender: after a reconnect, two calls may wait for one place in
        # the queue.
        self._waiting: Counter[Contender] = Counter()
        self._leaving = LockLeaving(backend, self._waiting)

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield Method(f"{_PATH}Acquire", self.acquire, needs=None, writes=True)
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

    async def acquire(self, call: Call) -> bytes:
        """Acquire the lock, or wait for it. A call that ends without the lock leaves the queue."""
        backend = self._backend
        command, request_id = backend.decode(_KIND, call)
        assert isinstance(command, AcquireLock)
        if request_id is None or not command.wait_ms:
            reply = accepted(await backend.submit(_KIND, call, command, request_id))
            return backend.respond(call, _KIND, command, reply)
        with backend.parked(call):
            return await self._acquire_or_wait(call, command, request_id)

    async def _acquire_or_wait(
        self, call: Call, command: AcquireLock, request_id: RequestId
    ) -> bytes:
        backend = self._backend
        until = backend.wait_until(call, command.wait_ms, grace_s=_END_BY_STATE_S)
        contender = Contender((call.namespace, command.name), request_id.session_id, command.holder)
        proposal = backend.submit(_KIND, call, command, request_id)
        proposal.add_done_callback(lambda done: done.cancelled() or done.exception())
        self._waiting[contender] += 1
        gone = True
        try:
            await asyncio.wait({proposal})  # which goes on if this call is cancelled
            reply = accepted(proposal.result())
            if isinstance(reply, LockReply) and reply.queued:
                reply = await self._wait_in_queue(contender, until)
                backend.authorize(call, command)  # the caller may have lost its rights meanwhile
            gone = not (isinstance(reply, LockReply) and reply.acquired)
            return backend.respond(call, _KIND, command, reply)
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
                lock = state.locks.get(name)
                if lock is not None and (lock.session_id, lock.holder) == (session_id, holder):
                    return LockReply(True, lock.token, False, 0, state.revision)
                if not is_open(state.ctx, state.session_tables, session_id):
                    raise refusal(session_not_found(session_id))
                if contender not in state.waiting or not await watch.wait(until - loop.time()):
                    return LockReply(False, 0, False, 0, state.revision)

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
            namespace=call.namespace,
        )
        return self._backend.show(
            pb.GetLockResponse(lock=lock_info(found), more_waiters=found.more_waiters)
        )

    async def list_locks(self, call: Call) -> bytes:
        """Return a page of held locks by name, each with its first waiters and their total
        number."""
        request = call.parse(pb.ListLocksRequest)
        backend, namespace = self._backend, call.namespace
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
