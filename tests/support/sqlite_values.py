"""Data directories as 0.3.0 and 0.4.0 wrote them, with their values in SQLite."""

import sqlite3
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path

from coord.storage.values.port import checksum
from coord.storage.values.sqlite import FILE_NAME
from coord.storage.wal import Identity, OsFileSystem
from coord.storage.wal.datadir import FIRST_FORMAT, write_identity

PAGE_BYTES = 16_384
_SCHEMA = f"""
    PRAGMA page_size = {PAGE_BYTES};
    PRAGMA journal_mode = PERSIST;
    PRAGMA auto_vacuum = INCREMENTAL;
    CREATE TABLE stored (key BLOB UNIQUE, crc INTEGER, value BLOB);
    PRAGMA user_version = 1;
"""


def write_old_directory(data: Path, values: Mapping[bytes, bytes]) -> Path:
    """Write the directory of node n1 in cluster c, and return the path of its database."""
    (data / "values").mkdir(parents=True)
    write_identity(OsFileSystem(), str(data), Identity("c", "n1", 0, format=FIRST_FORMAT))
    rows = [(key, checksum(key, value), value) for key, value in values.items()]
    with closing(sqlite3.connect(path := data / "values" / FILE_NAME)) as db, db:
        db.executescript(_SCHEMA)
        db.executemany("INSERT INTO stored VALUES (?, ?, ?)", rows)
    return path
