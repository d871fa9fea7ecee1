"""Restoring the state of the last release, while one of its nodes is still running."""

from __future__ import annotations

import asyncio
import json
import shutil
import time
from pathlib import Path

import pytest

from coord.client import Client
from coord.localcluster import LocalCluster
from tests.support.coord_command import coord_here
from tests.support.faults import config_of
from tests.support.mixed_cluster import MixedCluster
from tests.support.old_build import NEW, Build

pytestmark = [pytest.mark.integration, pytest.mark.long, pytest.mark.timeout(600)]


def client_of(cluster: LocalCluster) -> Client:
    return Client(cluster.endpoints, credentials=cluster.credentials_file, end_session=False)


async def hold_a_task(cluster: LocalCluster) -> None:
    async with client_of(cluster) as client:
        await client.tasks.submit("q", b"payload" * 500, max_attempts=1)
        assert await client.tasks.claim(["q"], lease_ttl_ms=600_000)


async def check_restored(cluster: LocalCluster, level: int) -> None:
    async with client_of(cluster) as client:
        assert (await client.cluster.level()).level == level
        assert await client.cluster.resume()
        (task,) = await client.tasks.claim(["q"])
        assert (task.payload, task.attempt) == (b"payload" * 500, 1)
        assert "restore" in [one.action for one in (await client.auth.audit()).records]


def test_old_credentials_work_and_an_old_node_is_kept_out(
    old: Build, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    mixed = MixedCluster(tmp_path / "cluster", old, {}, 3)
    cluster = mixed.cluster
    try:
        asyncio.run(hold_a_task(cluster))
        leader = cluster.wait_for_leader()
        second, left = (one for one in cluster.node_ids if one != leader)
        cluster.kill(leader)
        cluster.kill(second)
        data = str(cluster.data_directory(leader))
        made = coord_here(capsys, "backup", "create", str(tmp_path), "--data-dir", data, "-ojson")

        def restore(node_id: str) -> None:
            shutil.rmtree(cluster.data_directory(node_id))
            config, file = str(config_of(cluster, node_id)), json.loads(made.stdout)["path"]
            done = coord_here(capsys, "backup", "restore", file, "--config", config)
            assert "rises from" not in done.stdout

        restore(leader)
        with mixed.alone(leader, NEW) as log:
            deadline = time.monotonic() + 120
            while not all(words in log.read_text() for words in ("OTHER_EPOCH", "peer_refused_us")):
                assert time.monotonic() < deadline
                time.sleep(0.05)
            assert "peer_connected" not in log.read_text()
        assert list(cluster.pids) == [left]

        cluster.kill(left)
        restore(second)
        restore(left)
        mixed.start_all(NEW)
        asyncio.run(check_restored(cluster, old.level))
    finally:
        cluster.down(grace_ms=0)
