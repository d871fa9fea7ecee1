"""The reads that locks and the other primitives have in common."""

from __future__ import annotations

import asyncio
import builtins
from collections.abc import AsyncGenerator
from typing import ClassVar, Final

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.paging import Pager
from coord.client.primitives.grants import Grants
from coord.client.primitives.methods import GET_LOCK, LIST_LOCKS, OBSERVE_LOCK
from coord.client.transport.errors import CoordError, IndefiniteError, NotFoundError
from coord.client.transport.stale import Stale
from coord.client.types import LockHolder, LockInfo, LockWaiter
from coord.common import clock
from coord.pb import lock_pb2 as pb

_POLL_MS: Final = 10_000
_AFTER_ERROR_S: Final = 0.5


class Primitive:
    """The base of the client's parts for locks, semaphores, barriers, elections and groups."""

    _kind: ClassVar[str] = ""  # as requests and responses have it: empty for locks

    def __init__(self, core: ClientContext, grants: Grants | None = None) -> None:
        self._core = core
        self._grants = grants or Grants(core)

    async def get(
        self, name: str, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> LockInfo | None:
        """Return the first 100 holders and waiters of a name, or None if it has neither."""
        try:
            request = pb.GetLockRequest(name=name, kind=self._kind)
            reply = await self._core.read(GET_LOCK, request, timeout_ms, stale=stale)
        except NotFoundError:
            return None
        return info_of(reply.lock) if reply.lock.held or reply.lock.waiters else None

    async def list(
        self,
        prefix: str = "",
        limit: int | None = None,
        after: str = "",
        *,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[LockInfo]:
        """Return up to `limit` names that are in use and start with `prefix`, sorted and
        starting after the name `after`."""
        request = pb.ListLocksRequest(kind=self._kind, prefix=prefix, after_name=after)
        pager = Pager(self._core, timeout_ms, limit or None, stale)
        return [
            info_of(lock)
            async for reply in pager.pages(LIST_LOCKS, request, "locks", after_name="name")
            for lock in reply.locks
            if lock.kind == self._kind
        ]

    async def _holders(self, name: str, timeout_ms: Duration | None) -> pb.ObserveLockResponse:
        request = pb.ObserveLockRequest(kind=self._kind, name=name)
        return await self._core.read(OBSERVE_LOCK, request, timeout_ms)

    async def _changes(
        self, name: str, timeout_ms: Duration | None
    ) -> AsyncGenerator[pb.ObserveLockResponse]:
        """Yield the holders now and after each change. Only the first read fails in an outage."""
        known = await self._holders(name, timeout_ms)
        yield known
        wait_ms = max(_POLL_MS, clock.sure_contact_ms)
        while True:
            request = pb.ObserveLockRequest(
                kind=self._kind, name=name, version=known.version, wait_ms=wait_ms
            )
            try:
                reply = await self._core.read(OBSERVE_LOCK, request, timeout_ms, wait_ms=wait_ms)
            except CoordError as error:
                if not (error.retryable or isinstance(error, IndefiniteError)):
                    raise
                await asyncio.sleep(_AFTER_ERROR_S)
                continue
            if reply.version != known.version:
                known = reply
                yield known


def info_of(lock: pb.LockInfo) -> LockInfo:
    holders = holders_of(lock)
    if lock.held and not holders:
        grant = lock.session_id, lock.holder, lock.fencing_token
        holders = (LockHolder(*grant, remaining_ms=lock.remaining_ms, stopping=lock.stopping),)
    return LockInfo(
        name=lock.name,
        held=lock.held,
        session_id=lock.session_id,
        holder=lock.holder,
        fencing_token=lock.fencing_token,
        remaining_ms=lock.remaining_ms,
        waiters=waiters_of(lock),
        waiter_count=lock.waiter_count or len(lock.waiters),
        kind=lock.kind or "lock",
        shared=not lock.kind and bool(lock.holders),
        holders=holders,
        holder_count=lock.holder_count or len(holders),
        limit=lock.limit,
        permits_used=lock.permits_used,
    )


def holders_of(message: pb.LockInfo | pb.ObserveLockResponse) -> tuple[LockHolder, ...]:
    return tuple(
        LockHolder(
            one.session_id,
            one.holder,
            one.fencing_token,
            one.permits,
            one.value,
            one.remaining_ms,
            one.stopping,
        )
        for one in message.holders
    )


def waiters_of(lock: pb.LockInfo) -> tuple[LockWaiter, ...]:
    return tuple(
        LockWaiter(one.session_id, one.holder, one.ticket, one.permits) for one in lock.waiters
    )


def value_bytes(value: str | bytes) -> bytes:
    return value.encode() if isinstance(value, str) else value
