"""The basic file operations of storage: complete writes, syncs, atomic replacement, and the
translation of system errors into errors of storage."""

from __future__ import annotations

import contextlib
import errno
import posixpath
from collections.abc import Callable

from coord.storage.wal.advice import advice_on
from coord.storage.wal.errors import DiskFullError, StorageUnusableError, SyncFailedError
from coord.storage.wal.filesystem import AppendFile, FileSystem

_FULL = frozenset({errno.ENOSPC, errno.EDQUOT})
_NO_DESCRIPTOR = frozenset({errno.EMFILE, errno.ENFILE})
TEMPORARY_SUFFIX = ".tmp"
MOVED_SUFFIX = ".moved"


def is_full(error: OSError) -> bool:
    """Return whether the error means that there is no space, or no quota, left."""
    return error.errno in _FULL


def storage_error(path: str, operation: str, error: OSError) -> DiskFullError | SyncFailedError:
    """Return the storage error for a failed call on the write side.

    A failed sync never counts as a full disk, because it is unknown which of the earlier writes are
    durable."""
    if is_full(error) and operation != "sync":
        return DiskFullError(path, advice_on(error))
    return SyncFailedError(path, operation, error.strerror or str(error), advice_on(error))


def write_fully(file: AppendFile, path: str, data: bytes | memoryview) -> None:
    """Write all data. After a short write, continue until the system reports the cause."""
    _all_of(file.write, path, data)


def overwrite_fully(file: AppendFile, path: str, offset: int, data: bytes) -> None:
    """Write all data over the existing bytes from `offset` on."""
    size = len(data)
    _all_of(lambda rest: file.overwrite(offset + size - len(rest), rest), path, data)


def _all_of(write: Callable[[memoryview], int], path: str, data: bytes | memoryview) -> None:
    try:
        rest = memoryview(data)
        while rest and (written := write(rest)):
            rest = rest[written:]
    except OSError as error:
        raise storage_error(path, "write", error) from error
    if rest:
        raise DiskFullError(path)


def sync_file(file: AppendFile, path: str) -> None:
    """Sync the content of a file. Raises SyncFailedError."""
    try:
        file.fdatasync()
    except OSError as error:
        raise storage_error(path, "sync", error) from error


def sync_directory(fs: FileSystem, path: str) -> None:
    """Sync the names in a directory. Raises SyncFailedError."""
    try:
        fs.fsync_dir(path)
    except OSError as error:
        operation = "open" if error.errno in _NO_DESCRIPTOR else "sync"
        raise storage_error(path, operation, error) from error


def create_file(fs: FileSystem, path: str) -> AppendFile:
    """Create an empty file, and replace any existing one."""
    try:
        return fs.open_append(path, create=True)
    except OSError as error:
        raise storage_error(path, "create", error) from error


def open_file(fs: FileSystem, path: str) -> AppendFile:
    """Open an existing file for appending."""
    try:
        return fs.open_append(path)
    except OSError as error:
        raise storage_error(path, "open", error) from error


def make_directory(fs: FileSystem, path: str) -> None:
    """Create a directory and its parents, durably."""
    try:
        fs.mkdir(path)
    except OSError as error:
        raise storage_error(path, "create", error) from error


def remove_quietly(fs: FileSystem, path: str) -> None:
    """Remove a file that nothing depends on, and ignore errors."""
    with contextlib.suppress(OSError):
        fs.remove(path)


def publish(fs: FileSystem, temporary: str, path: str) -> None:
    """Give a synced temporary file its final name, durably."""
    try:
        fs.rename(temporary, path)
    except OSError as error:
        raise storage_error(path, "rename", error) from error
    sync_directory(fs, posixpath.dirname(path))


