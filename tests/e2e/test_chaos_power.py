"""`fs-power-cut` on real ext4 images: acknowledged data survives, a missing sync is caught, and no
mount or loop device stays behind."""

import asyncio
import os
import signal
import sqlite3
import subprocess
import sys
from contextlib import closing, suppress
from pathlib import Path

import pytest

from chaos.nemeses import NEMESES
from chaos.run.settle import equal_digests
from chaos.testbed.cluster import ClusterUnderTest
from chaos.testbed.disk_image import DISK_IMAGES, DiskImage, can_mount_images
from chaos.testbed.hardware import HardwareError
from coord.client import CoordError
from tests.e2e.test_chaos_run import ROOT, ChaosRun
from tests.support.chaos_clusters import make, running, writes
from tests.support.ports import free_chaos_base_port
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.integration,
    pytest.mark.slow,
    pytest.mark.skipif(not can_mount_images(), reason=f"needs {DISK_IMAGES}"),
]
ONE_NODE = ("--nodes", "1", "--workload", "set", "--nemesis", "fs-power-cut", "--seed", "1")
# Only a segment's header is synced, so the node restarts without noticing the loss.
UNSYNCED_LOG = """
import os

def sync(descriptor, real=os.fdatasync, seen=set()):
    path = os.readlink(f"/proc/self/fd/{descriptor}")
    if not (path.endswith(".wal") and path in seen):
        real(descriptor)
    seen.add(path)

os.fdatasync = sync
"""


def mounts_and_devices(directory):
    devices = subprocess.check_output(["losetup", "--list", "--raw"], text=True)
    lines = (devices + Path("/proc/mounts").read_text()).splitlines()
    return [line for line in lines if f"{directory}/" in line]


@pytest.fixture(autouse=True)
async def nothing_stays_mounted(tmp_path):
    yield
    await eventually(lambda: not mounts_and_devices(tmp_path), 60)


@pytest.fixture
def sync_faults(monkeypatch):
    command = [sys.executable, "-m", "tests.support.sync_faults"]
    monkeypatch.chdir(ROOT)
    monkeypatch.setattr(ClusterUnderTest, "node_command", lambda _, file: [*command, str(file)])


def connect(cluster):
    return cluster.client("test", use_session=False, timeout_ms=60_000)


def test_a_run_survives_a_power_cut(tmp_path):
    port = str(free_chaos_base_port())
    run = ChaosRun(tmp_path, *ONE_NODE, "--faults", "1", "--hold", "0", "--base-port", port)
    _, printed = run.wait()
    assert "verdict:" in printed
    results = run.results()
    assert results["workloads"]["set"]["valid"] is True, printed
    assert results["valid"] is not False, printed  # time bounds are "unknown" on a busy machine
    assert "n1 lost power" in run.history.read_text()
    assert f"--base-port {port}" in results["replay"]
    assert f"127.0.0.1:{port}" in (run.out / "logs/n1.log").read_text()
    assert run.nothing_is_left()


