"""The grants that a client holds, of locks and of every other primitive. A grant belongs to a
session and a holder. The protected resource must check the fencing token, because a paused client
may wrongly believe that it still holds its grant.

A grant that was reported as lost is given up, even if the session survives. Its holder has stopped,
so other callers should not have to wait for it. `contenders` does that in the background, and also
cleans up after calls that fail.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from functools import partial
from weakref import WeakSet

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.lost import LostEvent
from coord.client.primitives.contenders import Contender, Contenders, Wanted
from coord.client.primitives.fences import Fence
from coord.client.primitives.losses import LossWatch
from coord.client.primitives.methods import REFRESH, RELEASE_LOCK, SET_VALUE
from coord.client.primitives.observers import Acquired, on_grant
from coord.client.session import Session
from coord.client.shielding import shielded
from coord.client.transport.errors import (
    CoordError,
    DefiniteError,
    FailedPreconditionError,
    IndefiniteError,
    LockNotAcquiredError,
    NotFoundError,
    SessionExpiredError,
    StaleFencingTokenError,
)
from coord.client.transport.read_only import check_may_write
from coord.client.transport.retry import Deadline
from coord.common import clock
from coord.common.records import dataclass
from coord.pb import common_pb2
from coord.pb import lock_pb2 as pb
from coord.workflow.sparing import is_caller_spared

_MAX_NAME_BYTES = 240  # leaves room for the number behind it
_NOT_HELD = (StaleFencingTokenError, NotFoundError, FailedPreconditionError)
_GONE = (*_NOT_HELD, SessionExpiredError)


@dataclass(frozen=True, slots=True, eq=False)
class LockGrant:
    """An acquired lock, permit, leadership or membership. `fencing_token` increases with every
    grant.

    `lost` is set as soon as the grant may have been lost: another client released it, the session
    ended or was not confirmed for a full TTL, or the grant's own TTL expired. `lost.is_set()`
    checks the clock, so it is accurate even right after the process was suspended. The client
    releases a lost grant. If a `with` block has lost its lock, permit or leadership, and its code
    has never checked `lost`, the block raises StaleFencingTokenError at its end.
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


