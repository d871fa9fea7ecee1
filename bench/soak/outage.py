"""Locks that are released and waited for while all nodes restart."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

from bench.soak.activities import WrongResultError
from coord.client import Client, CoordError, LockGrant

_TIMEOUT_MS = 2_000  # shorter than the outage, so that the calls fail
_WAIT_MS = 15_000
_RELEASED, _AWAITED = "released-in-outage", "awaited-in-outage"


class Outage:
    """`holder` takes two locks, two semaphores and two elections. It releases one of each while the
    nodes are down. `waiter` waits for the others, and gives up while the nodes are down."""

    def __init__(self, holder: Client, waiter: Client) -> None:
        self._holder, self._waiter = holder, waiter
        self._releases: dict[str, list[Callable[..., Awaitable[None]]]] = {}
        self._waits: list[asyncio.Task[LockGrant | None]] = []

    async def before(self) -> None:
        """Return when the locks are held, and the waiter is in each queue."""
        holder, waiter = self._holder, self._waiter
        for name in (_RELEASED, _AWAITED):
            lock = await holder.locks.acquire(name)
            permit = await holder.semaphores.acquire(name, 1)
            lead = await holder.elections.campaign(name)
            if lock is None or permit is None or lead is None:
                raise WrongResultError(f"the unused name {name} has a holder")
            self._releases[name] = [
                partial(holder.locks.release, lock),
                partial(holder.semaphores.release, permit),
                partial(holder.elections.resign, lead),
            ]
        waits = (
            waiter.locks.acquire(_AWAITED, wait_ms=_WAIT_MS, timeout_ms=_TIMEOUT_MS),
            waiter.semaphores.acquire(_AWAITED, 1, wait_ms=_WAIT_MS, timeout_ms=_TIMEOUT_MS),
            waiter.elections.campaign(_AWAITED, wait_ms=_WAIT_MS, timeout_ms=_TIMEOUT_MS),
        )
        self._waits = [asyncio.create_task(wait) for wait in waits]
        for kind in (holder.locks, holder.semaphores, holder.elections):
            while not ((found := await kind.get(_AWAITED)) and found.waiter_count):
                if any(wait.done() for wait in self._waits):
                    raise WrongResultError("a waiter gave up before the nodes were stopped")
                await asyncio.sleep(0.05)

    async def during(self) -> None:
        """Return when the releases have been tried, and the waiter has given up."""
        for release in self._releases[_RELEASED]:
            with suppress(CoordError):
                await release(timeout_ms=_TIMEOUT_MS)
        for wait in self._waits:
            with suppress(CoordError):
                if await wait is not None:
                    raise WrongResultError("the waiter got a lock that was held")

    async def after(self) -> None:
        """Release the locks that the waiter no longer wants."""
        for release in self._releases[_AWAITED]:
            await release()
