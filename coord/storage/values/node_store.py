"""Reads stored data: a data directory of format 1, whose values may be in SQLite. This is the value
store of a node, which writes only segments.

The release that wrote such a directory can use it until the first value is written, or the feature
level is raised. The store then raises the directory's format, copies the database to segments in
the background, and deletes it. That needs no record of progress: a restart skips the keys that the
segments already have.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from coord.core.base.levels import LOWEST_LEVEL
from coord.storage.values.port import count_within
from coord.storage.values.segments.locations import KEY_BYTES
from coord.storage.values.segments.store import SegmentStore
from coord.storage.values.sqlite import FILE_NAME, KEY_PARTS, SqliteValues
from coord.storage.wal.datadir import DataDirectory
from coord.storage.wal.errors import DataDirectoryError
from coord.storage.wal.filesystem import FileSystem

_AMPLE_BYTES: Final = 64 * 1024 * 1024
_STEP_VALUES: Final = 1_024
_STEP_BYTES: Final = 4 * 1024 * 1024


class NodeStore:
    """A `ValueStore`. `level` returns the feature level in force, and is called from the store's
    thread. Raises StorageError."""

    def __init__(
        self, fs: FileSystem, directory: DataDirectory, level: Callable[[], int] = lambda: 0
    ) -> None:
        self._directory = directory
        self._level = level
        self._segments = SegmentStore(fs, directory.value_directory, directory.check_locked)
        try:
            self._database = SqliteValues(directory.value_directory)
        except BaseException:
            self._segments.close()
            raise
        self._unlisted = list(range(KEY_PARTS))  # parts of the database's keys
        self._uncopied = bytearray()  # the keys of the current part, joined
        self._copy_error = ""  # of the last step

    def write(self, values: Mapping[bytes, bytes]) -> None:
        """See `ValueStore.write`."""
        self._directory.mark_segments()
        self._segments.write(values)

    def read(self, keys: Sequence[bytes], max_bytes: int | None = None) -> list[bytes | None]:
        """See `ValueStore.read`."""
        found = self._segments.read(keys, max_bytes)
        lacking = [at for at, value in enumerate(found) if value is None]
        if lacking and self._database.exists:
            older = self._database.read([keys[at] for at in lacking], max_bytes)
            for at, value in zip(lacking, older, strict=False):
                found[at] = value
            if len(older) < len(lacking):
                del found[lacking[len(older)] :]
            del found[count_within([len(value or b"") for value in found], max_bytes) :]
        return found

    def delete(self, keys: Sequence[bytes]) -> None:
        """See `ValueStore.delete`."""
        self._segments.delete(keys)
        self._database.hide(keys)

    def keys(self) -> Iterator[bytes]:
        """See `ValueStore.keys`."""
        yield from self._segments.keys()
        yield from (key for key in self._database.keys() if key not in self._segments)  # noqa: SIM118

    def maintain(self, spare_bytes: int, *, complete: bool) -> bool:
        """See `ValueStore.maintain`."""
        if self._level() >= LOWEST_LEVEL:
            self._directory.mark_segments()
        if not self._directory.has_segments:
            return False
        if _free_bytes(self._directory) < 2 * self._segments.reusable_bytes + _AMPLE_BYTES:
            spare_bytes = 0  # the history's budget counts reusable space as free
        more = self._segments.maintain(spare_bytes, complete=complete)
        if self._uncopied_parts:
            has_space = _free_bytes(self._directory) >= self._bytes_to_finish
            return (has_space and self._migrate_some()) or more
        if self._database.exists and (complete or not self._database.has_damage):
            self._directory.check_locked()
            self._database.destroy()
        return more

    def rewrite(self) -> bool:
        """See `ValueStore.rewrite`. Deleted values stay in a database, so this waits until
        `maintain` has copied and deleted it."""
        if self._database.has_damage:
            raise OSError(f"a damaged {FILE_NAME} is still needed to repair missing values")
        if self._database.exists:
            if _free_bytes(self._directory) < (needed := self._bytes_to_finish):
                raise OSError(f"copying {FILE_NAME} needs {needed >> 20:,} MiB of free disk space")
            if self._copy_error:
                raise OSError(f"{FILE_NAME} cannot be copied: {self._copy_error}")
            return True
        return self._segments.rewrite()

    @property
    def size_bytes(self) -> int:
        """See `ValueStore.size_bytes`."""
        return self._segments.size_bytes + self._database.size_bytes

    @property
    def reusable_bytes(self) -> int:
        """See `ValueStore.reusable_bytes`."""
        return self._segments.reusable_bytes

    def close(self) -> None:
        """See `ValueStore.close`."""
        self._segments.close()
        self._database.close()

    @property
    def _uncopied_parts(self) -> int:
        return len(self._unlisted) + bool(self._uncopied) if self._database.is_intact else 0

    @property
    def _bytes_to_finish(self) -> int:
        return _space_for(self._database.live_bytes * self._uncopied_parts // KEY_PARTS)

    def _migrate_some(self) -> bool:
        """Take the next step, and return whether another should follow immediately."""
        try:
            if self._uncopied:
                self._copy_some()
            else:
                joined = self._database.joined_keys(self._unlisted[-1], KEY_BYTES)
                self._uncopied = bytearray(joined)
                self._unlisted.pop()
        except OSError as error:  # it may be temporary, so the database stays
            self._copy_error = str(error)
            return False
        self._copy_error = ""
        return True

    def _copy_some(self) -> None:
        joined = bytes(self._uncopied[: _STEP_VALUES * KEY_BYTES])
        keys = [joined[at : at + KEY_BYTES] for at in range(0, len(joined), KEY_BYTES)]
        lacking = [key for key in keys if key not in self._segments]
        found = self._database.read_for_copy(lacking, _STEP_BYTES)
        pairs = zip(lacking, found, strict=False)
        self._segments.write({key: value for key, value in pairs if value is not None})
        self._uncopied[: len(joined)] = b"".join(lacking[len(found) :])


def check_space_for_upgrade(directory: DataDirectory, snapshot_bytes: int) -> None:
    """Raise DataDirectoryError unless there is space to move all values to segments. In a directory
    without segments, they are in the database, in the snapshot and in the log."""
    if directory.has_segments:
        return
    files = (
        *Path(directory.value_directory).glob("*.db"),
        *Path(directory.wal_directory).glob("*.wal"),
    )
    needed = _space_for(snapshot_bytes + sum(file.stat().st_size for file in files))
    if (free := _free_bytes(directory)) < needed:
        raise DataDirectoryError(
            f"upgrading data directory {directory.path} needs {(needed >> 20) + 1:,} MiB of free "
            f"disk space, but only {free >> 20:,} MiB are free; free some space or enlarge the "
            "volume, or start the previous release again, which can still use the directory"
        )


def _space_for(value_bytes: int) -> int:
    """Return the free space with which a copy evicts no history and raises no alarm."""
    return value_bytes * 3 // 2 + _AMPLE_BYTES


def _free_bytes(directory: DataDirectory) -> int:
    try:
        return shutil.disk_usage(directory.path).free
    except OSError:
        return 0
