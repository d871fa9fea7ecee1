"""Rewriting the value store removes deleted bytes from its files, and loses no others."""

from __future__ import annotations

import shutil
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from coord.values.sqlite import SqliteStore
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
