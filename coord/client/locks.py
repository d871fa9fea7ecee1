"""Exclusive and shared locks."""

from __future__ import annotations

import asyncio
import builtins
import contextlib
from collections.abc import AsyncIterator, Collection, Iterable, Mapping

from coord.client.durations import Duration, to_ms
from coord.client.lost import LostEvent
from coord.client.paging import Pager
from coord.client.primitives.contenders import Wanted
from coord.client.primitives.fences import Fence
from coord.client.primitives.grants import LockGrant as LockGrant  # noqa: PLC0414
from coord.client.primitives.grants import not_acquired
from coord.client.primitives.listing import Primitive, info_of, waiters_of
from coord.client.primitives.methods import EXPLAIN_LOCK, GET_LOCK
from coord.client.transport.retry import Deadline
from coord.client.transport.stale import Stale
from coord.client.types import LockInfo, LockWaiter, task_of_holder
from coord.common.records import dataclass
from coord.pb import lock_pb2 as pb


@dataclass(frozen=True, slots=True, eq=False)
class LockSet:
    """Several locks that are held together, by name. `lost` is set when any of them is."""

    grants: Mapping[str, LockGrant]
    lost: LostEvent

    @property
    def fence(self) -> tuple[Fence, ...]:
        """Pass this as `fence=` to a key-value write that needs all of the locks."""
        return tuple(grant.fence for grant in self.grants.values())


@dataclass(frozen=True, slots=True)
class WaitLink:
    """A session or run that holds `name` while it waits for the next link's name in a cycle."""

    kind: str
    name: str
    session_id: int
    holder: str
    fencing_token: int

    @property
    def task_id(self) -> str:
        """The run that holds the lock with `ctx.lock`, or empty for a session."""
        return task_of_holder(self.session_id, self.holder)


@dataclass(frozen=True, slots=True)
class LockExplanation:
    """Why the waiters of a lock wait. The blockers are `lock.holders`.

    `cycle` is empty unless sessions or runs wait for each other. The tasks that share a client
    count as one session, so a cycle is a deadlock only if each wait is in the task that has the
    grant. `complete` is false if the search was too large, or reached a name that you may not read.
    """

    lock: LockInfo
    cycle: tuple[WaitLink, ...]
    complete: bool


