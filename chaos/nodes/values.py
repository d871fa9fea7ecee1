"""The value store below feature level 10 on a faulty disk. SQLite has its own file access, so the
faults apply to each of its transactions as a whole."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager

from chaos.nodes.disk import FaultyDisk
from coord.storage.values.sqlite import SqliteStore
from coord.storage.wal import DiskFullError, SyncFailedError


class FaultyStore(SqliteStore):
    """A value store that shares the faults of `disk`."""

    def __init__(self, disk: FaultyDisk, directory: str, *, read_only: bool) -> None:
        super().__init__(directory, read_only=read_only)
        self._disk = disk

    def write(self, values: Mapping[bytes, bytes]) -> None:
        with self._faulty("write"):
            super().write(values)

    def delete(self, keys: Sequence[bytes]) -> None:
        with self._faulty("delete"):
            super().delete(keys)

    @contextmanager
    def _faulty(self, change: str) -> Iterator[None]:
        self._disk.use_store("values", grows=False)
        path, faults = str(self._path), self._disk.faults()
        if faults.disk_full or faults.full_store == "values":
            raise DiskFullError(path)
        try:
            self._disk.before_sync(path)
        except OSError as error:
            raise SyncFailedError(path, "sync", str(error)) from error
        if faults.dies_in_store == change:
            if self._db is None:
                self._die(change)
            else:  # with a tiny cache, the transaction has changed the file before it commits
                self._db.execute("PRAGMA cache_size = 1")
                self._db.set_trace_callback(
                    lambda sql: self._die(change) if sql == "COMMIT" else None
                )
        yield

    def _die(self, change: str) -> None:
        self._disk.note(f"killed during a {change} in the value store")
        os.kill(os.getpid(), signal.SIGKILL)
