"""Data directories that are removed, put back or cut off while or between nodes run: the node says
what it is about and what to do, and the rest of the cluster goes on."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
from pathlib import Path

import pytest

from coord.client import Client
from coord.localcluster import LocalCluster
from coord.localcluster.launch import node_command, node_environment
from coord.node.node import EXIT_FATAL
from tests.support.coord_command import bare_environment
from tests.support.faults import (
    address_of,
    config_of,
    endpoints,
    equal_digests,
    leader_and_followers,
    serve_refused,
    used,
    wait_for_log,
)

pytestmark = pytest.mark.integration


async def write_some(cluster: LocalCluster, mark: str) -> None:
    async with Client(endpoints(cluster)) as client:
        for number in range(10):
            await client.kv.put(f"{mark}/{number}", b"x" * 200)


def cut_off(segment: Path, count: int) -> bytes:
    """Lose the last bytes of what is written; what was there before."""
    whole = segment.read_bytes()
    segment.write_bytes(used(segment)[:-count])
    return whole


async def serve_until_fatal(cluster: LocalCluster, victim: str) -> str:
    """Start a node that must stop itself with advice. Return its output."""
    ended = await asyncio.to_thread(
        subprocess.run,
        node_command(config_of(cluster, victim)),
        env=node_environment(bare_environment()),
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert ended.returncode == EXIT_FATAL, ended.stdout + ended.stderr
    assert "What to do: " in ended.stdout + ended.stderr
    assert "Traceback" not in ended.stdout + ended.stderr
    return ended.stdout + ended.stderr


async def follower(cluster: LocalCluster) -> str:
    _, (victim, _) = await asyncio.to_thread(leader_and_followers, cluster)
    return victim


@pytest.mark.slow
async def test_a_leader_whose_directory_is_removed_stops_and_another_takes_over(
    cluster: LocalCluster,
) -> None:
    await write_some(cluster, "before")
    victim, _ = await asyncio.to_thread(leader_and_followers, cluster)
    directory = cluster.data_directory(victim)
    # Renamed first: `rmtree` fails if the running node adds a file midway.
    shutil.rmtree(directory.rename(directory.with_name("removed")))
    line = await asyncio.to_thread(
        wait_for_log, cluster.log_path(victim), "node.fatal", "DataDirectoryLostError"
    )
    assert "it was removed, moved or replaced while this node was running" in line
    await write_some(cluster, "the other two go on")
    await asyncio.to_thread(cluster.start, victim)
    await equal_digests(cluster)


@pytest.mark.slow
async def test_a_node_started_from_an_older_copy_ends_with_an_explanation(
    cluster: LocalCluster,
) -> None:
    victim = await follower(cluster)
    directory = cluster.data_directory(victim)
    await asyncio.to_thread(cluster.kill, victim)
    shutil.copytree(directory, directory.with_name("copy"))
    await asyncio.to_thread(cluster.start, victim)
    await write_some(cluster, "after the copy")
    await equal_digests(cluster)
    await asyncio.to_thread(cluster.kill, victim)
    shutil.rmtree(directory)
    directory.with_name("copy").rename(directory)
    # Counted as often as the directory that was lost, so that only the run's id tells them apart.
    assert "two copies of its data directory were started" in await serve_until_fatal(
        cluster, victim
    )
    leader, _ = await asyncio.to_thread(leader_and_followers, cluster)
    await asyncio.to_thread(
        wait_for_log, cluster.log_path(leader), "peer_refused", "CLONE", f"node '{victim}'"
    )
    line = await asyncio.to_thread(serve_refused, config_of(cluster, victim))
    assert f"remove {directory}/copied" in line, "nor does it start again by itself"
    shutil.rmtree(directory)
    await asyncio.to_thread(cluster.start, victim)
    await equal_digests(cluster)


@pytest.mark.slow
async def test_the_leader_detects_a_volume_snapshot_and_the_advice_works(
    cluster: LocalCluster, tmp_path: Path
) -> None:
    await write_some(cluster, "before the snapshot")
    await equal_digests(cluster)
    leader, (victim, other) = await asyncio.to_thread(leader_and_followers, cluster)
    directory = cluster.data_directory(victim)
    cluster.pause(victim)
    snapshot = shutil.copytree(directory, tmp_path / "snapshot")
    cluster.resume(victim)
    cluster.pause(other)  # so that every write needs the victim's acknowledgement
    async with Client(address_of(cluster, leader)) as client:
        await client.kv.put("after the snapshot", b"x")
    cluster.resume(other)
    await asyncio.to_thread(cluster.kill, victim)
    shutil.rmtree(directory)
    snapshot.rename(directory)
    output = await serve_until_fatal(cluster, victim)
    assert "but it has already acknowledged entry" in output
    assert "move it away and start this node with an empty one" in output
    assert "OLDER_COPY" in cluster.log_path(leader).read_text()
    line = await asyncio.to_thread(serve_refused, config_of(cluster, victim))
    assert "volume snapshot" in line
    directory.rename(snapshot)
    await asyncio.to_thread(cluster.start, victim)
    await equal_digests(cluster)


@pytest.mark.slow
async def test_a_wal_cut_off_after_a_stop_in_order_is_told(
    cluster: LocalCluster,
) -> None:
    await write_some(cluster, "before the cut")
    victim = await follower(cluster)
    await asyncio.to_thread(cluster.stop, victim)
    wal = cluster.data_directory(victim) / "journal"
    segment = max(wal.glob("*.wal"))
    whole = cut_off(segment, 40)
    line = await asyncio.to_thread(serve_refused, config_of(cluster, victim))
    assert f"node {victim} cannot start: storage is damaged: {segment}" in line
    assert "at the clean shutdown" in line
    assert "the journal was truncated" in line
    assert "What to do: " in line
    await asyncio.to_thread(segment.write_bytes, whole)
    await asyncio.to_thread(cluster.start, victim)
    await equal_digests(cluster)
