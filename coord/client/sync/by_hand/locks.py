"""Blocking versions of the lock grant types."""

from __future__ import annotations

import asyncio
import contextlib
from datetime import timedelta

from coord.client import locks as _async
from coord.client.primitives.fences import Fence
from coord.client.sync.loop import BlockingLoop
from coord.common.durations import to_seconds

__all__ = ["LockGrant", "LockSet", "LostSignal"]


class LostSignal:
    """A flag that is set when a lock may have been lost."""

    def __init__(self, loop: BlockingLoop, event: asyncio.Event) -> None:
        self._loop = loop
        self._event = event

    def is_set(self) -> bool:
        return self._event.is_set()

    def wait(self, timeout_s: float | timedelta | None = None) -> bool:
        """Block until the flag is set or `timeout_s` elapses. Returns whether it is set."""

        async def waiting() -> bool:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(None if timeout_s is None else to_seconds(timeout_s)):
                    await self._event.wait()
            return self._event.is_set()

        return self._loop.run(waiting())


class LockGrant:
    """An acquired lock. See `coord.client.LockGrant`."""

    def __init__(self, loop: BlockingLoop, inner: _async.LockGrant) -> None:
        self.inner = inner
        self.lost = LostSignal(loop, inner.lost)

    @property
    def name(self) -> str:
        return self.inner.name

    @property
    def holder(self) -> str:
        return self.inner.holder

    @property
    def fencing_token(self) -> int:
        return self.inner.fencing_token

    @property
    def session_id(self) -> int:
        return self.inner.session_id

    @property
    def ttl_ms(self) -> int:
        return self.inner.ttl_ms

    @property
    def fence(self) -> Fence:
        return self.inner.fence


class LockSet:
    """Several locks that are held together. See `coord.client.LockSet`."""

    def __init__(self, loop: BlockingLoop, inner: _async.LockSet) -> None:
        self.grants = {name: LockGrant(loop, grant) for name, grant in inner.grants.items()}
        self.lost = LostSignal(loop, inner.lost)
        self.fence = inner.fence
