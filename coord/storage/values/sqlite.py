"""Reads stored data: `values.db`, the SQLite database in which 0.3.0 and 0.4.0 (feature levels 8
and 9) kept values. Its table `stored` has the columns `key`, `crc` and `value`. Those releases
renamed a database with a damaged structure to `damaged-N.db`.

Python releases the GIL for each row of a statement, and a busy event loop takes milliseconds to
give it back. So a statement here returns many values as the columns of a single row.
"""

from __future__ import annotations

import os
import shutil
import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import batched
from pathlib import Path
from typing import Any, Final

from coord.storage.values.errors import StoreReplacedError
from coord.storage.values.port import count_within, verified
from coord.storage.wal.errors import StorageUnusableError
from coord.storage.wal.filesystem import OsFileSystem
from coord.storage.wal.io import storage_error, sync_directory, unreadable

FILE_NAME: Final = "values.db"
KEY_PARTS: Final = 16
_ROWS_AT_ONCE: Final = 256
_SETTINGS: Final = """
    PRAGMA locking_mode = EXCLUSIVE;
    PRAGMA journal_mode = PERSIST;
    PRAGMA cell_size_check = ON;
    PRAGMA temp_store = MEMORY;
    PRAGMA cache_size = -8192;
    SELECT 1 FROM stored LIMIT 0;
"""
_FREE_BYTES: Final = (
    "SELECT freelist_count * page_size FROM pragma_freelist_count, pragma_page_size"
)
# SQLITE_ERROR: the table is gone. SQLITE_READONLY: the header names an unknown version.
_DAMAGE: Final = frozenset(
    {sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR, sqlite3.SQLITE_READONLY}
)
# The message of an error can quote a damaged schema, which need not be UTF-8.
_ERRORS: Final = (sqlite3.Error, UnicodeDecodeError)


