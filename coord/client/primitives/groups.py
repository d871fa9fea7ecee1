"""Group membership."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, AsyncIterator

from coord.client.durations import Duration
from coord.client.primitives.contenders import Wanted
from coord.client.primitives.grants import LockGrant
from coord.client.primitives.listing import Primitive, holders_of, value_bytes
from coord.client.transport.errors import ResourceExhaustedError
from coord.client.types import LockHolder


class Groups(Primitive):
    """Register the live instances of a service, and discover them."""

    _kind = "group"

    async def join(
        self,
        name: str,
        value: str | bytes = b"",
        *,
        holder: str | None = None,
        timeout_ms: Duration | None = None,
    ) -> LockGrant:
        """Become a member until you leave or the session ends. `holder` is the member's name, and
        `value` describes it in up to 1,000 bytes, for example by its address. Join again if
        `grant.lost` is set. Raises ResourceExhaustedError if the group is full."""
        wanted = Wanted(self._kind, name, holder, value=value_bytes(value))
        grant, reply = await self._grants.contend(wanted, 0, timeout_ms)
        if grant is None:
            raise ResourceExhaustedError(
                f"group {name!r} is full with {reply.lock.holder_count} members: split it",
                "LIMIT_EXCEEDED",
            )
        return grant

    async def leave(self, grant: LockGrant, *, timeout_ms: Duration | None = None) -> None:
        """End a membership. Like `locks.release`, this fails if it was already lost."""
        await self._grants.release(grant, timeout_ms=timeout_ms)

    @contextlib.asynccontextmanager
    async def member(
        self,
        name: str,
        value: str | bytes = b"",
        *,
        holder: str | None = None,
        timeout_ms: Duration | None = None,
    ) -> AsyncIterator[LockGrant]:
        """Be a member for the duration of an `async with` block. See `join`."""
        grant = await self.join(name, value, holder=holder, timeout_ms=timeout_ms)
        async with self._grants.holding(grant, timeout_ms, self._kind):
            yield grant

    async def update(
        self, grant: LockGrant, value: str | bytes, *, timeout_ms: Duration | None = None
    ) -> None:
        """Change a member's value."""
        await self._grants.set_value(grant, value_bytes(value), timeout_ms)

    async def members(
        self, name: str, *, timeout_ms: Duration | None = None
    ) -> tuple[LockHolder, ...]:
        """Return all members, oldest first."""
        return holders_of(await self._holders(name, timeout_ms))

    async def observe(
        self, name: str, *, timeout_ms: Duration | None = None
    ) -> AsyncGenerator[tuple[LockHolder, ...]]:
        """Yield all members, and again whenever one joins, leaves or changes its value. A slow
        reader skips to the latest state. The iteration continues through outages."""
        async with contextlib.aclosing(self._changes(name, timeout_ms)) as changes:
            async for reply in changes:
                yield holders_of(reply)
