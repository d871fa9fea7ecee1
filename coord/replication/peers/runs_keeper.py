"""The storage of the known runs of the peers, beside the event loop."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from typing import Any, Final

from coord.storage.wal import PeerRun, StorageError, SyncFailedError, is_failed_sync

PAUSE_S: Final = 0.2  # between writes, however often peers come and go
RETRY_S: Final = 5.0


class RunsKeeper:
    """The task that stores the known runs.

    `store(runs)` blocks. It is called in a thread, one call at a time. `known()` returns the runs
    to store. Nothing waits for a store. After a failed sync, `fatal(error)` stops the node; any
    other failure is retried."""

    def __init__(
        self,
        store: Callable[[Mapping[str, PeerRun]], None],
        known: Callable[[], dict[str, PeerRun]],
        fatal: Callable[[BaseException], None],
        log: Any,
    ) -> None:
        self._store = store
        self._known = known
        self._fatal = fatal
        self._log = log
        self._stored = known()
        self._task: asyncio.Task[None] | None = None
        self._stopping = asyncio.Event()

    def changed(self) -> None:
        """Note that there is something new to store."""
        if self._task is None and not self._stopping.is_set():
            self._task = asyncio.get_running_loop().create_task(self._keep(), name="peer-runs")

    async def stop(self) -> None:
        """Store what is new, once. Idempotent."""
        self._stopping.set()
        if self._task is not None:
            await self._task

    async def _keep(self) -> None:
        failed = False
        while (known := self._known()) != self._stored:
            try:
                await asyncio.get_running_loop().run_in_executor(None, self._store, known)
            except StorageError as error:
                if not failed:
                    self._log.warning("peer_runs_not_stored", why=_cause_of(error))
                if is_failed_sync(error):
                    self._stopping.set()
                    self._fatal(error)
                failed = True
            else:
                self._stored, failed = known, False
            if failed and self._stopping.is_set():
                break
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(RETRY_S if failed else PAUSE_S):
                    await self._stopping.wait()
        self._task = None


def _cause_of(error: StorageError) -> str:
    """Describe an error without saying that the node must stop, because it may be retried."""
    if isinstance(error, SyncFailedError):
        return f"cannot {error.operation} {error.path}: {error.reason}. What to do: {error.advice}"
    return str(error)