async def test_a_missing_sync_loses_an_acknowledged_write(tmp_path, sync_faults):
    # The write grows the file, so background writeback alone cannot make it durable.
    settings = {"journal_reserve_bytes": 0}
    async with running(tmp_path, 1, disk_images=True, settings=settings) as cluster:
        assert len(mounts_and_devices(tmp_path)) == 2
        nemesis = make("fs-power-cut", "all", cluster)
        async with connect(cluster) as client:
            await client.kv.put("synced", b"1")
            (tmp_path / "n1/skip-syncs").touch()
            await client.kv.put("unsynced", b"2")
            await nemesis.begin()
        await nemesis.end()
        async with connect(cluster) as client:
            assert (await client.kv.get("synced")).value == b"1"
            assert await client.kv.get("unsynced") is None


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("nodes", "target"),
    [(1, "all"), *(pytest.param(3, one, marks=pytest.mark.long) for one in ("one", "all"))],
)
async def test_cuts_during_snapshots_compaction_and_large_values(
    tmp_path, sync_faults, nodes, target
):
    moments = (
        "sync */values/*.values",
        "sync */snapshots/*",  # a snapshot is written
        "sync */snapshots",  # it has been renamed
        "remove *.wal",  # the log is compacted
        "sync */values/*deleted*",  # unused values are deleted
    )
    ledger, cancelled = {}, []

    async def submit(client, size):
        while True:
            payload = os.urandom(size)
            with suppress(CoordError):
                task_id = (await client.tasks.submit("jobs", payload)).task_id
                ledger[task_id] = payload
                if size < 100:
                    await client.tasks.cancel(task_id)  # adds it to the history, in SQLite
                    cancelled.append(task_id)
                    await client.blobs.put("garbage", os.urandom(4_096))

    async def cut_at(moment):
        victims = cluster.node_ids if target == "all" else [await cluster.leader() or "n1"]
        trigger, goal = tmp_path / victims[0] / "die-at", len(ledger) + 20
        async with connect(cluster) as client, asyncio.TaskGroup() as group:
            load = [group.create_task(submit(client, size)) for size in (50, 30_000, 200_000)]
            await eventually(lambda: len(ledger) >= goal, 60)
            trigger.write_text(moment)
            await eventually(lambda: not trigger.exists(), 90)
            await cluster.cut_power(*victims)
            for task in load:
                task.cancel()

    settings = NEMESES["snapshots"].settings
    async with running(tmp_path, nodes, disk_images=True, settings=settings) as cluster:
        for moment in moments:
            await cut_at(moment)
            await cluster.heal()
            assert await writes(cluster), moment
            _, complaint = await equal_digests(cluster)
            assert not complaint, moment
        async with connect(cluster) as client:
            lost = [one for one in ledger if (await client.tasks.get(one)).payload != ledger[one]]
            assert not lost
            assert cancelled
            for one in cancelled:
                assert (await client.history.get(one)).input == ledger[one]
        print(f"{len(ledger)} acknowledged tasks survived")


def test_a_run_with_an_unsynced_log_is_invalid(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(UNSYNCED_LOG)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    run = ChaosRun(tmp_path, *ONE_NODE, "--faults", "1")
    code, printed = run.wait()
    assert (code, run.results()["workloads"]["set"]["valid"]) == (1, False), printed


@pytest.mark.parametrize(("synchronous", "version"), [("EXTRA", 2), ("OFF", 1)])
def test_a_missing_sync_in_sqlite_is_visible(tmp_path, synchronous, version):
    image = DiskImage(tmp_path)
    try:
        image.create()
        with closing(sqlite3.connect(image.mount_point / "db")) as db:
            db.execute("PRAGMA user_version = 1")
            image.sync()
            db.executescript(f"PRAGMA synchronous = {synchronous}; PRAGMA user_version = 2")
        image.cut_power()
        with closing(sqlite3.connect(image.mount_point / "db")) as db:
            assert db.execute("PRAGMA user_version").fetchone() == (version,)
    finally:
        image.unmount()


@pytest.mark.long
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL], ids=lambda one: one.name)
@pytest.mark.parametrize("file", ["disk.img", "disk.cut"], ids=["starting", "cutting"])
async def test_an_interrupted_run_leaves_nothing(tmp_path, number, file):
    run = ChaosRun(tmp_path, *ONE_NODE)
    try:
        await eventually(lambda: any(run.temporary.glob(f"*/n1/{file}")), 90)
    finally:
        run.process.send_signal(number)
        run.wait()
    await eventually(run.nothing_is_left, 60)


async def test_a_failed_mount_is_explained_and_undoes_the_others(tmp_path, monkeypatch):
    script = tmp_path / "mount"
    script.write_text(
        '#!/bin/sh\ncase "$*" in */n2/*) echo "permission denied" >&2; exit 32 ;; esac\n'
        'PATH=${PATH#*:} exec mount "$@"\n'
    )
    script.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    with pytest.raises(HardwareError, match=r"permission denied.*mount loop devices"):
        async with running(tmp_path, disk_images=True):
            pass
