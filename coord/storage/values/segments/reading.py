"""Reading records from segments with few system calls.

Each call releases the GIL, and a busy event loop is slow to return it. So the files that were read
last stay open, and records that are close to each other are read together."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from coord.storage.wal.filesystem import FileSystem, ReadFile

_GAP_BYTES: Final = 16 * 1024  # between two records of one read
_RUN_BYTES: Final = 1024 * 1024

Span = tuple[int, int]
"""The offset and length of a record."""


class Readers:
    """The open files of one store. An open file stays readable even if its name is removed."""

    CAPACITY: Final = 64

    def __init__(self, fs: FileSystem) -> None:
        self._fs = fs
        self._files: dict[str, ReadFile] = {}  # the least recently used comes first

    def prepare(self, path: str) -> None:
        """Open a file ahead of its first read, if that is possible."""
        with suppress(OSError):
            self._open(path)

    def read(self, path: str, spans: Sequence[Span]) -> list[bytes]:
        """Return the bytes of ascending spans. They are fewer if the file ends. Raises OSError."""
        found = []
        for run in _runs(spans):
            start = run[0][0]
            size = run[-1][0] + run[-1][1] - start
            data = self._open(path).read_at(start, size)
            if len(data) < size:  # the name may lead to another file by now
                self.close(path)
                data = self._open(path).read_at(start, size)
            found += [data[offset - start : offset - start + length] for offset, length in run]
        return found

    def read_what_is_readable(self, path: str, spans: Sequence[Span]) -> Sequence[bytes | None]:
        """Do the same as `read`, but return None for each span that has a read error."""
        try:
            return self.read(path, spans)
        except OSError:
            if len(spans) == 1:
                return [None]
            return [self.read_what_is_readable(path, [span])[0] for span in spans]

    def close(self, path: str) -> None:
        """Close a file if it is open."""
        if (file := self._files.pop(path, None)) is not None:
            file.close()

    def close_all(self) -> None:
        for path in list(self._files):
            self.close(path)

    def _open(self, path: str) -> ReadFile:
        self._files[path] = file = self._files.pop(path, None) or self._fs.open_read(path)
        if len(self._files) > self.CAPACITY:
            self.close(next(iter(self._files)))
        return file


def _runs(spans: Sequence[Span]) -> Iterator[list[Span]]:
    run: list[Span] = []
    for offset, length in spans:
        if run and (offset - sum(run[-1]) > _GAP_BYTES or offset + length - run[0][0] > _RUN_BYTES):
            yield run
            run = []
        run.append((offset, length))
    if run:
        yield run
