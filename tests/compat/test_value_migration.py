"""The values of release 0.4.0 through an upgrade, a rollback and their migration to segments."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import pytest

from coord.client import Client
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.values import ref_of
from coord.localcluster import LocalCluster
from coord.node.recovery.stopped import open_stopped
from tests.compat.rolling import raised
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


async def test_a_follower_that_missed_the_new_level_migrates_after_a_snapshot(
    releases: dict[str, Build], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, payloads = releases[RELEASES["0.4.0"]], [os.urandom(5_000) for _ in range(300)]
    settings = {"snapshot_entries": 100, "keep_entries": 1}
    nodes = await asyncio.to_thread(MixedCluster, tmp_path / "c", old, settings, 3)
    cluster = nodes.cluster
    monkeypatch.setenv("COORD_CREDENTIALS", str(cluster.credentials_file))
    try:
        await asyncio.to_thread(cluster.down)
        await asyncio.to_thread(nodes.start_all, NEW)
        leader = await asyncio.to_thread(cluster.wait_for_leader)
        late = next(one for one in cluster.node_ids if one != leader)
        data, address = cluster.data_directory(late), endpoints(cluster).split(",")
        async with Client(address[cluster.node_ids.index(leader)], name="test") as client:
            for payload in payloads[:50]:
                await client.tasks.submit("q", payload)
            await eventually((data / "values/values.db").exists, 60)
            cluster.pause(late)  # it still counts as connected
            await client.cluster.raise_level()
            await asyncio.to_thread(cluster.kill, late)
            for payload in payloads[50:]:
                await client.tasks.submit("q", payload)
        assert not list(data.glob("values/*.keys"))
        await asyncio.to_thread(nodes.start, late, NEW)
        await eventually(lambda: not list(data.glob("values/values.db*")), 60)
        await asyncio.to_thread(cluster.kill, late)
        with open_stopped(data) as node:
            assert node.machine.state.level == HIGHEST_LEVEL
            found = node.read_values([ref_of(one).key for one in payloads])
        assert [one and one[1:] for one in found] == payloads
    finally:
        LocalCluster(tmp_path / "c").down(grace_ms=0, wipe=True)
