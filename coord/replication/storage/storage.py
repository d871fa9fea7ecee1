"""The thread that makes write operations durable, beside the event loop.

Everything that arrives while the thread is syncing is written and synced together next (group
commit). So the rate of entries does not depend on the latency of the disk. The thread continues by
itself while there is something to write. The event loop wakes it once per turn, and is woken once
per sync.

A full disk stops the queue, not the node. Operations that could not be written stay queued and are
retried, and nothing behind them is reported as durable. Any other failure stops the node.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable
from queue import SimpleQueue
from threading import Thread
from typing import Any, Generic, TypeVar

from coord.common.histogram import Histogram
from coord.replication.storage.operations import LogWriter, Numbered
from coord.replication.storage.writes import WriteOp
from coord.storage.values.disk_thread import DiskThread
from coord.storage.wal import DiskFullError

DISK_RETRY_S = 0.25
StoreT = TypeVar("StoreT")


class LogStorage:
    """The log storage of a node: it feeds a `LogWriter` from a thread of its own. All methods and
    callbacks run on the event loop.

    `on_synced(sequence)`: all operations up to this one are durable. `on_vote(sequence)`: this vote
    is durable, ahead of operations for which the disk has no room. `on_blocked(True)`: the disk is
    full; `on_blocked(False)`: it has taken everything again. `on_failed(error)`: the node has to
    stop. `on_timed(took_s, lag_s)`: how long a group of writes took with its sync, and how long the
    outcome then waited for the event loop."""

    def __init__(
        self,
        writer: LogWriter,
        on_synced: Callable[[int], None],
        on_vote: Callable[[int], None],
        on_blocked: Callable[[bool], None],
        on_failed: Callable[[BaseException], None],
        on_timed: Callable[[float, float], None] = lambda took_s, lag_s: None,
    ) -> None:
        self._on_timed = on_timed
        self._on_synced = on_synced
        self._on_vote = on_vote
        self._on_blocked = on_blocked
        self._on_failed = on_failed
        self._loop = asyncio.get_running_loop()
        self._turn: list[Numbered] = []  # operations of the present turn of the loop
        self._blocked = False
        self._stopped = False
        self._worker = _LogWorker(writer, self._report)
        self.sync_times = self._worker.sync_times
        self._worker.start()

    def write(self, sequence: int, operation: WriteOp) -> None:
        """Queue an operation. It is started within this turn of the loop."""
        if not self._turn:
            self._loop.call_soon(self._hand_over)
        self._turn.append((sequence, operation))

    async def stop(self) -> None:
        """Finish the queued operations, unless the disk is full, and end the thread. Idempotent."""
        if not self._stopped:
            self._stopped = True
            self._hand_over()
            self._worker.groups.put(None)
        await self._loop.run_in_executor(None, self._worker.join)
        await asyncio.sleep(0)  # let the last report of the thread arrive

    @property
    def finished(self) -> bool:
        """True if everything was written and is durable. Valid after `stop`."""
        return self._worker.finished

    def _hand_over(self) -> None:
        if self._turn:
            turn, self._turn = self._turn, []
            self._worker.groups.put(turn)

    def _report(self, outcome: _Outcome) -> None:
        """Pass an outcome to the event loop. Called on the thread."""
        try:
            self._loop.call_soon_threadsafe(self._ended, outcome)
        except RuntimeError:
            return  # the loop is closed, so nothing waits for it

    def _ended(self, outcome: _Outcome) -> None:
        if isinstance(outcome, BaseException):
            self._on_failed(outcome)
            return
        done, vote, full, began, ended = outcome
        self._on_timed(ended - began, time.perf_counter() - ended)
        if full != self._blocked:
            self._blocked = full
            self._on_blocked(full)
        if done:
            self._on_synced(done)
        if vote:
            self._on_vote(vote)


_Outcome = tuple[int, int, bool, float, float] | BaseException
"""The outcome of a group of writes, or the error that ended them.

It has the last operation that is durable together with all before it (0: none), the last vote that
is durable ahead of other operations (0: none), whether the disk is full, and when the writes began
and ended."""


class _LogWorker(Thread):
    """The thread that writes and syncs the operations in `groups` until it gets None.

    The process does not wait for it at exit, because nothing was promised about unsynced data."""

    def __init__(self, writer: LogWriter, report: Callable[[_Outcome], None]) -> None:
        super().__init__(name="coord-journal", daemon=True)
        self.groups: SimpleQueue[list[Numbered] | None] = SimpleQueue()
        self._writer = writer
        self._report = report
        self._pending: deque[Numbered] = deque()
        self._ending = False
        self.finished = False
        self.sync_times = Histogram()

    def run(self) -> None:
        full = False
        try:
            while not self._ending:
                if full:
                    time.sleep(DISK_RETRY_S)
                self._take()
                if self._pending:
                    full = self._write()
            self.finished = not self._pending
        except BaseException as error:  # after any error, nothing more may count as durable
            self._report(error)

    def _take(self) -> None:
        """Take all new operations. Wait only if there is nothing to write."""
        while not self._pending or not self.groups.empty():
            group = self.groups.get()
            if group is None:
                self._ending = True
                return
            self._pending += group

    def _write(self) -> bool:
        """Write and sync the pending operations. Return whether the disk is full."""
        last = self._pending[-1][0]
        vote, full, began = 0, False, time.perf_counter()
        try:
            self._writer.carry_out(self._pending)
        except DiskFullError:
            last = self._pending[0][0] - 1
            vote, full = self._writer.store_vote_ahead(self._pending), True
        self._writer.sync()
        ended = time.perf_counter()
        self.sync_times.observe(ended - began)
        self._report((last, vote, full, began, ended))
        return full


class StoreThread(Generic[StoreT]):
    """A thread for the snapshots or the values, so that their syncs delay no append. It is a
    `SnapshotWorker` or a `StoreWorker`.

    Callbacks run on the event loop, each followed by `after`. `on_failed` gets their exceptions."""

    def __init__(
        self,
        name: str,
        store: StoreT,
        on_failed: Callable[[BaseException], None],
        after: Callable[[], None],
    ) -> None:
        self._store = store
        self._after = after
        self._on_failed = on_failed
        self._executor = DiskThread(f"coord-{name}")
        self._loop = asyncio.get_running_loop()
        self._stopped = False

    @property
    def progress(self) -> int | None:
        """See `DiskThread.progress`."""
        return self._executor.progress

    def run(self, job: Callable[[StoreT], Any], done: Callable[[Any], None]) -> None:
        """See `SnapshotWorker`. After `stop`, no job is run and no callback is called."""
        if self._stopped:
            return
        future = self._loop.run_in_executor(self._executor, self._job, job)
        future.add_done_callback(lambda ended: self._ended(ended, done))

    async def stop(self) -> None:
        """Wait for the running job. Idempotent."""
        self._stopped = True
        await self._loop.run_in_executor(None, lambda: self._executor.shutdown(cancel_futures=True))

    def _job(self, job: Callable[[StoreT], Any]) -> Any:
        try:
            return job(self._store)
        except Exception as error:
            return error

    def _ended(self, future: asyncio.Future[Any], done: Callable[[Any], None]) -> None:
        if self._stopped or future.cancelled():
            return
        try:
            done(future.result())
            self._after()
        except Exception as error:
            self._on_failed(error)
