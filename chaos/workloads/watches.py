"""Watches and leases on keys."""

from __future__ import annotations

import asyncio
import itertools
import random
from typing import Any, ClassVar

from chaos.histories.recorder import Process
from chaos.stores.ports import StoreClient, WatchPort
from chaos.workloads.base import Surroundings, Workload, WorkloadOptions
from coord.client import CoordError, WatchEvent

KEYS = 5
TTL_MS = 2_000
LOOK_S = 0.1
LAST_EVENTS_S = 10.0  # less than a run waits for its clients


class WatchesWorkload(Workload):
    """Half of the clients write. The others each keep one watch open through all faults."""

    name: ClassVar[str] = "watches"
    checker: ClassVar[str] = "watch"

    def __init__(self, options: WorkloadOptions, seed: int) -> None:
        super().__init__(options, seed)
        self._prefix = f"{options.prefix}watched/"
        self._values = itertools.count()
        self._first = self._last = 0  # the revisions to watch from, and of the last write

    async def prepare(self, around: Surroundings) -> None:
        async with around.connect(f"{self.name}-first") as client:
            self._first = await client.kv.put(f"{self.options.prefix}watch-start", "") + 1

    async def run_client(self, number: int, rng: random.Random, around: Surroundings) -> None:
        process = self.process(around)
        async with around.connect(f"{self.name}-{number}") as client:
            if number % 2:
                await self._watch(f"watcher-{number}", client, process, around)
                return
            while not around.stopping.is_set():
                await self._put(f"{self._prefix}{rng.randrange(KEYS)}", client, process)
                await around.rest(self.pause_s(rng))

    async def finish(self, around: Surroundings) -> None:
        """Read all changes once more, from the history."""
        async with around.connect(f"{self.name}-final") as client:
            around.stopping.set()
            await self._watch("final", client, self.process(around), around)

    async def _put(self, key: str, client: StoreClient, process: Process) -> None:
        value = str(next(self._values))
        revision = await process.call(
            "put", key, value, lambda: client.kv.put(key, value), shown=lambda at: [at, value]
        )
        self._last = max(self._last, revision or 0)

    async def _watch(
        self, name: str, client: StoreClient, process: Process, around: Surroundings
    ) -> None:
        watch = client.kv.watch(self._prefix, prefix=True, revision=self._first)
        seen, looks_left = 0, LAST_EVENTS_S / LOOK_S

        def record(f: str, value: Any) -> None:
            around.recorder.record(process.number, "invoke", f, name, None, self.name)
            around.recorder.record(process.number, "ok", f, name, value, self.name)

        try:
            while not around.stopping.is_set() or (seen < self._last and looks_left > 0):
                if events := await _next_events(watch):
                    record(
                        "events", [[e.revision, e.key.decode(), e.value.decode()] for e in events]
                    )
                    seen = events[-1].revision
                elif around.stopping.is_set():
                    looks_left -= 1
            record("watched", self._last)
        except CoordError as error:
            if seen:  # otherwise a fault has kept it from starting
                record("broken", error.reason)
        finally:
            watch.close()


async def _next_events(watch: WatchPort) -> list[WatchEvent]:
    try:
        async with asyncio.timeout(LOOK_S):
            return await watch.next_batch()
    except TimeoutError:
        return []


class KeyLeasesWorkload(Workload):
    """Each client puts a key with a lease, renews that a few times, and waits for the key to go."""

    name: ClassVar[str] = "key-leases"
    checker: ClassVar[str] = "key-lease"

    async def run_client(self, number: int, rng: random.Random, around: Surroundings) -> None:
        process = self.process(around)
        async with around.connect(f"{self.name}-{number}") as client:
            while not around.stopping.is_set():
                lease = await process.call(
                    "grant", None, None, lambda: client.leases.grant(TTL_MS), shown=_lease_shown
                )
                if lease is not None:
                    await self._use(lease.id, rng.randrange(3), client, process, around)
                await around.rest(self.pause_s(rng))

    async def finish(self, around: Surroundings) -> None:
        """Wait until no key is left."""

        async def left() -> list[str]:
            for _ in range(round(self.options.stuck_after_s / LOOK_S)):
                found = await client.kv.get_prefix(f"{self.options.prefix}leased/")
                if not found:
                    break
                await asyncio.sleep(LOOK_S)
            return [one.key.decode() for one in found]

        async with around.connect(f"{self.name}-final") as client:
            wait_s = 2 * self.options.stuck_after_s
            await self.process(around).call(
                "left", None, None, left, read_only=True, allowance_s=wait_s
            )

    async def _use(
        self, lease: int, renewals: int, client: StoreClient, process: Process, around: Surroundings
    ) -> None:
        key, name = f"{self.options.prefix}leased/{lease}", str(lease)

        async def exists() -> bool:
            return await client.kv.get(key) is not None

        if not await process.call(
            "attach", name, None, lambda: client.kv.put(key, "", lease=lease)
        ):
            return
        for turn in itertools.count(1):
            if around.stopping.is_set():
                return
            await around.rest(LOOK_S)
            if turn % 5 == 0 and turn // 5 <= renewals:
                await process.call("renew", name, None, lambda: client.leases.keep_alive(lease))
            if await process.call("exists", name, None, exists, read_only=True) is False:
                return


def _lease_shown(lease: Any) -> dict[str, Any]:
    return {"lease": str(lease.id), "ttl_ms": lease.ttl_ms}
