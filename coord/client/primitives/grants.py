"""The grants that a client holds, of locks and of every other primitive. A grant belongs to a
session and a holder. The protected resource must check the fencing token, because a paused client
may wrongly believe that it still holds its grant.

A call that is cancelled or times out may leave the grant held or the caller in the wait queue, so
the client undoes it in the background.

The client also releases a grant in the background after reporting it as lost, even if the session
survives. The former holder has stopped, so other callers should not have to wait for it.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from functools import partial

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.lost import LostEvent
from coord.client.primitives.cleanups import Cleanups, Contender
from coord.client.primitives.fences import Fence
from coord.client.primitives.losses import LossWatch
from coord.client.primitives.methods import (
    ACQUIRE,
    JOIN_LOCK,
    LEAVE_LOCK,
    REFRESH,
    RELEASE_LOCK,
    SET_VALUE,
)
from coord.client.primitives.observers import Acquired, on_grant
from coord.client.session import Session
from coord.client.shielding import shielded
from coord.client.transport.errors import (
    CoordError,
    FailedPreconditionError,
    IndefiniteError,
    LockNotAcquiredError,
    NotFoundError,
    SessionExpiredError,
    StaleFencingTokenError,
)
from coord.client.transport.retry import Deadline
from coord.common import clock
from coord.common.records import dataclass
from coord.pb import common_pb2
from coord.pb import lock_pb2 as pb

_MAX_NAME_BYTES = 240  # leaves room for the number behind it
_GIVE_UP_AGAIN_S = 0.2
_GONE = (StaleFencingTokenError, NotFoundError, FailedPreconditionError, SessionExpiredError)


@dataclass(frozen=True, slots=True, eq=False)
class LockGrant:
    """An acquired lock, permit, leadership or membership. `fencing_token` increases with every
    grant.

    `lost` is set as soon as the grant may have been lost: another client released it, the session
    ended or was not confirmed for a full TTL, or the grant's own TTL expired. `lost.is_set()`
    checks the clock, so it is accurate even right after the process was suspended. The client
    releases a lost grant.
    """

    name: str
    holder: str
    fencing_token: int
    session_id: int
    ttl_ms: int
    lost: LostEvent

    @property
    def fence(self) -> Fence:
        """Pass this as `fence=` to a key-value write that must not outlast the grant."""
        return Fence.grant(self.name, self.fencing_token)


@dataclass(frozen=True, slots=True)
class Wanted:
    """What a contender asks for. `permits` is 0 for an exclusive lock."""

    kind: str
    name: str
    holder: str | None
    ttl_ms: int = 0
    permits: int = 1
    limit: int = 0
    value: bytes = b""

    @property
    def is_exclusive(self) -> bool:
        return self.kind == "lock" and not self.permits

    @property
    def contender(self) -> Contender:
        return (self.kind, self.name, self.holder)


class _Held:
    """A lock that this client believes it holds. `lost` is its event; `lost.set` gives the lock
    up."""

    def __init__(self, session: Session, wanted: Wanted, on_lost: Callable[[], None]) -> None:
        self.session = session
        self.wanted = wanted
        self.lost = _HeldLost(self._until_s, on_lost)
        self._own_end_s = math.inf
        self.extended_to_s = 0.0  # by another thread
        self._expiry: asyncio.TimerHandle | None = None
        session.watch(self.lost)

    def _until_s(self) -> float:
        return min(max(self._own_end_s, self.extended_to_s), self.session.alive_until_s)

    def renew(self, left_ms: int) -> None:
        """Note that the lock's own TTL ends after this time, unless it is refreshed."""
        if self._expiry is not None:
            self._expiry.cancel()
        if self.lost.told:
            self.lost.set()  # its holder was told that it is lost before this came
            return
        self._own_end_s = clock.now_s() + left_ms / 1_000
        self._await_expiry()

    def _await_expiry(self, reached_s: float | None = None) -> None:
        end_s = max(self._own_end_s, self.extended_to_s)
        if end_s == reached_s:
            self.lost.set()
            return
        loop = asyncio.get_running_loop()
        self._expiry = loop.call_later(end_s - clock.now_s(), self._await_expiry, end_s)

    def drop(self) -> None:
        """Tell the holder nothing more, except that the lock is gone."""
        if self._expiry is not None:
            self._expiry.cancel()
        self.session.unwatch(self.lost)
        self.lost.drop()


