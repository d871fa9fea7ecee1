"""A node's client of its backup destination, which scheduled and continuous backups share.

It keeps the destination's faults from affecting the node. Nothing is opened before the first use,
and every blocking call runs in a daemon thread, which cannot keep the process from exiting. A
destination is opened again after any failure, which also reads its credentials again."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor
from typing import TypeVar

from coord.storage.backup.daemon_thread import DaemonThread
from coord.storage.backup.destination import Destination
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import AccessRefusedError

T = TypeVar("T")


class BackupStore:
    """`open_place` and `read_key` may block, and raise BackupError. `new_thread` returns an
    executor that runs its jobs in order. Call all methods on the event loop."""

    def __init__(
        self,
        open_place: Callable[[], Destination],
        read_key: Callable[[], BackupKey | None],
        new_thread: Callable[[], Executor] = DaemonThread,
    ) -> None:
        self.new_thread = new_thread
        self._open = open_place
        self._read_key = read_key
        self._idle: list[Destination] = []  # at most one for each concurrent user

    async def key(self) -> BackupKey | None:
        """Read the key for new files, which the operator may replace at any time."""
        return await self.in_thread(self._read_key)

    async def use(self, work: Callable[[Destination], Awaitable[T]]) -> T:
        """Lend an open destination to `work`, which must be safe to repeat. If the store refuses
        credentials that were read earlier, `work` runs once more with the current ones."""
        if self._idle:
            try:
                return await self._lend(self._idle.pop(), work)
            except AccessRefusedError:
                self.close()  # the others have the same credentials
        return await self._lend(await self.in_thread(self._open), work)

    async def run(self, job: Callable[[Destination], T]) -> T:
        """Like `use`, for a job that blocks."""
        return await self.use(lambda place: self.in_thread(lambda: job(place)))

    async def in_thread(self, job: Callable[[], T]) -> T:
        """Run a blocking job. If the caller is cancelled, the job continues unobserved."""
        thread = self.new_thread()
        try:
            return await asyncio.get_running_loop().run_in_executor(thread, job)
        finally:
            thread.shutdown(wait=False)

    def close(self) -> None:
        """Close the destinations that are not in use."""
        while self._idle:
            self._idle.pop().close()

    async def _lend(self, place: Destination, work: Callable[[Destination], Awaitable[T]]) -> T:
        try:
            result = await work(place)
        except BaseException:
            place.close()
            raise
        self._idle.append(place)
        return result
