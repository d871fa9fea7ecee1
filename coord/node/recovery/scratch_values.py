"""Temporary storage for the large values of a replay.

A node's value store would keep its index in memory, and pay for durability and deletion."""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping, Sequence
from itertools import accumulate
from pathlib import Path


class ScratchValues:
    """An append-only file in `folder`, with an index. Raises OSError and sqlite3.Error."""

    def __init__(self, folder: Path) -> None:
        self._file = (folder / "values").open("w+b")
        self._size = 0
        self._index = sqlite3.connect(folder / "index")
        self._index.executescript(
            """PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -8192;
            CREATE TABLE places (key BLOB PRIMARY KEY, start, size) WITHOUT ROWID; BEGIN"""
        )

    def write(self, values: Mapping[bytes, bytes]) -> None:
        """Add stored forms by key."""
        sizes = [len(stored) for stored in values.values()]
        places = zip(values, accumulate(sizes, initial=self._size), sizes, strict=False)
        self._index.executemany("INSERT OR IGNORE INTO places VALUES (?, ?, ?)", places)
        self._file.seek(self._size)
        self._size += self._file.write(b"".join(values.values()))

    def read(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the stored form of each value, or None for an unknown one."""
        return [self._read(key) for key in keys]

    def close(self) -> None:
        self._index.close()
        self._file.close()

    def _read(self, key: bytes) -> bytes | None:
        query = "SELECT start, size FROM places WHERE key = ?"
        for start, size in self._index.execute(query, (key,)):
            self._file.seek(start)
            return self._file.read(size)
        return None
