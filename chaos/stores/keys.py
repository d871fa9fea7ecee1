"""Watches and leases on keys for the store in memory."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Protocol

from coord.client import KeyLease, NotFoundError, WatchEvent

LATENCY_S = 0.001


class KeyStore(Protocol):
    """The part of `chaos.stores.memory.MemoryStore` that is needed here."""

    key_leases: dict[int, tuple[int, float]]

    def next_revision(self) -> int: ...
    def changes_from(self, prefix: bytes, revision: int) -> list[WatchEvent]: ...
    def lease_end(self, ttl_ms: int, *, renewal: bool) -> float: ...
    def expire_leases(self) -> None: ...


class MemoryWatch:
    def __init__(self, store: KeyStore, prefix: bytes, revision: int) -> None:
        self._read: Callable[[int], list[WatchEvent]] = lambda at: store.changes_from(prefix, at)
        self._next_revision = revision

    async def next_batch(self) -> list[WatchEvent]:
        while not (events := self._read(self._next_revision)):  # noqa: ASYNC110
            await asyncio.sleep(10 * LATENCY_S)
        self._next_revision = events[-1].revision + 1
        return events

    def close(self) -> None:
        """Do nothing, because no resource is held."""


class MemoryLeases:
    def __init__(self, store: KeyStore) -> None:
        self._store = store

    async def grant(self, ttl_ms: int) -> KeyLease:
        await asyncio.sleep(LATENCY_S)
        store = self._store
        lease_id = store.next_revision()
        store.key_leases[lease_id] = (ttl_ms, store.lease_end(ttl_ms, renewal=False))
        return KeyLease(lease_id, ttl_ms)

    async def keep_alive(self, lease_id: int) -> int:
        await asyncio.sleep(LATENCY_S)
        store = self._store
        store.expire_leases()
        if lease_id not in store.key_leases:
            raise NotFoundError("the lease has ended", "LEASE_NOT_FOUND")
        ttl_ms, end = store.key_leases[lease_id]
        store.key_leases[lease_id] = (ttl_ms, max(end, store.lease_end(ttl_ms, renewal=True)))
        return ttl_ms
