"""Adaptive scaling of a Dask cluster by the slots that coord's queues want."""

from __future__ import annotations

import asyncio
import math
import time
from collections import Counter
from collections.abc import Callable, Hashable, Sequence
from typing import Any, Final, NamedTuple

from distributed import Adaptive, Client

from agentnode.worker.load.tuner import MAX_AUTO_SLOTS
from coord.client import QueueStats, WorkerInfo
from coord.integrations.dask.plugin import WORKER_LABEL, retire

_LOST_JOB_S: Final = 60.0  # long enough for a job to restart all of its workers
_IDLE_POLLS: Final = 5  # after which a worker has tried all parked tasks


class QueueDemand:
    """The slots that one deployment wants for one queue. Its code never changes, so it keeps no
    worker for parked tasks that an idle one has not taken."""

    def __init__(self) -> None:
        self._idle_polls = 0

    def update(self, stats: QueueStats, workers: Sequence[WorkerInfo]) -> int:
        """Take the result of a poll, and return the wanted slots."""
        if not stats.only_parked:
            self._idle_polls = 0
        elif any(not one.busy and not one.draining for one in workers):
            self._idle_polls += 1
        return stats.wanted_slots if self._idle_polls < _IDLE_POLLS else 0


class Demand(NamedTuple):
    """What one deployment has and wants. `slots` is the argument of `deploy`."""

    wanted_slots: int
    workers: Sequence[WorkerInfo]
    slots: int | str | None

    def wanted_workers(self) -> int:
        """Return the Dask workers that it needs. While their size is unknown, one is enough."""
        if self.wanted_slots <= 0:
            return 0
        return max(self._for_slots(), self._for_resources())

    def _for_resources(self) -> int:
        """A worker without free resources cannot use its free slots. The backlog may need other
        resources, so the number of such workers at most doubles."""
        busy = [one.busy for one in self.workers if _lacks_resources(one)]
        if not busy:
            return 0
        backlog = max(0, self.wanted_slots - sum(one.busy for one in self.workers))
        return len(busy) + math.ceil(len(busy) * min(1, backlog / sum(busy)))

    def _for_slots(self) -> int:
        if isinstance(self.slots, int):
            return math.ceil(self.wanted_slots / self.slots)
        sizes = [one.slots for one in self.workers if self.slots is None or _is_full(one)]
        if self.slots == "auto" and len(sizes) < len(self.workers):
            busy = [one.busy for one in self.workers if one.busy]
            has_backlog = self.wanted_slots > sum(busy)
            return min(self.wanted_slots, len(self.workers) if has_backlog else len(busy))
        if not sum(sizes):
            return 1
        wanted = math.ceil(self.wanted_slots * len(sizes) / sum(sizes))
        return min(wanted, 2 * len(sizes)) if self.slots == "auto" else wanted


def _lacks_resources(worker: WorkerInfo) -> bool:
    """Return whether another task like its present ones would not fit."""
    return worker.busy > 0 and any(
        one.total - one.used < one.used / worker.busy for one in worker.resources.values()
    )


def _is_full(worker: WorkerInfo) -> bool:
    return worker.slots >= MAX_AUTO_SLOTS or bool(worker.load and worker.load.limited_by)


