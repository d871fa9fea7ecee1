"""The values of release 0.4.0 through an upgrade, a rollback and their migration to segments."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import pytest

from coord.client import Client
from coord.localcluster import LocalCluster
from tests.compat.test_upgrade import raised
from tests.support.faults import endpoints
from tests.support.mixed_cluster import MixedCluster
from tests.support.old_build import NEW, RELEASES, Build
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.long, pytest.mark.timeout(600)]


async def test_a_rollback_works_until_the_level_is_raised(
    releases: dict[str, Build], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A single node has no peer that could hide a loss by repairing it."""
    old, payloads = releases[RELEASES["0.4.0"]], dict[str, bytes]()
    settings = {"snapshot_entries": 100, "keep_entries": 1}
    nodes = await asyncio.to_thread(MixedCluster, tmp_path / "c", old, settings, 1)
    cluster = nodes.cluster
    monkeypatch.setenv("COORD_CREDENTIALS", str(cluster.credentials_file))
    data = cluster.data_directory("n1")

    async def work() -> None:
        async with Client(endpoints(cluster), name="test") as client:
            for task_id, payload in payloads.items():
                assert (await client.tasks.get(task_id)).payload == payload
            for _ in range(120):  # so that a snapshot replaces the log of the earlier ones
                payload = os.urandom(5_000)
                payloads[(await client.tasks.submit("q", payload)).task_id] = payload

    try:
        await work()
        for build in (NEW, old, NEW):
            await asyncio.to_thread(nodes.change, "n1", build)
            await work()
            assert not list(data.glob("values/*.keys"))
        await raised(cluster, old)
        await eventually(lambda: list(data.glob("values/*.keys")), 60)
        await asyncio.to_thread(nodes.kill, "n1")
        await work()
        await eventually(lambda: not list(data.glob("values/values.db*")), 60)
        await asyncio.to_thread(cluster.stop, "n1")
        before = {path: path.read_bytes() for path in data.glob("values/*")}
        with nodes.alone("n1", old) as log:
            await eventually(lambda: "IDENTITY has format 2" in log.read_text(), 60)
        assert {path: path.read_bytes() for path in data.glob("values/*")} == before
        await asyncio.to_thread(nodes.start, "n1", NEW)
        await work()
    finally:
        LocalCluster(tmp_path / "c").down(grace_ms=0, wipe=True)
