"""The port through which all durable data is read and written, and its implementation for the
operating system.

Paths are plain text. Errors are `OSError`, as the system raises them, and the callers decide what
they mean (full, damaged, unusable). Durability follows POSIX: the content of a file is durable
after `fdatasync`, and a created, renamed or removed name is durable after `fsync_dir` of its
directory.
"""

from __future__ import annotations

import errno
import os
from concurrent.futures import ThreadPoolExecutor
from typing import Final, Protocol

_UNSUPPORTED: Final = frozenset({errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL})
_LARGE_FILE_BYTES: Final = 8 * 1024 * 1024
_CLOSER: Final = ThreadPoolExecutor(1, "coord-remove")  # its thread starts on first use


class AppendFile(Protocol):
    """A file open for writing, which continues at the end that the file had when it was opened. A
    file may be open only once at a time."""

    def write(self, data: bytes | memoryview) -> int:
        """Write behind the last write. Return the number of bytes that were taken, which may be
        fewer than given."""
        ...

    def overwrite(self, offset: int, data: bytes | memoryview) -> int:
        """Write over existing bytes from `offset` on. Return how many bytes were taken.

        A file system that writes in place needs no room for this. The position of the next `write`
        does not change."""
        ...

    def reserve(self, size: int) -> None:
        """Reserve room on disk for the first `size` bytes.

        Bytes that are not written yet read as zeros and belong to the file. The next write still
        goes behind the last one."""
        ...

    def truncate(self, size: int) -> None:
        """Cut the file to `size` bytes, whether reserved or written. The next write goes there."""
        ...

    def fdatasync(self) -> None:
        """Make content and size durable."""
        ...

    def close(self) -> None:
        """Close the file without syncing it. Idempotent."""
        ...


class ReadFile(Protocol):
    """A file open for reading. It stays readable after its name is removed."""

    def read_at(self, offset: int, length: int) -> bytes:
        """See `FileSystem.read_at`."""
        ...

    def close(self) -> None:
        """Close the file. Idempotent."""
        ...


class FileLock(Protocol):
    """An exclusive lock. It is released when the process ends."""

    def release(self) -> None: ...

    def is_in_place(self) -> bool:
        """Return whether the name of the locked file still leads to that file."""
        ...


class FileSystem(Protocol):
    """The file-system operations that storage needs."""

    def open_append(self, path: str, *, create: bool = False) -> AppendFile:
        """Open an existing file or, with `create`, replace it by a new empty one."""
        ...

    def open_read(self, path: str) -> ReadFile:
        """Open an existing file for many reads."""
        ...

    def read_all(self, path: str) -> bytes: ...

    def read_at(self, path: str, offset: int, length: int) -> bytes:
        """Return up to `length` bytes from `offset`. They are fewer only at the end of the file."""
        ...

    def size(self, path: str) -> int: ...

    def exists(self, path: str) -> bool:
        """Return whether the path exists. Raises OSError if that cannot be determined."""
        ...

    def listdir(self, path: str) -> list[str]:
        """Return the names in a directory, sorted."""
        ...

    def mkdir(self, path: str) -> None:
        """Create a directory and its parents, durably. It may already exist."""
        ...

    def rename(self, source: str, target: str) -> None:
        """Rename a file, and atomically replace `target`."""
        ...

    def remove(self, path: str) -> None:
        """Remove a file. The space of a large one may become free a little later."""
        ...

    def fsync_dir(self, path: str) -> None:
        """Make the names in a directory durable."""
        ...

    def lock(self, path: str) -> FileLock:
        """Take an exclusive lock on a file, which is created if missing. Raises BlockingIOError if
        it is already locked."""
        ...


def _sync(descriptor: int, *, data_only: bool) -> None:
    """Write a file or directory through to permanent storage.

    On macOS, `fsync` leaves the data in the drive's cache, and only F_FULLFSYNC flushes it. File
    systems without that, such as some network mounts, get `fsync`. Any other error is raised: a
    second sync could succeed although the data is lost."""
    import fcntl  # missing on Windows, where `coord.testing` imports this module

    full_sync = getattr(fcntl, "F_FULLFSYNC", None)
    if full_sync is not None:
        try:
            fcntl.fcntl(descriptor, full_sync)
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
            os.fsync(descriptor)
    elif data_only and hasattr(os, "fdatasync"):
        os.fdatasync(descriptor)
    else:
        os.fsync(descriptor)


