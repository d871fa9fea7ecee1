"""S3 as a destination, against a fake that fails on request. See also
tests/integration/test_backup_seaweedfs.py."""

from __future__ import annotations

import random
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import closing
from dataclasses import asdict

import pytest

from coord.pb import backup_pb2 as pb
from coord.storage.backup import s3 as s3_module
from coord.storage.backup.errors import BackupError, BackupExistsError
from coord.storage.backup.listing import list_backups
from coord.storage.backup.locations import open_backup, open_destination
from coord.storage.backup.manifest import BackupInfo
from coord.storage.backup.saving import save
from coord.storage.backup.series import Series
from tests.support.backups import MANIFEST
from tests.support.fake_s3 import FakeS3, fake_s3

CHUNK = random.Random(0).randbytes(2_500)


@pytest.fixture
def s3(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeS3]:
    monkeypatch.setattr(s3_module, "PART_BYTES", 1_000)
    with fake_s3(monkeypatch) as server:
        yield server


async def saved(url: str = "s3://bucket/a b/", name: str = "x.backup") -> BackupInfo:
    async def parts() -> AsyncIterator[pb.BackupPart]:
        yield pb.BackupPart(manifest=asdict(MANIFEST), chunks=[CHUNK], digest="digest")

    with closing(open_destination(url)) as destination:
        return await save(parts(), destination, None, name=name)


async def test_a_backup_is_uploaded_in_parts_listed_and_read(s3: FakeS3) -> None:
    info = await saved()
    assert info.path == "s3://bucket/a b/x.backup"
    assert list_backups("s3://bucket/a b").backups == [info]
    assert list_backups("s3://bucket").backups == []
    with open_backup(info.path) as reader:
        assert list(reader.chunks()) == [CHUNK]
    s3.cuts_reads = True
    with pytest.raises(BackupError, match="cannot read s3://"), open_backup(info.path) as reader:
        reader.finish()


async def test_an_error_midway_leaves_neither_an_object_nor_an_upload(s3: FakeS3) -> None:
    s3.failing_part = 2
    with pytest.raises(BackupError, match=r"cannot write s3://bucket/a b/x.backup.*InternalError"):
        await saved()
    assert (s3.objects, s3.uploads) == ({}, {})


@pytest.mark.parametrize("hidden", [False, True])
async def test_an_object_is_never_replaced(s3: FakeS3, hidden: bool) -> None:
    s3.objects["a b/x.backup"], s3.hides_objects = b"precious", hidden
    with pytest.raises(BackupExistsError):
        await saved()
    assert (s3.objects, s3.uploads) == ({"a b/x.backup": b"precious"}, {})


@pytest.mark.long
async def test_over_a_thousand_parts_have_one_size(
    s3: FakeS3, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(s3_module, "PART_BYTES", 1)
    with closing(open_destination("s3://bucket")) as destination:
        upload = destination.upload("x.backup")
        upload.write(CHUNK[:1_010])
        upload.commit()
    assert s3.objects == {"x.backup": CHUNK[:1_010]}


@pytest.mark.parametrize("status", [400, 501])
async def test_a_store_without_conditional_writes_takes_backups(s3: FakeS3, status: int) -> None:
    s3.has_conditions, s3.unsupported_status = False, status
    info = await saved()
    assert list_backups("s3://bucket/a b").backups == [info]
    with pytest.raises(BackupExistsError):
        await saved()


async def test_a_missing_bucket_or_object_names_the_remedy(s3: FakeS3) -> None:
    with pytest.raises(BackupError, match="create the bucket"):
        await saved("s3://other")
    with pytest.raises(BackupError, match="coord backup list"), open_backup("s3://bucket/x"):
        pass


@pytest.mark.parametrize("folder", ["", "prod/coord/"])
def test_retention_leaves_other_series_alone(s3: FakeS3, folder: str) -> None:
    with closing(open_destination(f"s3://bucket/{folder}")) as place:
        series, twin = Series(place, "c", "aa"), Series(place, "c", "bb")
        names = [series.name_of(0), series.name_of(1_000), twin.name_of(0)]
        keys = [folder + name for name in (*names, f"archive/{names[0]}")]
        s3.objects, s3.uploads = dict.fromkeys(keys, b""), {keys[0]: [], keys[2]: []}
        series.prune(names[1], keep=1)
        series.discard_unfinished(names[1])
    assert (list(s3.objects), list(s3.uploads)) == (keys[1:], [keys[2]])


def test_without_boto3_the_extra_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "coord.storage.backup.s3", None)
    with pytest.raises(BackupError, match=r"pip install 'boto3>=1\.36'"):
        open_destination("s3://bucket")