class _HeldLost(LostEvent):
    """An event that calls back once, when it is set."""

    def __init__(self, until_s: Callable[[], float], on_lost: Callable[[], None]) -> None:
        super().__init__(until_s, asyncio.get_running_loop())
        self._on_lost: Callable[[], None] | None = on_lost

    def drop(self) -> None:
        self._on_lost = None

    def set(self) -> None:
        super().set()
        on_lost, self._on_lost = self._on_lost, None
        if on_lost is not None:
            on_lost()


class Grants:
    """Acquires, keeps and releases the grants of one client."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core
        self._held: dict[int, _Held] = {}  # by fencing token
        self._by_contender: dict[Contender, _Held] = {}
        self._losses = LossWatch(core, self.ended)
        self._cleanups = Cleanups(self._is_held)
        self._last_holder = 0
        self.refreshed: set[LockGrant] = set()  # those with a TTL that a block keeps renewing

    async def acquire(
        self, wanted: Wanted, wait_ms: int, timeout_ms: Duration | None
    ) -> LockGrant | None:
        """Return the grant, or None if it did not become free within `wait_ms`."""
        return (await self.contend(wanted, wait_ms, timeout_ms))[0]

    async def contend(
        self, wanted: Wanted, wait_ms: int, timeout_ms: Duration | None
    ) -> tuple[LockGrant | None, pb.AcquireLockResponse]:
        """Like `acquire`, but also return the last response."""
        deadline = self._core.deadline(timeout_ms, wait_ms=wait_ms)
        if wanted.holder is None:
            wanted = replace(wanted, holder=self._new_holder())
        wait = Deadline(wait_ms) if wait_ms else None
        await self._cleanups.wait(wanted.contender, deadline)
        with self._cleanups.calling(wanted.contender):
            return await self._contend(wanted, wait, deadline)

    async def _contend(
        self, wanted: Wanted, wait: Deadline | None, deadline: Deadline
    ) -> tuple[LockGrant | None, pb.AcquireLockResponse]:
        renewed = False
        while True:
            session = await self._core.keeper.get(deadline)
            left_ms = wait.remaining_ms if wait else 0
            asked_at_s = clock.now_s()
            try:
                reply = await self._ask(session, wanted, left_ms, deadline)
            except SessionExpiredError:
                if wanted.kind == "barrier":
                    raise  # it may have been counted, and must not arrive twice
                continue  # it holds nothing any more: try again under a new session
            except (asyncio.CancelledError, IndefiniteError) as error:
                if isinstance(error, CoordError) and error.reason == "SEQUENCE_FORGOTTEN":
                    continue  # other calls needed its place among the sequences
                self._abandon_soon(session, wanted)
                raise
            if reply.acquired:
                # The TTL is only certain from the time of the request, which a wait has used up.
                waited_ms = (clock.now_s() - asked_at_s) * 1_000
                renewed = not renewed and left_ms > 0 and 0 < wanted.ttl_ms < 3 * waited_ms
                if not renewed:
                    return self._granted(session, wanted, reply, asked_at_s), reply
            elif wait is None or wait.remaining_ms == 0:
                if reply.queued and wait is not None:
                    self._abandon_soon(session, wanted)
                return None, reply

    async def release(self, grant: LockGrant, *, timeout_ms: Duration | None = None) -> None:
        deadline = self._core.deadline(timeout_ms)
        self._forget(grant.fencing_token)
        session = await self._session_of(grant, deadline)

        def build(header: common_pb2.RequestHeader) -> pb.ReleaseLockRequest:
            return pb.ReleaseLockRequest(
                header=header, name=grant.name, fencing_token=grant.fencing_token
            )

        try:
            await self._core.writer.write_in(session, RELEASE_LOCK, build, deadline)
        finally:
            grant.lost.set()

    async def refresh(self, grant: LockGrant, *, timeout_ms: Duration | None = None) -> int:
        deadline = self._core.deadline(timeout_ms)
        session = await self._session_of(grant, deadline)

        def build(header: common_pb2.RequestHeader) -> pb.RefreshLockRequest:
            return pb.RefreshLockRequest(
                header=header, name=grant.name, fencing_token=grant.fencing_token
            )

        sent_at_s = clock.now_s()
        try:
            reply = await self._core.writer.write_in(session, REFRESH, build, deadline)
        except _GONE:
            grant.lost.set()
            raise
        held = self._held.get(grant.fencing_token)
        if held is not None and reply.ttl_ms:
            held.renew(_left_ms(reply.ttl_ms, sent_at_s))
        return reply.ttl_ms

    def extend(self, grant: LockGrant, until_s: float) -> None:
        """Record a refresh that another client has made. Any thread may call this."""
        if (held := self._held.get(grant.fencing_token)) is not None:
            held.extended_to_s = until_s

    async def set_value(self, grant: LockGrant, value: bytes, timeout_ms: Duration | None) -> None:
        deadline = self._core.deadline(timeout_ms)
        session = await self._session_of(grant, deadline)

        def build(header: common_pb2.RequestHeader) -> pb.SetLockValueRequest:
            return pb.SetLockValueRequest(
                header=header, name=grant.name, fencing_token=grant.fencing_token, value=value
            )

        await self._core.writer.write_in(session, SET_VALUE, build, deadline)

    @contextlib.asynccontextmanager
    async def holding(
        self, grant: LockGrant, timeout_ms: Duration | None
    ) -> AsyncIterator[LockGrant]:
        """Keep a grant for the duration of a block, and release it on exit."""
        refreshing = asyncio.ensure_future(self._keep_refreshed(grant)) if grant.ttl_ms else None
        if refreshing is not None:
            self.refreshed.add(grant)
            refreshing.add_done_callback(lambda _: self.refreshed.discard(grant))
        try:
            yield grant
        except BaseException:
            await self._leave(grant, refreshing, timeout_ms, failed=True)
            raise
        else:
            await self._leave(grant, refreshing, timeout_ms)

    async def _leave(
        self,
        grant: LockGrant,
        refreshing: asyncio.Future[None] | None,
        timeout_ms: Duration | None,
        *,
        failed: bool = False,
    ) -> None:
        """End a block under the lock. `failed` means that an exception ended it, which counts for
        more than the outcome of the release."""
        if refreshing is not None:
            refreshing.cancel()
        if grant.lost.is_set():
            grant.lost.set()  # and with that it is given up
            return
        held = self._held.get(grant.fencing_token)
        try:
            await self._release_surely(grant, timeout_ms)
        except CoordError as error:
            if held is not None and error.retryable:
                self._give_up(held.session, held.wanted, grant.fencing_token)
            if not failed:
                raise

    async def close(self) -> None:
        await self._losses.close()
        for held in self._held.values():
            held.drop()
            held.lost.set()
        self._held.clear()
        self._by_contender.clear()
        await self._cleanups.close()

    async def _ask(
        self, session: Session, wanted: Wanted, wait_ms: int, deadline: Deadline
    ) -> pb.AcquireLockResponse:
        def acquire(header: common_pb2.RequestHeader) -> pb.AcquireLockRequest:
            return pb.AcquireLockRequest(
                header=header,
                name=wanted.name,
                holder=wanted.holder,
                ttl_ms=wanted.ttl_ms,
                wait_ms=wait_ms,
            )

        def join(header: common_pb2.RequestHeader) -> pb.JoinLockRequest:
            return pb.JoinLockRequest(
                header=header,
                kind=wanted.kind,
                name=wanted.name,
                holder=wanted.holder,
                ttl_ms=wanted.ttl_ms,
                wait_ms=wait_ms,
                permits=wanted.permits,
                limit=wanted.limit,
                value=wanted.value,
            )

        writer = self._core.writer
        if wanted.is_exclusive:
            return await writer.write_in(session, ACQUIRE, acquire, deadline, wait_ms=wait_ms)
        return await writer.write_in(session, JOIN_LOCK, join, deadline, wait_ms=wait_ms)

    def _granted(
        self, session: Session, wanted: Wanted, reply: pb.AcquireLockResponse, asked_at_s: float
    ) -> LockGrant:
        name, ttl_ms, token = wanted.name, wanted.ttl_ms, reply.fencing_token
        held = self._held.get(token)
        if held is None or held.lost.is_set():
            self.ended(token)  # or its timer would give up the new grant, which has its token
            held = _Held(session, wanted, lambda: self._give_up(session, wanted, token))
            self._held[token] = self._by_contender[wanted.contender] = held
            self._losses.add(session, name, token)
        if ttl_ms:
            left_ms = reply.lock.remaining_ms or _left_ms(ttl_ms, asked_at_s)
            held.extended_to_s = 0.0  # the new TTL may be shorter
            held.renew(min(left_ms, ttl_ms))
        if (observer := on_grant.get()) is not None:
            observer(Acquired(wanted.kind, name, held.lost))
        return LockGrant(name, wanted.holder or "", token, session.session_id, ttl_ms, held.lost)

    def _forget(self, token: int) -> _Held | None:
        self._losses.remove(token)
        held = self._held.pop(token, None)
        if held is not None:
            held.drop()
            if self._by_contender.get(held.wanted.contender) is held:
                del self._by_contender[held.wanted.contender]
        return held

    def _is_held(self, contender: Contender) -> bool:
        held = self._by_contender.get(contender)
        return held is not None and not held.lost.is_set()

    def ended(self, token: int) -> None:
        """Notify the holder of a grant that the cluster has ended."""
        held = self._forget(token)
        if held is not None:
            held.lost.set()

    def _new_holder(self) -> str:
        self._last_holder += 1
        name = self._core.name.encode()[:_MAX_NAME_BYTES].decode(errors="ignore")
        return f"{name}#{self._last_holder}"

    def _give_up(self, session: Session, wanted: Wanted, token: int) -> None:
        """Give up a lock that was reported as lost, so that its waiters need not wait for the end
        of the session."""
        self._forget(token)
        if self._core.closed or session.lost.is_set():
            return
        if self._cleanups.is_calling(wanted.contender):  # that call may get another token
            self._abandon_soon(session, wanted)
        else:
            release = partial(self._release_lost, session, wanted.name, token)
            self._cleanups.add(wanted.contender, release)

    async def _release_lost(self, session: Session, name: str, token: int) -> None:
        def build(header: common_pb2.RequestHeader) -> pb.ReleaseLockRequest:
            return pb.ReleaseLockRequest(header=header, name=name, fencing_token=token)

        write = self._core.writer.write_in
        await self._persist(session, lambda deadline: write(session, RELEASE_LOCK, build, deadline))

    async def _persist(
        self, session: Session, write: Callable[[Deadline], Awaitable[object]]
    ) -> None:
        """Repeat a cleanup until the cluster answers it. A session outlives an outage of the whole
        cluster, and so would what it holds."""
        while not session.lost.is_set():
            try:
                await write(Deadline(max(self._core.timeout_ms, session.ttl_ms)))
            except CoordError as error:
                if not (error.retryable or isinstance(error, IndefiniteError)):
                    return
                await asyncio.sleep(_GIVE_UP_AGAIN_S)
            else:
                return

    async def _session_of(self, grant: LockGrant, deadline: Deadline) -> Session:
        if self._core.keeper.session_id == grant.session_id:
            return await self._core.keeper.get(deadline)
        grant.lost.set()
        raise SessionExpiredError(
            f"the session that held lock {grant.name!r} has ended", "SESSION_NOT_FOUND"
        )

    async def _keep_refreshed(self, grant: LockGrant) -> None:
        while not grant.lost.is_set():
            await asyncio.sleep(grant.ttl_ms / 3_000)
            try:
                await self.refresh(grant, timeout_ms=max(grant.ttl_ms, 100))
            except _GONE:
                return
            except CoordError:
                continue  # out of reach: `lost` is set when the TTL is over

    async def _release_surely(self, grant: LockGrant, timeout_ms: Duration | None) -> None:
        release = asyncio.ensure_future(self.release(grant, timeout_ms=timeout_ms))
        try:
            await shielded(release)
        except _GONE:
            return  # the block is over, and so is the lock
        except asyncio.CancelledError:
            await asyncio.wait({release})
            if not release.cancelled():
                release.exception()
            raise

    def _abandon_soon(self, session: Session, wanted: Wanted) -> None:
        self._cleanups.add(wanted.contender, partial(self._abandon, session, wanted))

    async def _abandon(self, session: Session, wanted: Wanted) -> None:
        """Leave the queue, or release the grant. For an exclusive lock this uses only the methods
        that every cluster has: asking again either confirms the grant or ends the wait."""

        def leave(header: common_pb2.RequestHeader) -> pb.LeaveLockRequest:
            return pb.LeaveLockRequest(
                header=header,
                kind=wanted.kind,
                name=wanted.name,
                holder=wanted.holder,
                release=True,
            )

        async def undo(deadline: Deadline) -> None:
            if not wanted.is_exclusive:
                await self._core.writer.write_in(session, LEAVE_LOCK, leave, deadline)
                return
            reply = await self._ask(session, replace(wanted, ttl_ms=0), 1, deadline)
            if reply.acquired:
                await self._release_lost(session, wanted.name, reply.fencing_token)

        await self._persist(session, undo)


def not_acquired(message: str, name: str = "") -> LockNotAcquiredError:
    """`name` is the one of several locks that is held by another."""
    metadata = {"name": name} if name else None
    return LockNotAcquiredError(message, "LOCK_NOT_ACQUIRED", metadata, True)


def _left_ms(ttl_ms: int, since_s: float) -> int:
    gone_ms = int((clock.now_s() - since_s) * 1_000)
    return max(1, ttl_ms - gone_ms)
