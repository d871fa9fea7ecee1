"""A view of the machine's file system through which a data directory is read without any change.

Opening a WAL, a vote file or a snapshot store repairs what a crash left unfinished. Through this
view, the same code finds the same data, and its repairs are discarded."""

from __future__ import annotations

import os

from coord.storage.wal.filesystem import AppendFile, FileLock, OsFileSystem
from coord.storage.wal.io import MOVED_SUFFIX, TEMPORARY_SUFFIX


class _DiscardedFile:
    """An `AppendFile` that stores nothing."""

    def write(self, data: bytes | memoryview) -> int:
        return len(data)

    def overwrite(self, offset: int, data: bytes | memoryview) -> int:
        return len(data)

    def reserve(self, size: int) -> None:
        pass

    def truncate(self, size: int) -> None:
        pass

    def fdatasync(self) -> None:
        pass

    def close(self) -> None:
        pass


class _NoLock:
    """The lock of a directory without a lock file, in which no node can be running."""

    def release(self) -> None:
        pass

    def is_in_place(self) -> bool:
        return True


class ReadOnlyFileSystem(OsFileSystem):
    """See the module. A file that an interrupted `name_anew` left under its other name appears
    under its own, and temporary files are hidden."""

    def read_all(self, path: str) -> bytes:
        return super().read_all(_actual(path))

    def read_at(self, path: str, offset: int, length: int) -> bytes:
        return super().read_at(_actual(path), offset, length)

    def size(self, path: str) -> int:
        return super().size(_actual(path))

    def exists(self, path: str) -> bool:
        return super().exists(_actual(path))

    def listdir(self, path: str) -> list[str]:
        names = {name.removesuffix(MOVED_SUFFIX) for name in super().listdir(path)}
        return sorted(name for name in names if not name.endswith(TEMPORARY_SUFFIX))

    def lock(self, path: str) -> FileLock:
        """Keep a node from starting. This works on a read-only mount too."""
        try:
            return self._lock(path, os.O_RDONLY)
        except FileNotFoundError:
            return _NoLock()

    def open_append(self, path: str, *, create: bool = False) -> AppendFile:
        return _DiscardedFile()

    def mkdir(self, path: str) -> None:
        pass

    def rename(self, source: str, target: str) -> None:
        pass

    def remove(self, path: str) -> None:
        pass

    def fsync_dir(self, path: str) -> None:
        pass


def _actual(path: str) -> str:
    moved = path + MOVED_SUFFIX
    return moved if os.path.exists(moved) else path
