"""The value store below feature level 10: one SQLite database with a checksum for each value.

A rollback journal writes each value once, whereas SQLite's WAL would write it twice. Python
releases the GIL for each row of a statement, and a busy event loop takes milliseconds to give it
back. So a statement here carries many values, and returns them as the columns of a single row.

A database with a damaged structure is set aside, and an empty one takes its place. Reads fall back
to the old one until its values have been copied or fetched, so damage costs only what it has hit.
"""

from __future__ import annotations

import os
import shutil
import sqlite3
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final, TypeVar

from coord.storage.values.errors import StoreReplacedError
from coord.storage.values.port import checksum, count_within, verified
from coord.storage.wal.datadir import LOCK_NAME
from coord.storage.wal.errors import (
    DataDirectoryLostError,
    DiskFullError,
    StorageError,
    StorageUnusableError,
    SyncFailedError,
)
from coord.storage.wal.filesystem import OsFileSystem
from coord.storage.wal.io import is_full, make_directory, storage_error, sync_directory, unreadable

T = TypeVar("T")

FILE_NAME: Final = "values.db"
KEY_PARTS: Final = 16
_FORMAT: Final = 1
_DAMAGED: Final = "damaged-"
_JOURNAL: Final = "-journal"
_PAGE_BYTES: Final = 16 * 1024
_ROWS_AT_ONCE: Final = 256  # old versions of SQLite allow 999 parameters
_SHRINK_PAGES: Final = 256
_COPY: Final = "rewrite"
_COPIED_BYTES: Final = 4 * 1024 * 1024  # in one step
_RESERVE_BYTES: Final = 64 * 1024 * 1024
_PROBE_BYTES: Final = 1024 * 1024
_SETTINGS: Final = f"""
    PRAGMA locking_mode = EXCLUSIVE;
    PRAGMA page_size = {_PAGE_BYTES};
    PRAGMA journal_mode = PERSIST;
    PRAGMA journal_size_limit = {16 * 1024 * 1024};
    PRAGMA synchronous = FULL;
    PRAGMA fullfsync = ON;
    PRAGMA secure_delete = OFF;
    PRAGMA cell_size_check = ON;
    PRAGMA temp_store = MEMORY;
    PRAGMA cache_size = -8192;
"""
_SCHEMA: Final = f"""
    PRAGMA auto_vacuum = INCREMENTAL;
    BEGIN;
    CREATE TABLE stored (key BLOB UNIQUE, crc INTEGER, value BLOB);
    PRAGMA user_version = {_FORMAT};
    COMMIT;
"""
# SQLITE_ERROR: the table is gone. SQLITE_READONLY: the header names an unknown version.
_DAMAGE: Final = frozenset(
    {sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR, sqlite3.SQLITE_READONLY}
)
# The message of an error can quote a damaged schema, which need not be UTF-8.
_ERRORS: Final = (sqlite3.Error, UnicodeDecodeError)


