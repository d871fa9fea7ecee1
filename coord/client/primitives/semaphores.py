"""Semaphores."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator

from coord.client.durations import Duration, to_ms
from coord.client.primitives.contenders import Wanted
from coord.client.primitives.grants import LockGrant, not_acquired
from coord.client.primitives.listing import Primitive


class Semaphores(Primitive):
    """Limit how many callers use a resource concurrently. A semaphore exists while it has holders
    or waiters, and all of them must pass the same `limit`."""

    _kind = "semaphore"

    async def acquire(
        self,
        name: str,
        limit: int,
        *,
        permits: int = 1,
        holder: str | None = None,
        wait_ms: Duration = 0,
        timeout_ms: Duration | None = None,
    ) -> LockGrant | None:
        """Take `permits` of the semaphore's `limit` permits, waiting in arrival order for up to
        `wait_ms`. Returns None if they are not free by then. The permits are released when the
        session ends."""
        wanted = Wanted(self._kind, name, holder, permits=permits, limit=limit)
        return await self._grants.acquire(wanted, to_ms(wait_ms), timeout_ms)

    async def release(self, grant: LockGrant, *, timeout_ms: Duration | None = None) -> None:
        """Release the permits of a grant. This fails if they were already lost."""
        await self._grants.release(grant, timeout_ms=timeout_ms)

    @contextlib.asynccontextmanager
    async def hold(
        self,
        name: str,
        limit: int,
        *,
        permits: int = 1,
        holder: str | None = None,
        wait_ms: Duration = 30_000,
        timeout_ms: Duration | None = None,
    ) -> AsyncIterator[LockGrant]:
        """Hold permits for the duration of an `async with` block. Raises LockNotAcquiredError if
        they are not free within `wait_ms`. A loss is reported as in `locks.lock`."""
        wait_ms = to_ms(wait_ms)
        grant = await self.acquire(
            name, limit, permits=permits, holder=holder, wait_ms=wait_ms, timeout_ms=timeout_ms
        )
        if grant is None:
            raise not_acquired(f"semaphore {name!r} had too few free permits for {wait_ms} ms")
        async with self._grants.holding(grant, timeout_ms, self._kind):
            yield grant
