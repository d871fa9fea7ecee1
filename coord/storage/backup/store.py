"""A node's client of its backup destination, which scheduled and continuous backups share.

It keeps the destination's faults from affecting the node. Every blocking call runs in a daemon
thread, which cannot keep the process from exiting. After any failure, the destination is closed, so
that its next call connects and reads the credentials again."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor
from contextlib import suppress
from typing import TypeVar

from coord.storage.backup.daemon_thread import DaemonThread
from coord.storage.backup.destination import Destination
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import AccessRefusedError

T = TypeVar("T")


class BackupStore:
    """`read_key` may block, and raises BackupError. `new_thread` returns an executor that
    runs its jobs in order. Call all methods on the event loop."""

    def __init__(
        self,
        place: Destination,
        read_key: Callable[[], BackupKey | None],
        new_thread: Callable[[], Executor] = DaemonThread,
    ) -> None:
        self.new_thread = new_thread
        self._place = place
        self._read_key = read_key
        self._is_open = False

    def path(self, name: str) -> str:
        """Return the path or URL of a file. This does not contact the store."""
        return self._place.path(name)

    async def key(self) -> BackupKey | None:
        """Read the key for new files, which the operator may replace at any time."""
        return await self.in_thread(self._read_key)

    async def use(self, work: Callable[[Destination], Awaitable[T]]) -> T:
        """Run `work`, which must be safe to repeat. If the store refuses credentials that were read
        earlier, it runs once more with the current ones."""
        if self._is_open:
            with suppress(AccessRefusedError):
                return await self._attempt(work)
        return await self._attempt(work)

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
        """Close the destination until its next use."""
        self._is_open = False
        self._place.close()

    async def _attempt(self, work: Callable[[Destination], Awaitable[T]]) -> T:
        self._is_open = True
        try:
            return await work(self._place)
        except Exception:
            self.close()
            raise
