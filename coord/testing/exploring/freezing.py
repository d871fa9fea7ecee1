"""A worker that freezes, loses its task to a successor, and wakes up."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final

from coord.testing.exploring.cluster import ExposedCluster
from coord.testing.exploring.faults import WAKE_ALONGSIDE
from coord.testing.exploring.scheduling import Freezer
from coord.testing.exploring.workers import Attempt

LONGEST_FREEZE_S: Final = 120


class Freeze:
    """The freeze of an attempt's worker, which begins with this object. `size` is that of the
    fault, and `action` that of its point. `ends` counts the handlers that have ended, starting with
    the successor."""

    def __init__(
        self, cluster: ExposedCluster, freezer: Freezer, attempt: Attempt, size: int, action: str
    ) -> None:
        self.ends = 0
        self.woke = ""  # for the report
        self._cluster, self._freezer, self._attempt = cluster, freezer, attempt
        self._size, self._action = size, action
        self._loop = asyncio.get_running_loop()
        self._waking: asyncio.Task[None] | None = None
        process = attempt.process
        freezer.freeze(process)
        process.on_crash = lambda: freezer.thaw(process)
        self._session = process.fleet.stand_in_for(process)
        self._limit = cluster._outside(self._loop.call_later, LONGEST_FREEZE_S, self._wake, "")

    async def reached(self, attempt: Attempt, action: str) -> None:
        """Note that a handler is at a point. It waits there while the frozen worker wakes."""
        if self._size == WAKE_ALONGSIDE and action == self._action and self._succeeds(attempt):
            await self._wait_for_wake(", when its successor has come equally far")

    async def ended(self, attempt: Attempt) -> None:
        """Note that a handler has ended. Its result waits while the frozen worker wakes."""
        is_first = self.ends == 0 and self._succeeds(attempt)
        if is_first or (self.ends and attempt.process is not self._attempt.process):
            self.ends += 1
            if self.ends >= self._size:
                who = "its successor" if is_first else f"task {attempt.held.claim.task_id}"
                await self._wait_for_wake(f", after {who} has run")

    def close(self) -> None:
        """Cancel what is still to come."""
        self._limit.cancel()
        if self._waking is not None:
            self._waking.cancel()

    def _succeeds(self, attempt: Attempt) -> bool:
        return attempt.actor == self._attempt.actor and attempt is not self._attempt

    async def _wait_for_wake(self, when: str) -> None:
        if self._waking is None:
            await asyncio.wait([self._cluster._outside(self._wake, when)])

    def _wake(self, when: str) -> asyncio.Task[None]:
        self._limit.cancel()
        self._waking = self._loop.create_task(self._thaw(when))
        return self._waking

    async def _thaw(self, when: str) -> None:
        await self._cluster.settle()
        self.woke = f", and wakes up at {self._cluster._elapsed_ms / 1_000:g} s{when}"
        if self._session is not None:
            self._session.cancel()
        # A step that was in flight can outrun the news that its lease is lost: it may be in a
        # thread, or its request may be on the wire. So the news comes last.
        held: Any = self._attempt.held
        cancel: Callable[..., None] = held.cancel
        news: list[tuple[Any, ...]] = []
        held.cancel = lambda *reason: news.append(reason)
        try:
            self._freezer.thaw(self._attempt.process)
            await self._cluster.settle()
        finally:
            del held.cancel
            for reason in news:
                cancel(*reason)
        await self._cluster.settle()
