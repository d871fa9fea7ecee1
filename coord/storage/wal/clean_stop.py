"""The mark of a clean stop, which records where the WAL ended.

After a crash, the end of a WAL may be torn, and nothing was promised about the torn part. After
a clean stop, the end is known. If the WAL is shorter at the next start, it has lost something
that was promised.

The mark is removed, durably, before anything is written to the WAL again. A damaged mark counts
as none. A missing mark is accepted as well, because a crash leaves none.
"""

from __future__ import annotations

import posixpath

from coord.storage.wal.filesystem import FileSystem
from coord.storage.wal.io import file_exists, read_file, replace_file, storage_error, sync_directory
from coord.storage.wal.sealed import SealError, seal, unseal

_MAGIC = b"COORDEND"


class CleanStop:
    """The clean-stop mark in the file at `path`."""

    def __init__(self, fs: FileSystem, path: str) -> None:
        self._fs = fs
        self._path = path

    def read(self) -> int:
        """Return the number of the last WAL record at the clean stop, or 0 if it is unknown.
        Raises StorageUnusableError."""
        if not file_exists(self._fs, self._path):
            return 0
        data = read_file(self._fs, self._path)
        try:
            return int(unseal(_MAGIC, data)["sequence"])
        except SealError, KeyError, TypeError, ValueError:
            return 0

    def write(self, sequence: int) -> None:
        """Record that all writes are durable, and that this record is the last one.

        Raises DiskFullError or SyncFailedError. In both cases there is no mark, or an intact
        one."""
        replace_file(self._fs, self._path, seal(_MAGIC, {"sequence": sequence}))

    def remove(self) -> None:
        """Remove the mark durably, if there is one. Raises DiskFullError, SyncFailedError."""
        if not file_exists(self._fs, self._path):
            return
        try:
            self._fs.remove(self._path)
        except OSError as error:
            raise storage_error(self._path, "remove", error) from error
        sync_directory(self._fs, posixpath.dirname(self._path))
