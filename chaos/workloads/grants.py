"""Semaphores and elections whose holders make fenced writes.

Some holders vanish with their grant. Others have it taken away, and go on writing as a paused
process would. `chaos.checkers.grants` describes the history.
"""

from __future__ import annotations

import asyncio
import random
from abc import abstractmethod
from typing import ClassVar

from chaos.checkers.grants import DRAIN, LEADER, RELEASE, TAKE, WRITE
from chaos.histories.recorder import Process, RefusedError
from chaos.stores.ports import StoreClient
from chaos.workloads.base import Surroundings, Workload
from coord.client import LockGrant

VANISH_SHARE = 0.01  # of the turns; each keeps others waiting for a session's TTL
ZOMBIE_SHARE = 0.2
WAITS_MS = (0, 300, 1_500)


class GrantsWorkload(Workload):
    """Clients that take permits of one name, write under their fence, and release them."""

    limit: ClassVar[int]

    @property
    def key(self) -> str:
        return f"{self.options.prefix}{self.name}"

    @abstractmethod
    async def acquire(self, client: StoreClient, permits: int, wait_ms: int) -> LockGrant | None:
        """Return a grant, or None if it is not free in time."""

    async def look(self, client: StoreClient, process: Process) -> None:
        """Make the reads that the checker judges."""

    async def run_client(self, number: int, rng: random.Random, around: Surroundings) -> None:
        process, name = self.process(around), f"{self.name}-{number}"
        async with around.connect(name) as client:
            while not around.stopping.is_set():
                if rng.random() < VANISH_SHARE:
                    # A client that leaves without ending its session looks like one that crashed.
                    async with around.connect(name, end_session=False) as doomed:
                        await self._take(doomed, process, rng)
                elif (grant := await self._take(client, process, rng)) is not None:
                    await self._use(grant, client, process, rng)
                await self.look(client, process)
                await around.rest(self.pause_s(rng))

    async def finish(self, around: Surroundings) -> None:
        wait_ms = self.options.session_ttl_ms + round(self.options.stuck_after_s * 1_000)
        async with around.connect(f"{self.name}-final") as client:

            async def drain() -> bool:
                return await self.acquire(client, self.limit, wait_ms) is not None

            await self.process(around).call(DRAIN, self.key, None, drain, allowance_s=wait_ms / 1e3)

    async def _take(
        self, client: StoreClient, process: Process, rng: random.Random
    ) -> LockGrant | None:
        permits, wait_ms = min(self.limit, rng.choice((1, 1, 2))), rng.choice(WAITS_MS)

        async def take() -> LockGrant:
            grant = await self.acquire(client, permits, wait_ms)
            if grant is None:
                raise RefusedError("held by others")
            return grant

        return await process.call(
            TAKE,
            self.key,
            {"permits": permits, "limit": self.limit},
            take,
            shown=lambda grant: {"token": grant.fencing_token},
            allowance_s=wait_ms / 1_000,
        )

    async def _use(
        self, grant: LockGrant, client: StoreClient, process: Process, rng: random.Random
    ) -> None:
        token = grant.fencing_token
        held = {"token": token}

        async def write() -> dict[str, int]:
            await asyncio.sleep(rng.uniform(0, 0.03))
            return {"revision": await client.kv.put(self.key, str(token), fence=grant.fence)}

        for _ in range(rng.randint(1, 3)):
            await process.call(WRITE, self.key, held, write)
        if rng.random() < ZOMBIE_SHARE:
            await process.call(
                RELEASE, self.key, held, lambda: client.locks.release_by_token(self.key, token)
            )
            for _ in range(3):
                await process.call(WRITE, self.key, held, write)
        else:
            await process.call(RELEASE, self.key, held, lambda: client.locks.release(grant))
        grant.lost.set()  # if the release has failed, the client repeats it


class SemaphoresWorkload(GrantsWorkload):
    """Holders of one or two of three permits."""

    name: ClassVar[str] = "semaphores"
    checker: ClassVar[str] = "semaphore"
    limit: ClassVar[int] = 3

    async def acquire(self, client: StoreClient, permits: int, wait_ms: int) -> LockGrant | None:
        return await client.semaphores.acquire(
            self.key, self.limit, permits=permits, wait_ms=wait_ms
        )


class ElectionsWorkload(GrantsWorkload):
    """Candidates that also ask who leads."""

    name: ClassVar[str] = "elections"
    checker: ClassVar[str] = "election"
    limit: ClassVar[int] = 1

    async def acquire(self, client: StoreClient, permits: int, wait_ms: int) -> LockGrant | None:
        return await client.elections.campaign(self.key, wait_ms=wait_ms)

    async def look(self, client: StoreClient, process: Process) -> None:
        await process.call(
            LEADER,
            self.key,
            None,
            lambda: client.elections.leader(self.key),
            shown=lambda leader: {"token": 0 if leader is None else leader.fencing_token},
            read_only=True,
        )