class Locks(Primitive):
    """Acquire, release and inspect locks."""

    async def acquire(
        self,
        name: str,
        *,
        holder: str | None = None,
        ttl_ms: Duration = 0,
        wait_ms: Duration = 0,
        shared: bool = False,
        timeout_ms: Duration | None = None,
    ) -> LockGrant | None:
        """Acquire a lock, waiting in its first-come, first-served queue for up to `wait_ms`.
        Returns None if the lock is still held by another holder. `timeout_ms` is added to
        `wait_ms`.

        The lock is released when the session ends. With `ttl_ms`, it also expires unless you
        refresh it in time. `holder` distinguishes contenders within a session, and the current
        holder can acquire the lock again immediately. By default, each call uses a new holder made
        of the client's name and a number.

        A `shared` lock can have many holders, but none alongside an exclusive one. A shared request
        waits behind an earlier exclusive one, so readers cannot starve a writer.

        A call that fails or is cancelled leaves neither a new grant nor a place in the queue, once
        the cluster can be reached.
        """
        wanted = Wanted("lock", name, holder, to_ms(ttl_ms), permits=int(shared))
        return await self._grants.acquire(wanted, to_ms(wait_ms), timeout_ms)

    async def release(self, grant: LockGrant, *, timeout_ms: Duration | None = None) -> None:
        """Release a lock. Raises SessionExpiredError or StaleFencingTokenError if it was already
        lost. If the call fails or is cancelled, the client keeps trying in the background."""
        await self._grants.release(grant, timeout_ms=timeout_ms)

    async def release_by_token(
        self, name: str, fencing_token: int, *, timeout_ms: Duration | None = None
    ) -> None:
        """Release a lock by its fencing token, for example one that another process acquired. This
        also works for a semaphore, an election and a group. The holder is notified."""
        await self._grants.release_by_token(name, fencing_token, timeout_ms)

    async def refresh(self, grant: LockGrant, *, timeout_ms: Duration | None = None) -> int:
        """Restart the TTL of a lock that has one, and return the TTL. Sets `grant.lost` if the
        cluster rejects the refresh."""
        return await self._grants.refresh(grant, timeout_ms=timeout_ms)

    async def waiters(
        self,
        name: str,
        limit: int | None = None,
        after: int = 0,
        *,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[LockWaiter]:
        """Return up to `limit` waiters of a lock in queue order, starting after the ticket
        `after`."""
        pages = Pager(self._core, timeout_ms, limit or None, stale).pages(
            GET_LOCK,
            pb.GetLockRequest(name=name, after_ticket=after),
            "lock.waiters",
            more="more_waiters",
            size="max_waiters",
            after_ticket="ticket",
        )
        return [one async for reply in pages for one in waiters_of(reply.lock)]

    async def explain(
        self, name: str, *, kind: str = "lock", timeout_ms: Duration | None = None
    ) -> LockExplanation:
        """Return who blocks the waiters of a lock, and any deadlock cycle that they are part of or
        wait behind. `kind` can also be "semaphore" or "election"."""
        request = pb.ExplainLockRequest(kind=kind, name=name)
        reply = await self._core.read(EXPLAIN_LOCK, request, timeout_ms)
        cycle = tuple(
            WaitLink(one.kind, one.name, one.session_id, one.holder, one.fencing_token)
            for one in reply.cycle
        )
        return LockExplanation(info_of(reply.lock), cycle, not reply.incomplete)

    @contextlib.asynccontextmanager
    async def lock(
        self,
        name: str,
        *,
        holder: str | None = None,
        ttl_ms: Duration = 0,
        wait_ms: Duration = 30_000,
        shared: bool = False,
        timeout_ms: Duration | None = None,
    ) -> AsyncIterator[LockGrant]:
        """Hold a lock for the duration of an `async with` block. With `ttl_ms`, the client
        refreshes the lock automatically. Raises LockNotAcquiredError if it cannot be acquired
        within `wait_ms`.

        Losing the lock does not interrupt the block, so check `grant.lost` and pass
        `grant.fencing_token` to the protected resource. A block that has never checked `grant.lost`
        raises StaleFencingTokenError at its end if the lock was lost. The lock is released on exit,
        including on cancellation.
        """
        wait_ms = to_ms(wait_ms)
        grant = await self.acquire(
            name,
            holder=holder,
            ttl_ms=to_ms(ttl_ms),
            wait_ms=wait_ms,
            shared=shared,
            timeout_ms=timeout_ms,
        )
        if grant is None:
            raise not_acquired(f"lock {name!r} did not become free within {wait_ms} ms")
        async with self._grants.holding(grant, timeout_ms):
            yield grant

    @contextlib.asynccontextmanager
    async def lock_all(
        self,
        names: Iterable[str],
        *,
        holder: str | None = None,
        ttl_ms: Duration = 0,
        wait_ms: Duration = 30_000,
        shared: bool | Collection[str] = False,
        timeout_ms: Duration | None = None,
    ) -> AsyncIterator[LockSet]:
        """Hold several locks for the duration of an `async with` block. They are acquired in the
        order of their names, so callers of this method cannot deadlock each other.

        `shared` is True for all locks, or lists those to share. If they are not all acquired within
        `wait_ms`, those that this call acquired are released and LockNotAcquiredError is raised.
        """
        wait_ms = to_ms(wait_ms)
        if isinstance(names, str) or isinstance(shared, str):
            raise TypeError("pass a list of lock names, not a single string")
        ordered = sorted(set(names))
        readers = set(ordered if shared is True else shared or ())
        if not ordered:
            raise ValueError("names must not be empty")
        if unknown := readers.difference(ordered):
            raise ValueError(f"shared lists {min(unknown)!r}, which is not in names")
        wait = Deadline(wait_ms) if wait_ms else None
        grants: dict[str, LockGrant] = {}
        earlier: builtins.list[LockGrant] = []  # the holder keeps these if the block never begins
        async with contextlib.AsyncExitStack() as stack:
            for name in ordered:
                wanted = Wanted("lock", name, holder, to_ms(ttl_ms), permits=int(name in readers))
                left_ms, was_held = wait.remaining_ms if wait else 0, self._grants.holds(wanted)
                grant = await self._grants.acquire(wanted, left_ms, timeout_ms)
                if grant is None:
                    raise not_acquired(
                        f"lock {name!r} did not become free within {wait_ms} ms", name
                    )
                grants[name] = grant
                if was_held:
                    earlier.append(grant)
                else:
                    await stack.enter_async_context(self._grants.holding(grant, timeout_ms))
            for name, grant in grants.items():
                if grant.lost.has_ended():
                    raise not_acquired(f"lock {name!r} was lost while waiting for the others")
            for grant in earlier:
                await stack.enter_async_context(self._grants.holding(grant, timeout_ms))
            lost = _AnyLost([grant.lost for grant in grants.values()])
            stack.callback(lost.end)
            yield LockSet(grants, lost)


class _AnyLost(LostEvent):
    """An event that is set when any of several is."""

    def __init__(self, events: list[LostEvent]) -> None:
        super().__init__(lambda: min(one.until_s for one in events), asyncio.get_running_loop())
        self._events = events
        self._waits = [asyncio.ensure_future(one.ended()) for one in events]
        for wait in self._waits:
            wait.add_done_callback(lambda _: self.set())

    def has_ended(self) -> bool:
        return super().has_ended() or any(one.has_ended() for one in self._events)

    def end(self) -> None:
        for one in self._events:
            one.is_watched |= self.is_watched
        self.set()
        for wait in self._waits:
            wait.cancel()
