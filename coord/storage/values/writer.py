"""The values that wait for the store. They are written in batches, behind the log.

The log has all of them, so they need not be durable until a snapshot replaces it. `sync` is that
barrier. A full disk keeps them in memory, and the write is repeated.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from itertools import islice
from typing import Any, Final

from coord.common.records import dataclass
from coord.storage.values.errors import StoreReplacedError
from coord.storage.values.port import StoreWorker
from coord.storage.wal.errors import DiskFullError

_MEBIBYTE: Final = 1024 * 1024
_BATCH_VALUES: Final = 2_048
_BACKLOG_VALUES: Final = 65_536  # that are sorted together
_BUSY_VALUES: Final = 32  # in one period
_MAX_PERIODS: Final = 8

Synced = Callable[[DiskFullError | None], None]


@dataclass(frozen=True, slots=True)
class ValueLimits:
    """The memory for values in bytes, and times in seconds."""

    cache_bytes: int = 32 * _MEBIBYTE
    batch_bytes: int = 4 * _MEBIBYTE  # that start a write; a backlog makes larger ones
    max_pending_bytes: int = 32 * _MEBIBYTE  # then applying waits for the store
    flush_s: float = 0.5  # the period of `Writer.flush_if_due`
    answer_bytes: int = _MEBIBYTE  # in one message to a peer
    answer_s: float = 3.0  # before the next peer is asked
    repair_s: float = 5.0  # between searches for values that were not found
    garbage_bytes: int = _MEBIBYTE  # that justify a snapshot of their own
    collect_s: float = 10.0  # the shortest time between such snapshots
    scrub_start_s: float = 10.0  # before the first scan for damage
    scrub_step_s: float = 0.25  # between the reads of a scan
    scrub_rest_s: float = 60.0  # the shortest time between scans


class Writer:
    """The pending values of one node. Until `attach`, they all stay here."""

    def __init__(self, limits: ValueLimits) -> None:
        self._limits = limits
        self._worker: StoreWorker | None = None
        self._failed: Callable[[BaseException], None] = lambda _: None
        self.pending: dict[bytes, bytes] = {}
        self.pending_bytes = 0
        self.written_bytes = 0
        self.is_full = False  # the last write found no space
        self._writing = False
        self._sorted: list[bytes] = []  # the oldest pending keys, during a backlog
        self._written = 0  # values
        self._recent = 0  # values that were added in this period
        self._periods = 0  # since the last write began
        self._syncs: deque[tuple[int, Synced]] = deque()

    def attach(self, worker: StoreWorker, failed: Callable[[BaseException], None]) -> None:
        """Write to a store from now on. `failed` gets every error except a full disk."""
        self._worker, self._failed = worker, failed

    @property
    def has_room(self) -> bool:
        """False while so much is pending that nothing should be added."""
        return self.pending_bytes < self._limits.max_pending_bytes or self._worker is None

    def add(self, key: bytes, stored: bytes) -> None:
        """Queue a value."""
        if key not in self.pending:
            self.pending[key] = stored
            self.pending_bytes += len(stored)
            self._recent += 1
            if self.pending_bytes >= self._limits.batch_bytes and not self.is_full:
                self.flush()

    def discard(self, keys: list[bytes]) -> None:
        """Drop values. Only allowed without a store."""
        for key in keys:
            self.pending_bytes -= len(self.pending.pop(key, b""))

    def sync(self, done: Synced) -> None:
        """Call `done(None)` once everything queued so far is durable, or `done(error)`."""
        if not self.pending or self._worker is None:
            done(None)
            return
        self._syncs.append((self._written + len(self.pending), done))
        self.flush()

    def flush_if_due(self) -> None:
        """End a period, and write a partial batch unless it is still filling quickly.

        Keys are hashes, so even a hundred values rewrite much of the store's index, and the log's
        syncs queue behind that write."""
        is_filling = self._recent >= _BUSY_VALUES and len(self.pending) < _BATCH_VALUES
        self._recent = 0
        self._periods = self._periods + 1 if self.pending else 0
        if not is_filling or self._periods >= _MAX_PERIODS or self.is_full:
            self.flush()

    def flush(self) -> None:
        """Write the oldest pending values, unless a write is running."""
        if self._writing or not self.pending or self._worker is None:
            return
        # A write costs several syncs whatever its size, so a slow disk needs large ones.
        batch, size, most = {}, 0, self._limits.max_pending_bytes // 2
        self._sorted = self._sorted or self._sort_backlog()
        for key in self._sorted or self.pending:
            batch[key] = stored = self.pending[key]
            size += len(stored)
            if size >= most or len(batch) == _BATCH_VALUES:
                break
        self._writing, self._periods = True, 0
        self._worker.run(lambda store: store.write(batch), lambda end: self._wrote(batch, end))

    def _sort_backlog(self) -> list[bytes]:
        """Return the oldest keys in order, unless one batch holds them all. Adjacent keys share
        pages of the index. Syncs count writes, so no key may overtake one that a sync awaits."""
        count = self._syncs[0][0] - self._written if self._syncs else len(self.pending)
        if count <= _BATCH_VALUES:
            return []
        return sorted(islice(self.pending, min(count, _BACKLOG_VALUES)))

    def _wrote(self, batch: dict[bytes, bytes], outcome: Any) -> None:
        self._writing = False
        self.is_full = isinstance(outcome, DiskFullError)
        if self.is_full:
            syncs, self._syncs = self._syncs, deque()
            for _, done in syncs:
                done(outcome)
            return
        if isinstance(outcome, BaseException):
            self._failed(outcome)
            if isinstance(outcome, StoreReplacedError):
                self.flush()
            return
        size = sum([len(self.pending.pop(key)) for key in batch])
        del self._sorted[: len(batch)]
        self.pending_bytes -= size
        self.written_bytes += size
        self._written += len(batch)
        while self._syncs and self._syncs[0][0] <= self._written:
            self._syncs.popleft()[1](None)
        if self._syncs or self.pending_bytes >= self._limits.batch_bytes:
            self.flush()
