"""Schedules with short intervals, which clients keep storing again, as redeployed workers do."""

from __future__ import annotations

import asyncio
import random
import time
from collections import defaultdict
from typing import Any, ClassVar, Final

from chaos.checkers.schedules import LOOK, RUNS, Look
from chaos.histories.recorder import Process
from chaos.stores.ports import StoreClient
from chaos.workloads.base import Surroundings, Workload, WorkloadOptions
from coord.client import TaskSpec
from coord.client.schedules.types import DUE_LABEL, SCHEDULE_LABEL

TIMINGS: Final = ((100, 0), (250, 0), (1_000, 500))  # interval and jitter
CATCH_UP_MS: Final = 60_000
LIST_LIMIT: Final = 1_000_000
_LOOK_AGAIN_S: Final = 0.05


class SchedulesWorkload(Workload):
    """Nothing works on the tasks, so all runs are still there in the end."""

    name: ClassVar[str] = "schedules"
    checker: ClassVar[str] = "schedules"

    def __init__(self, options: WorkloadOptions, seed: int) -> None:
        super().__init__(options, seed)
        self._queue = f"{options.prefix}scheduled"
        self._timings = {f"{options.prefix}every-{one[0]}": one for one in TIMINGS}

    async def run_client(self, number: int, rng: random.Random, around: Surroundings) -> None:
        process = self.process(around)
        async with around.connect(f"{self.name}-{number}") as client:
            while not around.stopping.is_set():
                name = rng.choice(list(self._timings))
                if await self._put(name, rng.randrange(3), client, process):
                    await self._look(name, client, process)
                await around.rest(2 * self.pause_s(rng))

    async def finish(self, around: Surroundings) -> None:
        """Wait until all schedules have caught up, list their runs, and stop them."""
        process, loop = self.process(around), asyncio.get_running_loop()
        now_ms, give_up_at = time.time() * 1_000, loop.time() + self.options.stuck_after_s
        async with around.connect(f"{self.name}-final") as client:
            behind = list(self._timings)
            while behind and loop.time() < give_up_at:
                name = behind[0]
                look = await self._look(name, client, process)
                if look is None:
                    await self._put(name, 0, client, process)
                elif look.next_ms > now_ms:
                    behind.remove(name)
                await asyncio.sleep(_LOOK_AGAIN_S)
            await process.call(RUNS, None, None, lambda: self._runs(client, behind), read_only=True)
            for name in self._timings:
                await self._delete(name, client, process)

    async def _put(self, name: str, deploy: int, client: StoreClient, process: Process) -> bool:
        every_ms, jitter_ms = self._timings[name]

        async def put() -> str:
            task = TaskSpec(self._queue, b"deploy %d" % deploy)
            return await client.schedules.put(
                name, every_ms=every_ms, task=task, catch_up_ms=CATCH_UP_MS, jitter_ms=jitter_ms
            )

        return await process.call("put", name, deploy, put) is not None

    async def _look(self, name: str, client: StoreClient, process: Process) -> Look | None:
        async def look() -> Look:
            found = await client.schedules.get(name)
            handled = found.started + found.missed
            return Look(self._timings[name][0], CATCH_UP_MS, found.next_unix_ms[0], handled)

        return await process.call(LOOK, name, None, look, shown=list, read_only=True)

    async def _delete(self, name: str, client: StoreClient, process: Process) -> None:
        await process.call("delete", name, None, lambda: client.schedules.delete(name))

    async def _runs(self, client: StoreClient, behind: list[str]) -> dict[str, Any]:
        runs = defaultdict(list)
        for task in await client.tasks.list(self._queue, limit=LIST_LIMIT):
            labels = task.spec.labels
            runs[labels[SCHEDULE_LABEL]].append([int(labels[DUE_LABEL]), task.submitted_unix_ms])
        return {"runs": dict(runs), "behind": behind}
