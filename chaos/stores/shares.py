"""Semaphores and elections of the store in memory, and broken variants of them."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable

from coord.client import LockGrant, LockHolder, StaleFencingTokenError
from coord.client.lost import LostEvent

_LATENCY_S = 0.001
_POLL_S = 0.01

IsOver = Callable[[int], bool]


class Shares:
    """The holders of each name, by token. `is_over` tells whether a session has ended."""

    def __init__(self) -> None:
        self.held: dict[str, dict[int, LockHolder]] = defaultdict(dict)

    def holders(self, name: str, is_over: IsOver) -> list[LockHolder]:
        return [one for one in self.held[name].values() if not is_over(one.session_id)]

    def fits(self, used: int, permits: int, limit: int) -> bool:
        return used + permits <= limit

    def leader(self, name: str, is_over: IsOver) -> LockHolder | None:
        return next(iter(self.holders(name, is_over)), None)

    def check(self, name: str, token: int, is_over: IsOver) -> None:
        if all(one.fencing_token != token for one in self.holders(name, is_over)):
            raise StaleFencingTokenError("not a holder", "STALE_FENCING_TOKEN")

    def check_fence(self, name: str, token: int, is_over: IsOver) -> None:
        self.check(name, token, is_over)

    def release(self, name: str, token: int, is_over: IsOver) -> None:
        self.check(name, token, is_over)
        del self.held[name][token]


class OnePermitTooMany(Shares):
    """Compares the permits in use with the limit before adding the new ones."""

    def fits(self, used: int, permits: int, limit: int) -> bool:
        return used <= limit


class LeakedPermits(Shares):
    """Acknowledges the first release, but keeps its permits for ever."""

    leaked: LockHolder | None = None

    def holders(self, name: str, is_over: IsOver) -> list[LockHolder]:
        return super().holders(name, is_over) + ([self.leaked] if self.leaked else [])

    def release(self, name: str, token: int, is_over: IsOver) -> None:
        self.leaked = self.leaked or LockHolder(0, "", 0, 1)
        super().release(name, token, is_over)


class NoFences(Shares):
    """Applies the writes of former holders."""

    def check_fence(self, name: str, token: int, is_over: IsOver) -> None:
        return


class CachedLeader(Shares):
    """Keeps reporting the first leader that it has found."""

    cached: LockHolder | None = None

    def leader(self, name: str, is_over: IsOver) -> LockHolder | None:
        self.cached = self.cached or super().leader(name, is_over)
        return self.cached


class MemoryShares:
    """`client.semaphores` and `client.elections` of one session."""

    def __init__(
        self, shares: Shares, session_id: int, is_over: IsOver, new_token: Callable[[], int]
    ) -> None:
        self._shares, self._session_id = shares, session_id
        self._is_over, self._new_token = is_over, new_token

    async def acquire(
        self, name: str, limit: int, *, permits: int = 1, wait_ms: int = 0
    ) -> LockGrant | None:
        loop, shares = asyncio.get_running_loop(), self._shares
        deadline = loop.time() + wait_ms / 1_000
        while True:
            await asyncio.sleep(_POLL_S)
            used = sum(one.permits for one in shares.holders(name, self._is_over))
            if shares.fits(used, permits, limit):
                token = self._new_token()
                shares.held[name][token] = LockHolder(self._session_id, "", token, permits)
                return LockGrant(name, "", token, self._session_id, 0, LostEvent())
            if loop.time() >= deadline:
                return None

    async def campaign(self, name: str, *, wait_ms: int | None = None) -> LockGrant | None:
        return await self.acquire(name, 1, wait_ms=wait_ms or 0)

    async def leader(self, name: str) -> LockHolder | None:
        await asyncio.sleep(_LATENCY_S)
        return self._shares.leader(name, self._is_over)
