"""Rewriting the value store removes deleted bytes from its files, and loses no others."""

from __future__ import annotations

import shutil
import sqlite3
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from coord.storage.values.sqlite import SqliteStore
from coord.storage.wal.errors import DiskFullError
from tests.support.people import files_with

VALUES = {b"%d" % n: (b"annika" if n % 2 else b"bobby") * (200 + n) for n in range(600)}
HERS = list(VALUES)[1::2]


def test_changes_and_a_crash_during_a_rewrite(tmp_path: Path) -> None:
    with closing(SqliteStore(str(tmp_path / "live"))) as store:
        store.write(VALUES)
        store.delete(HERS)
        assert files_with(tmp_path, "annika")
        assert store.rewrite()
        store.write({b"new": b"value"})
        store.delete(list(VALUES)[:100])
        shutil.copytree(tmp_path / "live", tmp_path / "crashed")
        assert not store.rewrite()
        assert not files_with(tmp_path / "live", "annika")
    kept = {b"new": b"value"} | dict(list(VALUES.items())[100::2])
    for name in "live", "crashed":
        with closing(SqliteStore(str(tmp_path / name))) as store:
            assert set(store.keys()) == set(kept)
            assert store.read(list(kept)) == list(kept.values())
        assert not (tmp_path / name / "rewrite").exists()


def test_a_rewrite_does_not_fill_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=1 << 20))
    with closing(SqliteStore(str(tmp_path))) as store:
        store.write({b"k": b"v"})
        with pytest.raises(OSError, match="needs 64 MiB of free disk space"):
            store.rewrite()
        assert store.read([b"k"]) == [b"v"]


def test_a_rewrite_yields_space_that_others_need(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with closing(SqliteStore(str(tmp_path))) as store:
        store.write(VALUES)
        assert store.rewrite()
        monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=1 << 20))
        with pytest.raises(OSError, match="free disk space"):
            store.rewrite()
        assert not (tmp_path / "rewrite").exists()
        assert store.read(list(VALUES)) == list(VALUES.values())


def test_a_temporary_read_error_loses_no_value(tmp_path: Path) -> None:
    with closing(SqliteStore(str(tmp_path))) as store:
        store.write(VALUES)
        assert store.rewrite()
        store._db.set_progress_handler(lambda: 1, 1)  # fails every statement
        with suppress(OSError):
            store.rewrite()
        store._db.set_progress_handler(None, 1)
        while store.rewrite():
            pass
        assert store.read(list(VALUES)).count(None) == 0


def test_a_damaged_value_does_not_prevent_a_rewrite(tmp_path: Path) -> None:
    with closing(SqliteStore(str(tmp_path))) as store:
        store.write({b"a": b"1", b"b": b"2"})
        store._db.execute("UPDATE stored SET crc = 0 WHERE key = ?", [b"a"])
        assert not store.rewrite()
        assert store.read([b"a", b"b"]) == [None, b"2"]


def test_no_space_for_a_new_database(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class Full(sqlite3.Connection):
        def executescript(self, script: str) -> sqlite3.Cursor:
            if "CREATE" not in script:
                return super().executescript(script)
            error = sqlite3.OperationalError("database or disk is full")
            error.sqlite_errorcode = sqlite3.SQLITE_FULL
            raise error

    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Full))
    with closing(SqliteStore(str(tmp_path))) as store, pytest.raises(DiskFullError):
        store.write({b"k": b"v"})
