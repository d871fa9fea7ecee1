"""Leader elections."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, AsyncIterator
from typing import Final

from coord.client.durations import Duration, to_ms
from coord.client.primitives.contenders import Wanted
from coord.client.primitives.grants import LockGrant, not_acquired
from coord.client.primitives.listing import Primitive, holders_of, value_bytes
from coord.client.types import LockHolder

_DAY_MS: Final = 86_400_000


class Elections(Primitive):
    """Choose one leader among candidates, in arrival order, and let others observe who it is."""

    _kind = "election"

    async def campaign(
        self,
        name: str,
        value: str | bytes = b"",
        *,
        holder: str | None = None,
        wait_ms: Duration | None = None,
        timeout_ms: Duration | None = None,
    ) -> LockGrant | None:
        """Wait to become the leader, by default indefinitely. Returns None if another candidate
        still leads after `wait_ms`. Observers see `value`, such as an address, of up to 1,000
        bytes. The leadership lasts until you resign or the session ends."""
        wait_ms = to_ms(wait_ms)
        wanted = Wanted(self._kind, name, holder, value=value_bytes(value))
        while True:
            wait_for_ms = _DAY_MS if wait_ms is None else wait_ms
            grant = await self._grants.acquire(wanted, wait_for_ms, timeout_ms)
            if grant is not None or wait_ms is not None:
                return grant

    async def resign(self, grant: LockGrant, *, timeout_ms: Duration | None = None) -> None:
        """Give up the leadership. Like `locks.release`, this fails if it was already lost."""
        await self._grants.release(grant, timeout_ms=timeout_ms)

    @contextlib.asynccontextmanager
    async def lead(
        self,
        name: str,
        value: str | bytes = b"",
        *,
        holder: str | None = None,
        wait_ms: Duration | None = None,
        timeout_ms: Duration | None = None,
    ) -> AsyncIterator[LockGrant]:
        """Campaign, lead for the duration of an `async with` block, and resign. Raises
        LockNotAcquiredError after `wait_ms`. Losing the leadership does not interrupt the block, so
        watch `grant.lost`. Otherwise a loss raises StaleFencingTokenError at the block's end."""
        wait_ms = to_ms(wait_ms)
        grant = await self.campaign(
            name, value, holder=holder, wait_ms=wait_ms, timeout_ms=timeout_ms
        )
        if grant is None:
            raise not_acquired(f"election {name!r} still had another leader after {wait_ms} ms")
        async with self._grants.holding(grant, timeout_ms, self._kind):
            yield grant

    async def proclaim(
        self, grant: LockGrant, value: str | bytes, *, timeout_ms: Duration | None = None
    ) -> None:
        """Change the leader's value without a new election."""
        await self._grants.set_value(grant, value_bytes(value), timeout_ms)

    async def leader(self, name: str, *, timeout_ms: Duration | None = None) -> LockHolder | None:
        """Return the current leader, or None if there is none."""
        return next(iter(holders_of(await self._holders(name, timeout_ms))), None)

    async def observe(
        self, name: str, *, timeout_ms: Duration | None = None
    ) -> AsyncGenerator[LockHolder | None]:
        """Yield the current leader or None, and again whenever the leader or its value changes. A
        slow reader skips to the latest state. The iteration continues through outages."""
        async with contextlib.aclosing(self._changes(name, timeout_ms)) as changes:
            async for reply in changes:
                yield next(iter(holders_of(reply)), None)