class _OsAppendFile:
    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._end = os.fstat(descriptor).st_size

    def write(self, data: bytes | memoryview) -> int:
        taken = os.pwrite(self._descriptor, data, self._end)
        self._end += taken
        return taken

    def overwrite(self, offset: int, data: bytes | memoryview) -> int:
        return os.pwrite(self._descriptor, data, offset)

    def reserve(self, size: int) -> None:
        if not hasattr(os, "posix_fallocate"):
            raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP))
        if size > self._end:
            os.posix_fallocate(self._descriptor, self._end, size - self._end)

    def truncate(self, size: int) -> None:
        os.ftruncate(self._descriptor, size)
        self._end = size

    def fdatasync(self) -> None:
        _sync(self._descriptor, data_only=True)

    def close(self) -> None:
        if self._descriptor >= 0:
            descriptor, self._descriptor = self._descriptor, -1
            os.close(descriptor)


class _OsReadFile:
    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def read_at(self, offset: int, length: int) -> bytes:
        data = os.pread(self._descriptor, length, offset)
        while len(data) < length:
            if not (more := os.pread(self._descriptor, length - len(data), offset + len(data))):
                break
            data += more
        return data

    def close(self) -> None:
        if self._descriptor >= 0:
            descriptor, self._descriptor = self._descriptor, -1
            os.close(descriptor)


class _OsFileLock:
    def __init__(self, path: str, descriptor: int) -> None:
        self._path = path
        self._descriptor = descriptor
        self._locked = os.fstat(descriptor)

    def is_in_place(self) -> bool:
        try:
            return os.path.samestat(os.stat(self._path), self._locked)
        except FileNotFoundError, NotADirectoryError:
            return False

    def release(self) -> None:
        if self._descriptor >= 0:
            descriptor, self._descriptor = self._descriptor, -1
            os.close(descriptor)


def _open_if_large(path: str) -> int | None:
    """Return a descriptor that keeps a large file alive after its removal.

    Freeing the blocks and cached pages of a log segment takes up to half a second, and appends
    would wait behind it. The system does that work when the last descriptor is closed."""
    try:
        if os.lstat(path).st_size >= _LARGE_FILE_BYTES:
            return os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        pass  # the removal reports what matters
    return None


class OsFileSystem:
    """The file system of the machine (POSIX)."""

    def open_append(self, path: str, *, create: bool = False) -> AppendFile:
        flags = os.O_RDWR | os.O_CLOEXEC
        if create:
            flags |= os.O_CREAT | os.O_TRUNC
        return _OsAppendFile(os.open(path, flags, 0o600))

    def open_read(self, path: str) -> ReadFile:
        return _OsReadFile(os.open(path, os.O_RDONLY | os.O_CLOEXEC))

    def read_all(self, path: str) -> bytes:
        with open(path, "rb", buffering=0) as file:
            return file.readall()

    def read_at(self, path: str, offset: int, length: int) -> bytes:
        with open(path, "rb", buffering=0) as file:
            file.seek(offset)
            pieces = []
            while length > 0 and (piece := file.read(length)):
                pieces.append(piece)
                length -= len(piece)
        return pieces[0] if len(pieces) == 1 else b"".join(pieces)

    def size(self, path: str) -> int:
        return os.stat(path).st_size

    def exists(self, path: str) -> bool:
        try:
            os.stat(path)
        except FileNotFoundError:
            return False
        return True

    def listdir(self, path: str) -> list[str]:
        return sorted(os.listdir(path))

    def mkdir(self, path: str) -> None:
        if os.path.isdir(path):
            return
        parent = os.path.dirname(os.path.abspath(path))
        self.mkdir(parent)
        try:
            os.mkdir(path, 0o700)
        except FileExistsError:
            if not os.path.isdir(path):
                raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), path) from None
        self.fsync_dir(parent)

    def rename(self, source: str, target: str) -> None:
        os.replace(source, target)

    def remove(self, path: str) -> None:
        held = _open_if_large(path)
        try:
            os.remove(path)
        finally:
            if held is not None:
                _CLOSER.submit(os.close, held)

    def fsync_dir(self, path: str) -> None:
        descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            _sync(descriptor, data_only=False)
        finally:
            os.close(descriptor)

    def lock(self, path: str) -> FileLock:
        return self._lock(path, os.O_RDWR | os.O_CREAT)

    def _lock(self, path: str, flags: int) -> FileLock:
        import fcntl

        descriptor = os.open(path, flags | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            os.close(descriptor)
            raise
        return _OsFileLock(path, descriptor)