class SqliteStore:
    """A `ValueStore` in `directory`, which is created by the first write. The caller makes sure
    that no other process uses it.

    `read_only` changes no value. Like any start, it rolls back a write that a crash interrupted.
    Raises StorageUnusableError."""

    def __init__(self, directory: str, *, read_only: bool = False) -> None:
        self._directory = Path(directory).absolute()
        self._path = self._directory / FILE_NAME
        self._lock_path = self._directory.parent / LOCK_NAME
        self._lock = _stat(self._lock_path)
        self._read_only = read_only
        self._db: sqlite3.Connection | None = None
        self._opened: os.stat_result | None = None
        self._old: list[sqlite3.Connection] = []
        self.size_bytes = self.reusable_bytes = 0
        self._copy: SqliteStore | None = None
        self._uncopied: set[bytes] = set()
        try:
            self._open_existing()
            self._discard_copy()
        except BaseException:
            self.close()
            raise

    def write(self, values: Mapping[bytes, bytes]) -> None:
        """See `ValueStore.write`."""
        rows = [(key, checksum(key, value), value) for key, value in values.items()]
        with self._changing() as db:
            db.execute("BEGIN")
            for group in _groups(rows):
                marks = ",".join(["(?,?,?)"] * len(group))
                fields = [field for row in group for field in row]
                db.execute(f"INSERT OR REPLACE INTO stored VALUES {marks}", fields)
            # SQLite accepts rows into a tree with a damaged key, and then cannot find them.
            if not all(_finds(db, group) for group in _groups(rows)):
                db.rollback()
                self._set_aside()
                raise StoreReplacedError(f"{self._path} was damaged (it lost new rows)")
            db.execute("COMMIT")
        self._mirror(lambda copy: copy.write(values))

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
            wanted = [key for key in keys if found.get(key) is None]
            crcs, values = _select(db, "crc", wanted), _select(db, "value", wanted)
            found.update(
                zip(wanted, map(verified, wanted, crcs, values, strict=False), strict=True)
            )
        return [found.get(key) for key in keys]

    def delete(self, keys: Sequence[bytes]) -> None:
        """See `ValueStore.delete`."""
        with self._changing() as db:
            db.execute("BEGIN")
            for group in _groups(keys):
                db.execute(f"DELETE FROM stored WHERE key IN ({','.join('?' * len(group))})", group)
            db.execute("COMMIT")
        self._mirror(lambda copy: copy.delete(keys))

    def keys(self) -> Iterator[bytes]:
        """See `ValueStore.keys`. Keys behind damage are left out."""
        if self._db is not None:
            with suppress(*_ERRORS):
                for (key,) in self._db.execute("SELECT key FROM stored"):
                    if type(key) is bytes:
                        yield key

    def maintain(self, spare_bytes: int, *, complete: bool) -> bool:
        """See `ValueStore.maintain`."""
        if self._db is not None:
            self._check_in_place()
        if complete and self._old:
            self._delete_old()
        pages = min((self.reusable_bytes - spare_bytes) // _PAGE_BYTES, _SHRINK_PAGES)
        if pages > 0:
            with self._changing() as db:
                db.executescript(f"PRAGMA incremental_vacuum({pages})")
        return pages == _SHRINK_PAGES

    def rewrite(self) -> bool:
        """See `ValueStore.rewrite`. SQLite leaves deleted bytes in free pages, in the gaps of used
        ones and in the journal, and its VACUUM would block the store until it has finished."""
        if self._old:
            raise OSError(f"a damaged database in {self._directory} is still needed for repairs")
        if self._db is None:
            return False
        self._check_in_place()
        try:
            self._check_space()
            copy = self._copy or self._begin_copy(self._db)
            keys = [self._uncopied.pop() for _ in range(min(len(self._uncopied), _ROWS_AT_ONCE))]
            found = self.read(keys, _COPIED_BYTES)
            self._uncopied.update(keys[len(found) :])
            values = {}
            for key, one in zip(keys, found, strict=False):
                if (value := _reread(self._db, key) if one is None else one) is not None:
                    values[key] = value
            copy.write(values)
        except (OSError, StorageError, *_ERRORS) as error:  # only the copy is affected
            self._discard_copy()
            raise OSError(str(error)) from error
        if not self._uncopied:
            self._replace_with(copy)
        return self._copy is not None

    def _check_space(self) -> None:
        """With less, the history would be evicted, and then the disk alarm raised."""
        copied = 0 if self._copy is None else self._copy.size_bytes
        needed = (self.size_bytes - self.reusable_bytes) * 3 // 2 + _RESERVE_BYTES
        if shutil.disk_usage(self._directory).free + copied < needed:
            raise OSError(f"rewriting {self._path} needs {needed >> 20:,} MiB of free disk space")

    def _begin_copy(self, db: sqlite3.Connection) -> SqliteStore:
        self._uncopied = {key for (key,) in db.execute("SELECT key FROM stored")}
        self._copy = SqliteStore(str(self._directory / _COPY))
        return self._copy

    def _mirror(self, change: Callable[[SqliteStore], None]) -> None:
        if self._copy is not None:
            try:
                change(self._copy)
            except StorageError:
                self._discard_copy()

    def _replace_with(self, copy: SqliteStore) -> None:
        """Both databases are complete and synced, so a crash may leave either."""
        copy.close()
        fs = OsFileSystem()
        try:
            for db in self._databases():
                db.close()
            Path(f"{self._path}{_JOURNAL}").unlink(missing_ok=True)
            sync_directory(fs, str(self._directory))
            copy._path.replace(self._path)
            sync_directory(fs, str(self._directory))
            self._open()
        except (OSError, StorageError, *_ERRORS) as error:
            raise SyncFailedError(
                str(self._path), "replace", str(error), "check the disk"
            ) from error
        self._discard_copy()

    def _discard_copy(self) -> None:
        if self._copy is not None:
            self._copy.close()
        self._copy, self._uncopied = None, set()
        if not self._read_only:
            shutil.rmtree(self._directory / _COPY, ignore_errors=True)

    def close(self) -> None:
        """See `ValueStore.close`."""
        if self._copy is not None:
            self._discard_copy()
        for db in self._databases():
            db.close()
        self._db, self._old = None, []

    # Migration

    @property
    def is_open(self) -> bool:
        """True if there is a database, other than a damaged one."""
        return self._db is not None

    @property
    def exists(self) -> bool:
        """True if there is a database to read from, even a damaged one."""
        return bool(self._databases())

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
            return [_reread(db, key) if value is None else value for key, value in pairs]

    def destroy(self) -> None:
        """Delete the database, durably. Damaged ones stay until `maintain` deletes them."""
        self._check_data_directory()
        self._discard_copy()
        if self._db is not None:
            self._db.close()
        self._db, self.size_bytes, self.reusable_bytes = None, 0, 0
        for path in (Path(f"{self._path}{_JOURNAL}"), self._path):  # no journal may stay behind
            try:
                path.unlink(missing_ok=True)
            except OSError as error:
                raise storage_error(str(path), "remove", error) from error
            sync_directory(OsFileSystem(), str(self._directory))

    @contextmanager
    def _reading(self) -> Iterator[sqlite3.Connection]:
        assert self._db is not None
        self._check_in_place()
        try:
            yield self._db
        except _ERRORS as error:
            raise self._translated(error) if _is_damage(error) else OSError(str(error)) from error

    # Opening

    def _open_existing(self) -> None:
        try:
            for path in self._set_aside_files():
                self._old.append(_connect(path, "immutable=1"))
            if not self._path.exists():
                return
            with self._path.open("rb" if self._read_only else "r+b"):  # for a precise error
                pass
            self._open()
        except OSError as error:
            raise unreadable(str(self._path), error, "open") from error
        except _ERRORS as error:
            if not _is_damage(error):
                advice = "check the disk, and that no other process uses the file"
                raise StorageUnusableError(str(self._path), "open", str(error), advice) from error
            if not self._read_only:
                self._set_aside()

    def _open(self) -> None:
        writable = os.access(self._path, os.W_OK) and os.access(self._directory, os.W_OK)
        self._db = db = _connect(self._path, "mode=rw" if writable else "immutable=1")
        self._opened = self._path.stat()
        if not self._read_only:
            db.executescript(_SETTINGS)
            self._prepare(db)
        if self._db is not None:  # else the disk is full
            self._measure(db)

    def _prepare(self, db: sqlite3.Connection) -> None:
        """Create the table, or commit a change: a killed process may have left its last commit in
        the page cache only. On a full disk, the first write does it."""
        try:
            if db.execute("SELECT count(*) FROM sqlite_master").fetchone()[0]:
                db.execute(f"PRAGMA user_version = {_FORMAT}")
            else:
                db.executescript(_SCHEMA)
        except sqlite3.Error as error:
            if not self._is_full(error):
                raise
            db.rollback()
            if not self._path.stat().st_size:
                db.close()
                self._db = None

    def _create(self) -> sqlite3.Connection:
        self._check_data_directory()
        fs = OsFileSystem()
        make_directory(fs, str(self._directory))
        self._path.touch(0o600)
        self._open()
        if self._db is None:
            raise DiskFullError(str(self._path))
        sync_directory(fs, str(self._directory))
        return self._db

    def _databases(self) -> list[sqlite3.Connection]:
        return self._old if self._db is None else [self._db, *self._old]

    # Changes and their errors

    @contextmanager
    def _changing(self) -> Iterator[sqlite3.Connection]:
        if self._read_only:
            raise ValueError("the value store is read-only")
        try:
            if self._db is not None:
                self._check_in_place()
            db = self._db or self._create()
            yield db
            self._measure(db)
        except OSError as error:
            raise storage_error(str(self._path), "create", error) from error
        except _ERRORS as error:
            raise self._translated(error) from error

    def _translated(self, error: Exception) -> StorageError:
        if self._db is not None:
            with suppress(*_ERRORS):
                self._db.rollback()
        if _is_damage(error):
            self._set_aside()
            return StoreReplacedError(f"{self._path} was damaged ({error})")
        if self._is_full(error):
            return DiskFullError(str(self._path))
        return SyncFailedError(str(self._path), "write", str(error), "check the disk")

    def _is_full(self, error: Exception) -> bool:
        """Return whether an error comes from a lack of space. SQLite reports an exceeded quota like
        any other failed write, so this tries a write of its own."""
        code = getattr(error, "sqlite_errorcode", 0)
        if code not in (sqlite3.SQLITE_IOERR_WRITE, sqlite3.SQLITE_CANTOPEN):
            return code == sqlite3.SQLITE_FULL
        probe = self._directory / "probe.tmp"
        try:
            probe.write_bytes(bytes(_PROBE_BYTES))
        except OSError as refusal:
            return is_full(refusal)
        finally:
            with suppress(OSError):
                probe.unlink()
        return False

    def _measure(self, db: sqlite3.Connection) -> None:
        self.size_bytes = self._path.stat().st_size
        self.reusable_bytes = db.execute("PRAGMA freelist_count").fetchone()[0] * _PAGE_BYTES

    # Damage

    def _check_in_place(self) -> None:
        """Raise StoreReplacedError if the file was deleted, replaced or cut short."""
        found = _stat(self._path)
        same = found and self._opened and os.path.samestat(found, self._opened)
        if not (found and same and found.st_size >= self.size_bytes):
            self._set_aside()
            raise StoreReplacedError(f"{self._path} was deleted, replaced or truncated")

    def _check_data_directory(self) -> None:
        """Raise DataDirectoryLostError if the data directory is no longer the one that was locked.
        A new store in an emptied directory would keep the node from starting there."""
        if self._lock is None:
            return
        found = _stat(self._lock_path)
        if not (found and os.path.samestat(found, self._lock)):
            data_directory = str(self._directory.parent)
            raise DataDirectoryLostError(data_directory, "it was removed, moved or replaced")

    def _set_aside(self) -> None:
        """Keep the database for reading only. Its connection also outlives a deletion."""
        self._check_data_directory()
        self._discard_copy()
        if self._db is not None:
            self._old.insert(0, self._db)
        self._db, self.size_bytes, self.reusable_bytes = None, 0, 0
        try:
            numbers = [int(path.stem.removeprefix(_DAMAGED)) for path in self._set_aside_files()]
            aside = self._directory / f"{_DAMAGED}{max(numbers, default=0) + 1}.db"
            with suppress(FileNotFoundError):
                self._path.rename(aside)
            Path(f"{self._path}{_JOURNAL}").unlink(missing_ok=True)
        except OSError as error:
            raise storage_error(str(self._path), "rename", error) from error

    def _set_aside_files(self) -> list[Path]:
        found = self._directory.glob(f"{_DAMAGED}*.db")
        return sorted(path for path in found if path.stem.removeprefix(_DAMAGED).isdecimal())

    def _delete_old(self) -> None:
        old, self._old = self._old, []
        for db in old:
            db.close()
        for path in self._set_aside_files():
            with suppress(OSError):
                path.unlink()


def _stat(path: Path) -> os.stat_result | None:
    try:
        return path.stat()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise unreadable(str(path), error) from error


def _connect(path: Path, mode: str) -> sqlite3.Connection:
    # A cached statement would keep copies of the values that it was last given.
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
    for group in _groups(keys):
        query = ",".join([f"(SELECT {column} FROM stored WHERE key = ?)"] * len(group))
        try:
            found += db.execute(f"SELECT {query}", group).fetchone()
        except _ERRORS:
            found += [_select(db, column, [key])[0] for key in group] if group[1:] else [None]
    return found


def _reread(db: sqlite3.Connection, key: bytes) -> bytes | None:
    """Return a value, or None if it is deleted or fails its checksum. Unlike `_select`, this raises
    read errors: they may be temporary, and a rewrite would make the loss permanent."""
    row = db.execute("SELECT crc, value FROM stored WHERE key = ?", (key,)).fetchone()
    return None if row is None else verified(key, *row)


def _finds(db: sqlite3.Connection, rows: Sequence[tuple[bytes, int, bytes]]) -> bool:
    """Return whether the keys of rows that were just inserted lead to them."""
    query = f"SELECT sum(crc) FROM stored WHERE key IN ({','.join('?' * len(rows))})"
    (total,) = db.execute(query, [key for key, _, _ in rows]).fetchone()
    return bool(total == sum(crc for _, crc, _ in rows))


def _groups(items: Sequence[T]) -> list[Sequence[T]]:
    return [items[start : start + _ROWS_AT_ONCE] for start in range(0, len(items), _ROWS_AT_ONCE)]


def _is_damage(error: Exception) -> bool:
    if isinstance(error, UnicodeDecodeError):
        return True
    return getattr(error, "sqlite_errorcode", 0) & 0xFF in _DAMAGE
