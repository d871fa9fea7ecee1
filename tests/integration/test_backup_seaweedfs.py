"""Backups in a real S3 server. Install it with
`micromamba create -p DIR -c conda-forge seaweedfs`, and put DIR/bin on the PATH."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.exceptions import BotoCoreError, ClientError

from coord.client import Client
from coord.storage.backup import s3 as s3_module
from coord.storage.backup.encryption import create_key
from coord.storage.backup.errors import BackupError, BackupExistsError
from coord.storage.backup.listing import list_backups
from coord.storage.backup.locations import open_destination
from tests.support.backups import real_nodes, verified
from tests.support.fake_s3 import use_s3_at
from tests.support.ports import free_port

pytestmark = [
    pytest.mark.integration,
    pytest.mark.long,
    pytest.mark.skipif(not shutil.which("weed"), reason="SeaweedFS (weed) is not on the PATH"),
]
IDENTITY = {
    "name": "test",
    "credentials": [{"accessKey": "test", "secretKey": "test-secret"}],
    "actions": ["Admin", "Read", "Write", "List"],
}


@pytest.fixture
def s3(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """A client of a server with the bucket "backups"."""
    data, config, port = tmp_path / "weed", tmp_path / "s3.json", free_port()
    data.mkdir()
    config.write_text(json.dumps({"identities": [IDENTITY]}))
    use_s3_at(monkeypatch, port)
    argv = [
        *("weed", "server", f"-dir={data}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"),
        *("-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=20"),
        *("-s3", "-s3.ip.bind=127.0.0.1", f"-s3.config={config}", "-s3.port.iceberg=0"),
        *(f"-s3.port={port}", f"-s3.port.grpc={free_port()}"),
        *(f"-{part}.localSocket={tmp_path / part}" for part in ("s3", "filer")),
        *(
            f"-{part}.{option}={free_port()}"
            for part in ("master", "volume", "filer")
            for option in ("port", "port.grpc")
        ),
    ]
    with (
        (tmp_path / "weed.log").open("wb") as log,
        subprocess.Popen(argv, stdout=log, stderr=log, cwd=data) as server,
        closing(boto3.session.Session().client("s3")) as client,
    ):
        try:
            deadline = time.monotonic() + 120
            while not _creates_bucket(client):
                assert server.poll() is None, "SeaweedFS ended; see weed.log"
                assert time.monotonic() < deadline, "SeaweedFS does not serve; see weed.log"
                time.sleep(0.5)
            yield client
        finally:
            server.kill()


def _creates_bucket(client: Any) -> bool:
    try:
        client.create_bucket(Bucket="backups")
    except (BotoCoreError, ClientError):
        return False
    return True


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