class _Held:
    """A lock that this client believes it holds. `lost` is its event; `lost.set` gives the lock
    up."""

    def __init__(self, contender: Contender, on_lost: Callable[[], None]) -> None:
        self.contender = contender
        self.session = contender.session
        self.lost = _HeldLost(self._until_s, on_lost)
        self._own_end_s = math.inf
        self.extended_to_s = 0.0  # by another thread
        self._expiry: asyncio.TimerHandle | None = None
        self.session.watch(self.lost)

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
        self._losses = LossWatch(core, self.ended)
        self._contenders = Contenders(core)
        self._unconfirmed: WeakSet[LostEvent] = WeakSet()  # of grants whose release has failed
        self._released: WeakSet[LostEvent] = WeakSet()  # of grants that their code has released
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
        while True:
            session = await self._core.keeper.get(deadline)
            contender = await self._contenders.begin_call(session, wanted, deadline)
            try:
                return await self._contend(contender, wanted, wait, deadline)
            except SessionExpiredError:  # it holds nothing any more: try again in a new session
                if wanted.kind == "barrier":
                    raise  # it may have been counted, and must not arrive twice
            except DefiniteError as error:
                if error.retryable:
                    self._contenders.outage = error.copy()
                raise
            finally:
                self._contenders.end_call(contender)
                if wanted.kind == "barrier":
                    await self._contenders.withdraw(contender)

    async def _contend(
        self, contender: Contender, wanted: Wanted, wait: Deadline | None, deadline: Deadline
    ) -> tuple[LockGrant | None, pb.AcquireLockResponse]:
        renewed = False
        may_confirm = wanted.kind != "barrier"  # a party must not arrive twice
        while True:
            left_ms = wait.remaining_ms if wait else 0
            asked_at_s = clock.now_s()
            try:
                reply = await contender.ask(wanted, left_ms, deadline)
            except IndefiniteError as error:
                if error.reason == "SEQUENCE_FORGOTTEN":
                    continue  # other calls needed its place among the sequences
                raise
            if reply.acquired and may_confirm and contender.session.is_overdue():
                # A grant is only as certain as its session, so this one would be lost immediately.
                # Renew the session, and then ask again in case the grant has ended meanwhile.
                may_confirm = False
                await self._confirm_session(contender, deadline)
            elif reply.acquired:
                # The TTL is only certain from the time of the request, which a wait has used up.
                waited_ms = (clock.now_s() - asked_at_s) * 1_000
                renewed = not renewed and left_ms > 0 and 0 < wanted.ttl_ms < 3 * waited_ms
                if not renewed:
                    return self._granted(contender, wanted, reply, asked_at_s), reply
            elif wait is None or wait.remaining_ms == 0:
                contender.in_doubt |= reply.queued
                return None, reply

    async def _confirm_session(self, contender: Contender, deadline: Deadline) -> None:
        try:
            await self._core.keeper.confirm(contender.session, deadline)
        except BaseException:
            contender.in_doubt = True  # it has a grant that its caller will not receive
            raise

    def holds(self, wanted: Wanted) -> bool:
        """Return whether this holder has its grant from an earlier call."""
        return self._contenders.holds(wanted)

    async def release(self, grant: LockGrant, *, timeout_ms: Duration | None = None) -> None:
        deadline, token = self._core.deadline(timeout_ms), grant.fencing_token
        if (held := self._own(grant.name, token)) is None:
            await self._release_again(grant, deadline)
            return
        check_may_write()
        self._forget(token)
        self._released.add(held.lost)
        try:
            await self._contenders.release(held.contender, token, deadline)
        except BaseException as error:
            if not isinstance(error, _GONE):
                self._unconfirmed.add(grant.lost)
            raise
        finally:
            held.lost.set()

    async def _release_again(self, grant: LockGrant, deadline: Deadline) -> None:
        """Release a grant that this client has already given up."""

        def build(header: common_pb2.RequestHeader) -> pb.ReleaseLockRequest:
            return pb.ReleaseLockRequest(
                header=header, name=grant.name, fencing_token=grant.fencing_token
            )

        session = await self._session_of(grant, deadline)
        try:
            await self._core.writer.write_in(session, RELEASE_LOCK, build, deadline)
        except _NOT_HELD:
            if grant.lost not in self._unconfirmed:
                raise  # otherwise the caller repeats a failed release, and the cleanup came first
        self._unconfirmed.discard(grant.lost)

    async def release_by_token(self, name: str, token: int, timeout_ms: Duration | None) -> None:
        def build(header: common_pb2.RequestHeader) -> pb.ReleaseLockRequest:
            return pb.ReleaseLockRequest(header=header, name=name, fencing_token=token)

        deadline = self._core.deadline(timeout_ms)
        try:
            await self._core.writer.write(RELEASE_LOCK, build, deadline)
        except BaseException:
            if self._own(name, token):
                self._give_up(token)
            raise
        self.ended(token)

    def _own(self, name: str, token: int) -> _Held | None:
        held = self._held.get(token)
        return held if held is not None and held.contender.name == name else None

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
        self, grant: LockGrant, timeout_ms: Duration | None, kind: str = "lock"
    ) -> AsyncIterator[LockGrant]:
        """Keep a grant for the duration of a block, and release it on exit. An exception from the
        block takes precedence over the outcome of the release."""
        refreshing = asyncio.ensure_future(self._keep_refreshed(grant)) if grant.ttl_ms else None
        if refreshing is not None:
            self.refreshed.add(grant)
            refreshing.add_done_callback(lambda _: self.refreshed.discard(grant))
        try:
            yield grant
        except BaseException:
            with contextlib.suppress(CoordError):
                await self._leave(grant, refreshing, timeout_ms)
            raise
        was_kept = await self._leave(grant, refreshing, timeout_ms)
        if not (was_kept or grant.lost.is_watched or kind == "group" or is_caller_spared()):
            raise StaleFencingTokenError(
                f"{kind} {grant.name!r} was lost before its block ended, so another holder may have"
                " run at the same time. The block's work was not undone. Pass fence=grant.fence to"
                " its writes, and check grant.lost in the block to handle a loss yourself",
                "STALE_FENCING_TOKEN",
                {"name": grant.name},
            )

    async def _leave(
        self, grant: LockGrant, refreshing: asyncio.Future[None] | None, timeout_ms: Duration | None
    ) -> bool:
        """End a block. Return whether the grant has lasted until its code released it."""
        if refreshing is not None:
            refreshing.cancel()
        if grant.lost.has_ended():
            grant.lost.set()  # and with that it is given up
            return grant.lost in self._released
        release = asyncio.ensure_future(self.release(grant, timeout_ms=timeout_ms))
        try:
            await shielded(release)
        except _GONE:
            return False
        except asyncio.CancelledError:
            await asyncio.wait({release})
            if not release.cancelled():
                release.exception()
            raise
        return True

    async def close(self) -> None:
        await self._losses.close()
        for token in [*self._held]:
            self.ended(token)
        await self._contenders.close()

    def _granted(
        self, contender: Contender, wanted: Wanted, reply: pb.AcquireLockResponse, asked_at_s: float
    ) -> LockGrant:
        name, ttl_ms, token = wanted.name, wanted.ttl_ms, reply.fencing_token
        held = self._held.get(token)
        is_new = held is None or held.lost.has_ended()
        if held is None or is_new:
            if contender.token:
                self.ended(contender.token)  # or its timer would give up the new grant
            held = self._held[token] = _Held(contender, partial(self._give_up, token))
            contender.token = token
            self._losses.add(contender.session, name, token)
        if ttl_ms:
            left_ms = reply.lock.remaining_ms or _left_ms(ttl_ms, asked_at_s)
            held.extended_to_s = 0.0  # the new TTL may be shorter
            held.renew(min(left_ms, ttl_ms))
        if token == contender.released_token or held.lost.told:
            self._give_up(token)  # a concurrent call has released it, or the session has ended
        if (observer := on_grant.get()) is not None:
            observer(Acquired(wanted.kind, name, held.lost, is_new=is_new))
        session_id = contender.session.session_id
        return LockGrant(name, wanted.holder or "", token, session_id, ttl_ms, held.lost)

    def _forget(self, token: int) -> _Held | None:
        self._losses.remove(token)
        held = self._held.pop(token, None)
        if held is not None:
            held.drop()
            held.contender.token = 0
        return held

    def ended(self, token: int) -> None:
        """Notify the holder of a grant that the cluster has ended."""
        if (held := self._forget(token)) is not None:
            held.lost.set()
            self._contenders.review(held.contender)

    def _give_up(self, token: int) -> None:
        """Give up a grant that was reported as lost, which the cluster may still have."""
        if (held := self._held.get(token)) is not None:
            held.contender.in_doubt = True
            self.ended(token)

    def _new_holder(self) -> str:
        self._last_holder += 1
        name = self._core.name.encode()[:_MAX_NAME_BYTES].decode(errors="ignore")
        return f"{name}#{self._last_holder}"

    async def _session_of(self, grant: LockGrant, deadline: Deadline) -> Session:
        if self._core.keeper.session_id == grant.session_id:
            return await self._core.keeper.get(deadline)
        grant.lost.set()
        raise SessionExpiredError(
            f"the session that held lock {grant.name!r} has ended", "SESSION_NOT_FOUND"
        )

    async def _keep_refreshed(self, grant: LockGrant) -> None:
        while not grant.lost.has_ended():
            await asyncio.sleep(grant.ttl_ms / 3_000)
            try:
                await self.refresh(grant, timeout_ms=max(grant.ttl_ms, 100))
            except _GONE:
                return
            except CoordError:
                continue  # out of reach: `lost` is set when the TTL is over


def not_acquired(message: str, name: str = "") -> LockNotAcquiredError:
    """`name` is the one of several locks that is held by another."""
    metadata = {"name": name} if name else None
    return LockNotAcquiredError(message, "LOCK_NOT_ACQUIRED", metadata, True)


def _left_ms(ttl_ms: int, since_s: float) -> int:
    gone_ms = int((clock.now_s() - since_s) * 1_000)
    return max(1, ttl_ms - gone_ms)