class SqliteValues:
    """The databases in `directory`, if there are any. Opening changes no value, but rolls back a
    write that a crash interrupted. Raises StorageUnusableError.

    A damaged database has no keys. Reads still find whatever is intact in it, so damage costs only
    what it has hit. `live_bytes` is the part of `size_bytes` that has not been deleted. `exists`
    is True until `destroy` has succeeded, if there was a database, even a damaged one."""

    def __init__(self, directory: str) -> None:
        self._directory = Path(directory).absolute()
        self._path = self._directory / FILE_NAME
        self._db: sqlite3.Connection | None = None
        self._damaged: list[sqlite3.Connection] = []
        self._deleted: set[bytes] = set()
        self.size_bytes = self.live_bytes = 0
        try:
            self._open()
        except BaseException:
            self.close()
            raise
        self.exists = bool(self._databases())

    @property
    def is_intact(self) -> bool:
        """True if there is a database that is not known to be damaged."""
        return self._db is not None

    @property
    def has_damage(self) -> bool:
        """True if there is a damaged database, which a repair may still need."""
        return bool(self._damaged)

    def read(self, keys: Sequence[bytes], max_bytes: int | None = None) -> list[bytes | None]:
        """See `ValueStore.read`."""
        if max_bytes is not None:
            sizes = [0] * len(keys)
            for db in self._databases():
                lengths = _select(db, "length(value)", keys)
                sizes = [size or length or 0 for size, length in zip(sizes, lengths, strict=True)]
            keys = keys[: count_within(sizes, max_bytes)]
        found: dict[bytes, bytes | None] = {}
        for db in self._databases():
            wanted = [key for key in keys if found.get(key) is None and key not in self._deleted]
            crcs, values = _select(db, "crc", wanted), _select(db, "value", wanted)
            found.update(
                zip(wanted, map(verified, wanted, crcs, values, strict=False), strict=True)
            )
        return [found.get(key) for key in keys]

    def keys(self) -> Iterator[bytes]:
        """See `ValueStore.keys`. Keys behind damage are left out."""
        if self._db is not None:
            with suppress(*_ERRORS):
                for (key,) in self._db.execute("SELECT key FROM stored"):
                    if type(key) is bytes and key not in self._deleted:
                        yield key

    def hide(self, keys: Sequence[bytes]) -> None:
        """Treat values as deleted. After a restart, the garbage collection finds them again."""
        if self._db is not None:
            keys = [key for key in keys if key not in self._deleted]
            self._deleted.update(keys)  # even if the next line cannot read them
            lengths = _select(self._db, "length(value)", keys)
            self.live_bytes = max(0, self.live_bytes - sum(one or 0 for one in lengths))

    def joined_keys(self, part: int, length: int) -> bytes:
        """Return one of `KEY_PARTS` shares of the keys that have this length.

        Like `keys`, this scans the whole index: a search could skip keys in a damaged one. Raises
        OSError after a read error, and StoreReplacedError for damage."""
        firsts = [bytes([first]) for first in range(part, 256, KEY_PARTS)]
        query = (
            "SELECT group_concat(hex(key), '') FROM stored WHERE typeof(key) = 'blob' AND "
            f"length(key) = ? AND substr(key, 1, 1) IN ({','.join('?' * len(firsts))})"
        )
        with self._reading() as db:
            (joined,) = db.execute(query, [length, *firsts]).fetchone()
        return bytes.fromhex((joined or b"").decode())

    def read_for_copy(self, keys: Sequence[bytes], max_bytes: int) -> list[bytes | None]:
        """Do the same as `read`, but raise the errors of `joined_keys`."""
        with self._reading() as db:
            pairs = zip(keys, self.read(keys, max_bytes), strict=False)
            return [
                _reread(db, key) if value is None and key not in self._deleted else value
                for key, value in pairs
            ]

    def _set_aside(self) -> None:
        """Keep a damaged database only for reads."""
        if self._db is not None:
            self._damaged.insert(0, self._db)
        self._db, self.live_bytes = None, 0

    def destroy(self) -> None:
        """Delete all databases durably, with the copy that an erasure may have begun."""
        self.close()
        self._deleted, self.size_bytes, self.live_bytes = set(), 0, 0
        shutil.rmtree(self._directory / "rewrite", ignore_errors=True)
        for path in (*self._damaged_files(), self._journal, self._path):  # no journal may remain
            try:
                path.unlink(missing_ok=True)
            except OSError as error:
                raise storage_error(str(path), "remove", error) from error
            if self._directory.exists():
                sync_directory(OsFileSystem(), str(self._directory))
        self.exists = False

    def close(self) -> None:
        """See `ValueStore.close`."""
        for db in self._databases():
            db.close()
        self._db, self._damaged = None, []

    @property
    def _journal(self) -> Path:
        return Path(f"{self._path}-journal")

    def _damaged_files(self) -> list[Path]:
        return sorted(self._directory.glob("damaged-*.db"))

    def _databases(self) -> list[sqlite3.Connection]:
        return self._damaged if self._db is None else [self._db, *self._damaged]

    def _open(self) -> None:
        try:
            for path in self._damaged_files():
                self._damaged.append(_connect(path, "immutable=1"))
            if not self._path.exists():
                return
            writable = os.access(self._path, os.W_OK) and os.access(self._directory, os.W_OK)
            for path in filter(Path.exists, (self._path, self._journal)):
                with path.open("rb") as file:  # a killed process may have left its commit unsynced
                    if writable:
                        os.fsync(file.fileno())
            self._db = db = _connect(self._path, "mode=rw" if writable else "immutable=1")
            db.executescript(_SETTINGS)
            self.size_bytes = self._path.stat().st_size
            self.live_bytes = self.size_bytes - db.execute(_FREE_BYTES).fetchone()[0]
        except OSError as error:
            raise unreadable(str(self._path), error, "open") from error
        except _ERRORS as error:
            if not _is_damage(error):
                advice = "check the disk, and that no other process uses the file"
                raise StorageUnusableError(str(self._path), "open", str(error), advice) from error
            self._set_aside()

    @contextmanager
    def _reading(self) -> Iterator[sqlite3.Connection]:
        assert self._db is not None
        try:
            yield self._db
        except _ERRORS as error:
            if not _is_damage(error):
                raise OSError(str(error)) from error
            self._set_aside()
            raise StoreReplacedError(f"{self._path} was damaged ({error})") from error


def _connect(path: Path, mode: str) -> sqlite3.Connection:
    db = sqlite3.connect(
        f"{path.as_uri()}?{mode}",
        uri=True,
        timeout=0,
        isolation_level=None,
        check_same_thread=False,
        cached_statements=0,
    )
    db.text_factory = bytes
    return db


def _select(db: sqlite3.Connection, column: str, keys: Sequence[bytes]) -> list[Any]:
    """Return a column of each key's row, or None if there is no row or it cannot be read."""
    found: list[Any] = []
    for group in batched(keys, _ROWS_AT_ONCE, strict=False):
        query = ",".join([f"(SELECT {column} FROM stored WHERE key = ?)"] * len(group))
        try:
            found += db.execute(f"SELECT {query}", group).fetchone()
        except _ERRORS:
            found += [_select(db, column, [key])[0] for key in group] if group[1:] else [None]
    return found


def _reread(db: sqlite3.Connection, key: bytes) -> bytes | None:
    """Return a value, or None if it is missing or fails its checksum. Unlike `_select`, this raises
    read errors: they may be temporary, and the migration would make the loss permanent."""
    row = db.execute("SELECT crc, value FROM stored WHERE key = ?", (key,)).fetchone()
    return None if row is None else verified(key, *row)


def _is_damage(error: Exception) -> bool:
    if isinstance(error, UnicodeDecodeError):
        return True
    return getattr(error, "sqlite_errorcode", 0) & 0xFF in _DAMAGE
