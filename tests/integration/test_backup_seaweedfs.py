"""Backups in a real S3 server."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from coord.client import Client
from coord.storage.backup import s3 as s3_module
from coord.storage.backup.encryption import create_key
from coord.storage.backup.errors import BackupError, BackupExistsError
from coord.storage.backup.listing import list_backups
from coord.storage.backup.locations import open_destination
from tests.support.backups import real_nodes, verified
from tests.support.seaweedfs import seaweedfs

pytestmark = [pytest.mark.integration, pytest.mark.long]


@pytest.fixture
def s3(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    with seaweedfs(tmp_path, monkeypatch) as client:
        yield client


async def test_backups_in_seaweedfs(
    s3: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(s3_module, "PART_BYTES", 8 * 1024 * 1024)
    url, key = "s3://backups/prod a+b", create_key(tmp_path / "key")
    async with real_nodes(tmp_path, 1) as nodes, Client(nodes.endpoints) as client:
        for _ in range(40):
            await client.tasks.submit("q", os.urandom(500_000))
        manual = await client.backups.create(url, key_file=tmp_path / "key")
    with pytest.raises(BackupError, match="create the bucket"):
        list_backups("s3://missing")
    assert manual.bytes > 2 * s3_module.PART_BYTES
    assert list_backups(url).backups == [manual]
    verified(manual.path, key)

    # The server itself refuses to replace an object.
    with monkeypatch.context() as patch, closing(open_destination(url)) as place:
        patch.setattr(s3_module, "_exists", lambda *_: False)
        upload = place.upload(manual.path.rpartition("/")[2])
        upload.write(b"other")
        with pytest.raises(BackupExistsError):
            upload.commit()
        upload.abort()
        place.upload("abandoned.backup")
        assert len(s3.list_multipart_uploads(Bucket="backups")["Uploads"]) == 1
        place.discard_unfinished(lambda name: name == "abandoned.backup")
        assert not s3.list_multipart_uploads(Bucket="backups").get("Uploads")

    settings = {"backup_destination": url, "backup_interval_ms": 2_000, "backup_keep": 2}
    seen: set[str] = set()
    async with real_nodes(tmp_path / "scheduled", 1, **settings), asyncio.timeout(120):
        while True:
            paths = {one.path for one in (await asyncio.to_thread(list_backups, url)).backups}
            seen |= paths
            if len(seen) >= 5 and len(paths) == 3:
                break
            await asyncio.sleep(0.3)
    assert manual in list_backups(url).backups
    verified(list_backups(url).backups[-1].path)

    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    with pytest.raises(BackupError, match="check AWS_ACCESS_KEY_ID"):
        list_backups(url)