def replace_file(fs: FileSystem, path: str, data: bytes) -> None:
    """Replace a file durably and atomically: a crash leaves the old bytes or the new ones."""
    temporary = path + TEMPORARY_SUFFIX
    file = create_file(fs, temporary)
    try:
        write_fully(file, temporary, data)
        sync_file(file, temporary)
        publish(fs, temporary, path)
    except DiskFullError:
        remove_quietly(fs, temporary)
        raise
    finally:
        file.close()


# When a node starts, the content of its files may exist only in the page cache: a sync failed, the
# process ended, and the system takes pages for clean that are not on disk. Another sync would not
# write them. So everything that a node starts from is written once more, and its name as well.


def rewrite(fs: FileSystem, path: str, data: bytes, *, cut: bool = False) -> None:
    """Make the present content of a file durable. `data` is that content or, with `cut`, its
    beginning.

    If there is no room for a copy, the same bytes are written in place. After a crash, the file is
    as it was or as it should be. With `cut`, it may also have one zero byte after the data."""
    try:
        replace_file(fs, path, data)
    except DiskFullError:
        rewrite_in_place(fs, path, data, cut=cut)


def rewrite_in_place(fs: FileSystem, path: str, data: bytes, *, cut: bool) -> None:
    """Do the same as `rewrite`, but without a copy. Raises DiskFullError if the file system needs
    room even to write in place."""
    file = open_file(fs, path)
    try:
        overwrite_fully(file, path, 0, data)
        if cut:
            # Cut even if the size seems right: the part that was cut off before may still be on
            # disk.
            cut_file(file, path, len(data) + 1)
            cut_file(file, path, len(data))
        sync_file(file, path)
    finally:
        file.close()
    name_anew(fs, path)


def name_anew(fs: FileSystem, path: str) -> None:
    """Make the name of a file durable by renaming the file away and back.

    If a crash interrupts this, `put_back` restores the name. It is the first step of every
    start."""
    moved = path + MOVED_SUFFIX
    for source, target in ((path, moved), (moved, path)):
        try:
            fs.rename(source, target)
        except OSError as error:
            raise storage_error(path, "rename", error) from error
    sync_directory(fs, posixpath.dirname(path))


def put_back(fs: FileSystem, directory: str) -> None:
    """Restore the names of files that an interrupted `name_anew` left under the other name."""
    for name in list_directory(fs, directory):
        if name.endswith(MOVED_SUFFIX):
            moved = f"{directory}/{name}"
            try:
                fs.rename(moved, moved.removesuffix(MOVED_SUFFIX))
            except OSError as error:
                raise storage_error(moved, "rename", error) from error


def cut_file(file: AppendFile, path: str, size: int) -> None:
    """Truncate an open file."""
    try:
        file.truncate(size)
    except OSError as error:
        raise storage_error(path, "truncate", error) from error


def list_directory(fs: FileSystem, path: str) -> list[str]:
    """Return the names in a directory."""
    try:
        return fs.listdir(path)
    except OSError as error:
        raise unreadable(path, error, "list") from error


def file_exists(fs: FileSystem, path: str) -> bool:
    """Return whether the file exists."""
    try:
        return fs.exists(path)
    except OSError as error:
        raise unreadable(path, error, "look for") from error


def file_size(fs: FileSystem, path: str) -> int:
    """Return the size of an existing file."""
    try:
        return fs.size(path)
    except OSError as error:
        raise unreadable(path, error) from error


def read_part(fs: FileSystem, path: str, offset: int, length: int) -> bytes:
    """Return some bytes of an existing file."""
    try:
        return fs.read_at(path, offset, length)
    except OSError as error:
        raise unreadable(path, error) from error


def read_file(fs: FileSystem, path: str) -> bytes:
    """Return all bytes of an existing file."""
    try:
        return fs.read_all(path)
    except OSError as error:
        raise unreadable(path, error) from error


def unreadable(path: str, error: OSError, operation: str = "read") -> StorageUnusableError:
    """Return the error for an unreadable file. It says nothing about the content."""
    return StorageUnusableError(path, operation, error.strerror or str(error), advice_on(error))