class SlotAdaptive(Adaptive):
    """Follows the larger of coord's demand and Dask's own. A worker that is chosen for removal
    stays until its tasks have ended, without delaying other decisions."""

    def __init__(
        self, client: Client, demands: Callable[[], list[Demand]], cluster: Any, **options: Any
    ) -> None:
        self._client = client
        self._demands = demands
        self._wanted = 0  # workers, without those that drain
        self._busy: Counter[str] = Counter()  # tasks, by the address of the Dask worker
        # Names of Dask workers. A drain cannot be undone, so a predecessor's are taken over.
        before = getattr(cluster, "_adaptive", None)
        self._draining: set[Hashable] = getattr(before, "_draining", set())
        self._last_seen_s: dict[Hashable, float] = getattr(before, "_last_seen_s", {})
        super().__init__(cluster, **options)

    async def safe_target(self) -> int:
        """Return the number of workers, including those that drain. If coord is unreachable, this
        raises an error, and Dask leaves the cluster as it is."""
        await self._remove_drained()
        await self._remove_lost_jobs()
        demands = await asyncio.to_thread(self._demands)
        addresses = self._addresses()
        draining = {addresses.get(name) for name in self._draining}
        self._busy.clear()
        wanted = await super().safe_target()
        for demand in demands:
            slots, staying = demand.wanted_slots, []
            for one in demand.workers:
                self._busy[one.labels[WORKER_LABEL]] += one.busy
                if one.labels[WORKER_LABEL] in draining:
                    slots -= one.busy
                else:
                    staying.append(one)
            wanted = max(wanted, Demand(slots, staying, demand.slots).wanted_workers())
        self._wanted = min(self.maximum, wanted)
        return min(self.maximum, wanted + len(self._draining))

    async def recommendations(self, target: int) -> dict[str, Any]:
        """See `Adaptive.recommendations`. Only whole jobs can be removed."""
        found = await super().recommendations(target)
        if found["status"] == "down":
            chosen = set(found["workers"])
            found["workers"] = [name for job in self._jobs() if job <= chosen for name in job]
        return found

    async def workers_to_close(self, target: int) -> list[Hashable]:
        """Choose the least busy among the workers that Dask itself can spare."""
        addresses = self._addresses()
        processing = await self.scheduler.processing()
        spare = {name for name, at in addresses.items() if not processing.get(at)} - self._draining
        jobs = [job for job in self._jobs() if job <= spare]
        jobs.sort(key=lambda job: sum(self._busy[addresses[name]] for name in job))
        # Dask removes only workers that were chosen many times in a row, so keep earlier choices.
        jobs.sort(key=lambda job: job.isdisjoint(self.close_counts))
        chosen: list[Hashable] = []
        for job in jobs:
            if len(addresses.keys() - self._draining) - len(chosen) - len(job) >= self._wanted:
                chosen += job
        return chosen

    async def scale_down(self, workers: Sequence[Hashable]) -> None:
        """Start to drain these workers."""
        self._draining.update(workers)
        await self._remove_drained()

    async def _remove_drained(self) -> None:
        self._draining &= self.plan | self.observed
        if not self._draining:
            return
        present = {name: at for name, at in self._addresses().items() if name in self._draining}
        ended = await asyncio.to_thread(
            self._client.run, retire, workers=list(present.values()), on_error="ignore"
        )
        done = {name for name in self._draining if name not in present or ended.get(present[name])}
        names = [name for job in self._jobs() if job <= done for name in job]
        await self._remove(names)

    async def _remove_lost_jobs(self) -> None:
        """Dask replaces a single lost worker, but keeps counting a job with several workers after
        it has ended, as at its time limit."""
        now_s, plan = time.monotonic(), self.plan
        seen = self._last_seen_s | dict.fromkeys(self.observed, now_s)
        self._last_seen_s = {name: at_s for name, at_s in seen.items() if name in plan}
        for job in self._jobs():
            last_s = max((seen[name] for name in job if name in seen), default=now_s)
            if len(job) > 1 and now_s - last_s > _LOST_JOB_S:
                await self._remove(list(job))

    async def _remove(self, names: list[Hashable]) -> None:
        await super().scale_down(names)
        self._draining.difference_update(names)
        for name in names:  # Dask may give it to the next job
            self._last_seen_s.pop(name, None)

    def _addresses(self) -> dict[Hashable, str]:
        return {one["name"]: at for at, one in self.cluster.scheduler_info["workers"].items()}

    def _jobs(self) -> list[set[Hashable]]:
        """Group the names of workers that end together, such as the processes of a Slurm job."""
        jobs: list[set[Hashable]] = [
            {f"{name}{suffix}" for suffix in spec["group"]}
            for name, spec in getattr(self.cluster, "worker_spec", {}).items()
            if "group" in spec
        ]
        single = set(self.plan | self.requested).difference(*jobs)
        return jobs + [{name} for name in sorted(single, key=str)]
