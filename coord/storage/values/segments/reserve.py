"""The file `reserve`, which holds disk space for garbage collection.

Freeing a segment takes space first, to record deletions and to copy the surviving values. On a full
disk, that space comes from here."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress

from coord.storage.values.segments.segment import size_or_zero
from coord.storage.wal.errors import DiskFullError
from coord.storage.wal.filesystem import FileSystem
from coord.storage.wal.io import is_full


class Reserve:
    """Space that only `run` can use. Its content means nothing, so it is never synced, and errors
    only make it smaller. `is_short`: the disk was full when it was last filled or used."""

    def __init__(self, fs: FileSystem, directory: str, step_bytes: int) -> None:
        self._fs = fs
        self._path = f"{directory}/reserve"
        self._step_bytes = step_bytes
        self._margin_bytes = step_bytes // 16  # files and directories grow by whole blocks
        self._size = size_or_zero(fs, self._path)
        self.is_short = False

    def resize(self, wanted_bytes: int) -> None:
        """Hold enough for `run` to write so many bytes, or as much as the disk has."""
        step = self._step_bytes
        target = wanted_bytes and (wanted_bytes + self._margin_bytes + step) // step * step
        self._size, self.is_short = size_or_zero(self._fs, self._path), False
        if target <= self._size <= 2 * target:
            return
        try:
            if not target:
                self._fs.remove(self._path)
            elif target < self._size:
                self._cut(target)
            else:
                self._grow(target)
        except OSError as error:
            self.is_short = is_full(error)
        self._size = size_or_zero(self._fs, self._path)

    def run(self, write: Callable[[], None], size_bytes: int) -> None:
        """Call a function that writes so many bytes. If the disk is full, release them and call it
        again. Raises DiskFullError."""
        try:
            write()
        except DiskFullError:
            self.is_short = True
            if not self._size:
                raise
            self._size = max(0, self._size - size_bytes - self._margin_bytes)
            with suppress(OSError):
                self._cut(self._size)
            write()

    def _cut(self, size: int) -> None:
        with closing(self._fs.open_append(self._path)) as file:
            file.truncate(size)

    def _grow(self, target: int) -> None:
        size = self._size
        with closing(self._fs.open_append(self._path, create=not size)) as file:
            can_allocate = True
            while size < target:
                size = min(target, size + self._step_bytes)
                if can_allocate:
                    try:
                        file.reserve(size)
                    except OSError as error:
                        if is_full(error):
                            raise
                        can_allocate = False
                if not can_allocate:  # as on macOS
                    file.write(bytes(self._step_bytes))
