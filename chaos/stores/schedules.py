"""Interval schedules for the store in memory, and a broken variant."""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from coord.client import NotFoundError, TaskSpec
from coord.client.schedules.types import DUE_LABEL, SCHEDULE_LABEL

_LATENCY_S: Final = 0.001


class ScheduleView(NamedTuple):
    next_unix_ms: tuple[int, ...]
    started: int
    missed: int = 0


@dataclass(slots=True)
class _Stored:
    every_ms: int
    task: TaskSpec
    next_ms: int
    started: int = 0


@dataclass(slots=True)
class MemorySchedules:
    """Schedules that fire whenever they are looked at. `runs` has each task and its start."""

    runs: list[tuple[TaskSpec, int]] = field(default_factory=list)
    stored: dict[str, _Stored] = field(default_factory=dict)
    _ahead_s: float | None = None  # of Unix time over the event loop's, which may be virtual

    async def put(
        self, name: str, *, every_ms: int, task: TaskSpec, catch_up_ms: int, jitter_ms: int
    ) -> str:
        now_ms = await self._fire()
        known = self.stored.get(name)
        if known is None:
            self.stored[name] = _Stored(every_ms, task, now_ms - now_ms % every_ms + every_ms)
            return "created"
        if known.task == task:
            return "unchanged"
        self.update(known, task)
        return "updated"

    def update(self, known: _Stored, task: TaskSpec) -> None:
        known.task = task

    async def get(self, name: str) -> ScheduleView:
        await self._fire()
        if name not in self.stored:
            raise NotFoundError(f"no schedule {name}", "SCHEDULE_NOT_FOUND")
        return ScheduleView((self.stored[name].next_ms,), self.stored[name].started)

    async def delete(self, name: str) -> None:
        await self._fire()
        self.stored.pop(name, None)

    async def _fire(self) -> int:
        await asyncio.sleep(_LATENCY_S)
        loop = asyncio.get_running_loop()
        if self._ahead_s is None:
            self._ahead_s = time.time() - loop.time()
        now_ms = int((loop.time() + self._ahead_s) * 1_000)
        for name, one in self.stored.items():
            while one.next_ms <= now_ms:
                labels = {SCHEDULE_LABEL: name, DUE_LABEL: str(one.next_ms)}
                self.runs.append((TaskSpec(one.task.queue, labels=labels), now_ms))
                one.next_ms += one.every_ms
                one.started += 1
        return now_ms


class RedeployFiresAgain(MemorySchedules):
    """Schedules that forget their latest run when their settings change."""

    def update(self, known: _Stored, task: TaskSpec) -> None:
        known.task = task
        if known.started:
            known.next_ms -= known.every_ms
            known.started -= 1
