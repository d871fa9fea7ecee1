"""The bound on the log's memory.

Only the newest commands stay in memory. Older ones are read from the WAL again, away from the event
loop, when a follower catches up or a restarted node replays them. So the log on disk can be long
enough for both, and for snapshots to be rare, whatever the size of its entries.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, Final

from coord.replication.engine.evicted import can_evict, is_evicted, placeholder
from coord.replication.engine.log import EngineLog
from coord.replication.raft.replica_ports import ReadLog
from coord.replication.raft.snapshots.transfer import SnapshotWorker
from coord.storage.wal import StorageDamagedError

_READS_IN_MEMORY: Final = 4


class LogCache:
    """Evicts and reloads the commands of `log`. Two thirds of `max_bytes` are for the newest
    commands, and the rest for reloaded ones. Without `read`, nothing is evicted.

    `on_loaded()` is called when commands have arrived, and `failed(error)` if they cannot be
    read."""

    def __init__(
        self,
        log: EngineLog,
        max_bytes: int,
        read: ReadLog | None,
        worker: SnapshotWorker,
        on_loaded: Callable[[], None],
        failed: Callable[[BaseException], None],
    ) -> None:
        self._log = log
        self._read = read
        self._worker = worker
        self._on_loaded = on_loaded
        self._failed = failed
        self._newest = _Window(log, max_bytes * 2 // 3)
        self._reloaded = _Window(log, max_bytes // 3)
        self._read_bytes = self._reloaded.max_bytes // _READS_IN_MEMORY
        self._seen_index = 0
        self._loading: set[int] = set()

    def tick(self) -> None:
        """Evict the oldest durable commands beyond the bound."""
        log = self._log
        if self._read is None or log.size_bytes <= self._newest.max_bytes:
            return
        first = max(min(self._seen_index, log.synced_index), log.first_index) + 1
        self._seen_index = log.synced_index
        for command, index, _ in log.entries_from(first, max(0, log.synced_index + 1 - first)):
            if can_evict(command):
                self._newest.add(index, len(command))
        self._newest.shrink()

    def has(self, index: int) -> bool:
        """Return False if the command at `index` is only on disk, and start to load it."""
        command, read = self._log.command_at(index), self._read
        if not is_evicted(command) or read is None:
            return True
        if index not in self._loading:
            self._loading.add(index)
            self._worker.run(
                lambda _: read(index, self._read_bytes),
                lambda entries: self._loaded(index, command, entries),
            )
        return False

    def _loaded(self, first: int, wanted: object, entries: Any) -> None:
        self._loading.discard(first)
        self._reloaded.shrink()
        log, failed = self._log, isinstance(entries, BaseException)
        for command, index, term in () if failed else entries:
            # The log may have changed meanwhile. An index and a term identify a command.
            if log.term_at(index) == term and is_evicted(log.command_at(index)):
                log.replace_command(index, command)
                self._reloaded.add(index, len(command))
        if log.command_at(first) is not wanted:
            self._on_loaded()
        elif failed:
            self._failed(entries)
        else:
            self._failed(StorageDamagedError("the journal", -1, f"entry {first} is corrupt"))


class _Window:
    """Commands in memory, in the order in which they are evicted."""

    def __init__(self, log: EngineLog, max_bytes: int) -> None:
        self._log = log
        self.max_bytes = max_bytes
        self._sizes: deque[tuple[int, int]] = deque()
        self._bytes = 0

    def add(self, index: int, size: int) -> None:
        self._sizes.append((index, size))
        self._bytes += size

    def shrink(self) -> None:
        log = self._log
        while self._bytes > self.max_bytes:
            index, size = self._sizes.popleft()
            self._bytes -= size
            command = log.command_at(index)  # another one, if the log was truncated
            if command is not None and index <= log.synced_index and can_evict(command):
                log.replace_command(index, placeholder(command))
