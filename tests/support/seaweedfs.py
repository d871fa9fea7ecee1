"""A real S3 server on loopback. Install it with
`micromamba create -p DIR -c conda-forge seaweedfs`, and put DIR/bin on the PATH."""

from __future__ import annotations

import json
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.support.fake_s3 import use_s3_at
from tests.support.ports import free_port

IDENTITY = {
    "name": "test",
    "credentials": [{"accessKey": "test", "secretKey": "test-secret"}],
    "actions": ["Admin", "Read", "Write", "List"],
}


@contextmanager
def seaweedfs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """Run a server with the bucket "backups", point boto3 at it, and yield a client."""
    if not shutil.which("weed"):
        pytest.skip("SeaweedFS (weed) is not on the PATH: see docs/contributing/releasing.md")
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
    except BotoCoreError, ClientError:
        return False
    return True
