"""A directory as a destination: files appear only when complete, and never replace another."""

from __future__ import annotations

import asyncio
import errno
import os
import stat
from collections.abc import AsyncIterator
from dataclasses import asdict
from pathlib import Path

import pytest

from coord.pb import backup_pb2 as pb
from coord.storage.backup.directory import Directory
from coord.storage.backup.errors import BackupError, BackupExistsError
from coord.storage.backup.listing import list_backups
from coord.storage.backup.locations import open_backup, open_destination
from coord.storage.backup.saving import file_name, save
from coord.storage.backup.series import Series
from tests.support.backups import MANIFEST, backup_bytes
from tests.support.waiting import eventually


async def parts(*, complete: bool = True) -> AsyncIterator[pb.BackupPart]:
    yield pb.BackupPart(manifest=asdict(MANIFEST), chunks=[b"chunk"])
    if complete:
        yield pb.BackupPart(digest="digest")


def failing_with(code: int) -> object:
    def fail(*_: object) -> None:
        raise OSError(code, os.strerror(code))

    return fail


async def test_a_backup_is_private_and_listed(tmp_path: Path) -> None:
    info = await save(parts(), Directory(tmp_path / "a" / "b"), None)
    (path,) = (tmp_path / "a" / "b").iterdir()
    assert (str(path), path.stat().st_size) == (info.path, info.bytes)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert stat.S_IMODE(path.parent.stat().st_mode) == 0o700
    assert list_backups(path.parent).backups == [info]


@pytest.mark.parametrize("link_error", [0, errno.EPERM, errno.EACCES, errno.EINVAL])
async def test_an_existing_file_is_never_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, link_error: int
) -> None:
    if link_error:
        monkeypatch.setattr(os, "link", failing_with(link_error))
    (tmp_path / "x.backup").write_text("precious")
    with pytest.raises(BackupExistsError):
        await save(parts(), Directory(tmp_path), None, name="x.backup")
    await save(parts(), Directory(tmp_path), None, name="y.backup")
    assert (tmp_path / "x.backup").read_text() == "precious"
    assert sorted(os.listdir(tmp_path)) == ["x.backup", "y.backup"]


@pytest.mark.parametrize("call", ["write", "fsync"])
async def test_a_full_disk_leaves_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, call: str
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(os, call, failing_with(errno.ENOSPC))
        with pytest.raises(BackupError, match="No space left on device; free some space"):
            await save(parts(), Directory(tmp_path), None)
    assert not os.listdir(tmp_path)


async def test_a_stream_that_ends_early_leaves_nothing(tmp_path: Path) -> None:
    with pytest.raises(BackupError, match="ended early"):
        await save(parts(complete=False), Directory(tmp_path), None)
    assert not os.listdir(tmp_path)


async def test_a_running_backup_is_not_listed_and_cancelling_removes_it(tmp_path: Path) -> None:
    never = asyncio.Event().wait
    saving = asyncio.create_task(save(parts(), Directory(tmp_path), None, before_commit=never))
    await eventually(lambda: os.listdir(tmp_path))
    listing = list_backups(tmp_path)
    assert (listing.backups, listing.problems) == ([], {})
    saving.cancel()
    await asyncio.wait([saving])
    assert not os.listdir(tmp_path)


def test_listing_separates_incomplete_and_foreign_files(tmp_path: Path) -> None:
    data = backup_bytes([b"chunk"])
    for name, content in {"good": data, "cut": data[:-1], "other": b"PGDMP", "empty": b""}.items():
        (tmp_path / f"{name}.backup").write_bytes(content)
    (tmp_path / "notes.txt").write_text("ignored")
    listing = list_backups(tmp_path)
    assert [Path(info.path).stem for info in listing.backups] == ["good"]
    problems = {Path(path).stem: error for path, error in listing.problems.items()}
    assert problems.keys() == {"cut", "other", "empty"}
    assert "truncated" in problems["cut"]
    assert "not a coord backup" in problems["other"]


@pytest.mark.parametrize("location", ["", "gs://bucket/x", "s3://", "https://host/x", "a\0b"])
def test_an_unsupported_destination_is_not_taken_for_a_directory(location: str) -> None:
    with pytest.raises(BackupError, match="give a directory or s3://"):
        open_destination(location)


def test_a_missing_file_and_a_directory_are_explained(tmp_path: Path) -> None:
    for path, cause in ((tmp_path, "is a directory"), (tmp_path / "x", "No such file")):
        with pytest.raises(BackupError, match=cause), open_backup(path):
            pass


def test_a_cluster_name_cannot_leave_the_destination() -> None:
    assert file_name("../a b", 0, "x") == "_._a_b-19700101T000000Z-x.backup"


def test_retention_touches_only_older_files_of_its_own_series(tmp_path: Path) -> None:
    series, twin = (Series(Directory(tmp_path), "prod", one) for one in ("aa", "bb"))
    own = [series.name_of(slot * 1_000) for slot in range(1, 6)]
    foreign = [twin.name_of(0), file_name("prod", 0, "aa"), f"copy-{own[0]}", f"{own[0]}.backup"]
    partial = [f".{name}.01234567.partial" for name in (own[0], own[4], foreign[0])]
    for name in (*own, *foreign, *partial):
        (tmp_path / name).touch()
    assert series.prune(own[3], keep=9) == []
    assert series.prune(own[3], keep=2) == own[:2]
    assert series.prune(own[3], keep=1) == [own[2]]
    series.discard_unfinished(own[3])
    assert set(os.listdir(tmp_path)) == {*own[3:], *foreign, *partial[1:]}
