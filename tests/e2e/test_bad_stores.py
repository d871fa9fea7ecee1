"""Real nodes with one faulty store: the leader hands over, and damaged values are repaired."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from chaos.nemeses.stores import STORES
from coord.client import Client, CoordError
from tests.support.chaos_clusters import make, running, writes
from tests.support.cross_products import sampled

pytestmark = [pytest.mark.integration, pytest.mark.slow]


async def work_until(client: Client, node: str, holds: Callable[[str, set[str]], bool]) -> None:
    """Write to every store until a condition holds for the leader and the alarms of `node`."""
    async with asyncio.timeout(60):
        while True:
            with contextlib.suppress(CoordError):
                task = await client.tasks.submit("q", os.urandom(20_000), timeout_ms=500)
                await client.tasks.cancel(task.task_id, timeout_ms=500)
            status = await client.cluster.status()
            (member,) = [one for one in status.members if one.id == node]
            if status.leader and member.reachable and holds(status.leader, set(member.alarms)):
                return
            await asyncio.sleep(0.05)


@sampled(
    pytest.mark.parametrize("fault", ["stalled", "full"]), pytest.mark.parametrize("store", STORES)
)
async def test_the_leader_hands_over_and_recovers(tmp_path: Path, fault: str, store: str) -> None:
    alarm = "DISK_FAILING" if (fault, store) == ("full", "history") else f"DISK_{fault.upper()}"
    async with (
        running(tmp_path / "c", steered=True, settings={"snapshot_entries": 100}) as cluster,
        cluster.client("test", use_session=False) as client,
    ):
        assert await writes(cluster)
        nemesis = make(f"store-{fault}", store, cluster)
        await nemesis.begin()
        (bad,) = nemesis.victims or ()
        await work_until(client, bad, lambda leader, alarms: leader != bad and alarm in alarms)
        assert await writes(cluster)
        await nemesis.end()
        await work_until(client, bad, lambda _, alarms: not alarms)
        assert "disk_unhealthy" in cluster.log_path(bad).read_text()


async def test_a_follower_repairs_a_value_that_is_never_read(tmp_path: Path) -> None:
    async with (
        running(tmp_path / "c", settings={"snapshot_entries": 100}) as cluster,
        cluster.client("test", use_session=False) as client,
        asyncio.timeout(90),
    ):
        assert await writes(cluster)
        await client.tasks.submit("q", os.urandom(20_000))
        directory = cluster.data_directory("n3")

        async def stop_after_a_snapshot() -> None:
            def snapshots() -> set[Path]:
                return {one for one in directory.glob("snapshots/*") if ".tmp" not in one.name}

            before = snapshots()
            while snapshots() <= before:
                await client.kv.put("k", "v")
            await cluster.kill("n3")

        await stop_after_a_snapshot()
        (segment,) = directory.glob("values/*.values")
        intact = segment.read_bytes()
        segment.write_bytes(bytes(len(intact)))
        await cluster.start("n3")
        found: list[tuple[str, int, int]] = []
        while ("n3", 1, 1) not in found:
            await asyncio.sleep(0.5)
            nodes = await client.cluster.diagnose()
            found = [(one.id, one.value_scans, one.damaged_values) for one in nodes]
        await work_until(client, "n3", lambda _, alarms: not alarms)
        await stop_after_a_snapshot()
        assert any(intact in one.read_bytes() for one in directory.glob("values/*.values"))
