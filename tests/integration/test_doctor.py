"""`coord doctor` against real nodes with real faults."""

from __future__ import annotations

import asyncio
import errno
import os
import shutil
import threading
import time
from pathlib import Path
from typing import Any

import pytest

from coord.client import Client
from coord.node import diagnosis
from coord.node.diagnosis import PROBE_FILE, MachineInspector, measure_disk
from coord.node.node import Hardware, Node
from coord.security.credentials import Credentials, save_credentials
from coord.storage.backup.encryption import create_key
from coord.storage.wal.filesystem import AppendFile, OsFileSystem
from tests.support.disk_nodes import DiskNodes
from tests.support.doctor import findings_of, has
from tests.support.pages import Shell
from tests.support.secure_nodes import SecureCluster
from tests.support.secured import ADMIN
from tests.support.waiting import eventually


class FaultyDisk(OsFileSystem):
    """Calls `on_sync` before each sync of the probe."""

    def __init__(self, on_sync: Any) -> None:
        self._on_sync = on_sync
        self.probes = 0

    def open_append(self, path: str, *, create: bool = False) -> AppendFile:
        file: Any = super().open_append(path, create=create)
        if path.endswith(PROBE_FILE):
            self.probes += 1
            file.fdatasync = self._on_sync
        return file


@pytest.mark.slow
async def test_doctor_finds_the_faulty_node_and_works_while_the_cluster_fails(
    tmp_path: Path,
) -> None:
    cluster = SecureCluster(tmp_path)
    # n1 answers the doctor, so its own clock is the one that all offsets refer to.
    faulty = Hardware(
        FaultyDisk(lambda: time.sleep(0.04)), wall_ns=lambda: time.time_ns() + 600 * 10**9
    )
    cluster.certificates.write(cluster.tls_dir("n1"), "n1")
    first = cluster.nodes["n1"] = Node(cluster.config("n1"), faulty)
    try:
        await first.start()
        await cluster.start("n2")
        await cluster.start("n3")
        await cluster.wait_for_leader()
        await cluster.wait_for_rules()
        admin = tmp_path / "admin.credentials"
        roots = cluster.certificates.authority.pem
        save_credentials(admin, Credentials(token=ADMIN.text, roots=roots))
        address = first.config.listen
        async with Client(address, credentials=admin) as client:
            await client.queues.configure("full", quota_tasks=1)
            await client.tasks.submit("full", b"")
            await client.auth.put_user("guest")
            guest = (await client.auth.create_token("guest")).text

        await Shell([address]).coord("backup", "create", f"{tmp_path}/b", f"--credentials={admin}")

        found = await findings_of(address, credentials=str(admin))
        assert has(found, "ok quorum"), found
        assert [one[:20] for one in found if " clocks " in one] == ["problem clocks n1: i"]
        assert any(" disk-sync n1: a sync takes" in one for one in found), found
        assert has(found, "problem quotas : queue full uses 100%"), found
        assert has(found, "ok certificates : the first node certificate expires in 89 d"), found
        assert has(found, "ok backups : the last backup is"), found
        assert not has(found, "skipped"), found
        assert not (tmp_path / "n1/data" / PROBE_FILE).exists()

        found = await findings_of(address, credentials=str(admin), token=guest)
        assert has(found, "ok quorum"), found
        assert has(found, "skipped clocks : clock skew not checked: permission denied"), found

        await cluster.nodes.pop("n3").stop()
        await cluster.nodes.pop("n2").stop()
        await eventually(lambda: not cluster.leader())
        found = await findings_of(address, credentials=str(admin))
        assert has(found, "problem quorum : no leader; 1 of 3 members reachable"), found
        assert has(found, "problem quorum n3: no response"), found
        assert any(" disk-sync n1: a sync takes" in one for one in found), found
        assert has(found, "skipped quotas : queue quotas not checked: the cluster has no leader")
        assert has(found, "skipped hold : hold not checked: the cluster has no leader")
    finally:
        await cluster.stop_all()


@pytest.mark.slow
async def test_doctor_compares_the_backup_settings_without_showing_a_key(tmp_path: Path) -> None:
    keys = {one: create_key(tmp_path / one) for one in ("usual", "other")}
    async with DiskNodes(tmp_path, 3, backup_destination=f"{tmp_path}/b") as nodes:
        for node_id in ("n1", "n2"):
            shutil.copy(tmp_path / "usual", tmp_path / node_id / "key")
            with nodes.file(node_id).open("a") as file:
                file.write('backup_key_file = "key"\n')
        await nodes.serving()

        async def reported(count: int) -> str:
            """Wait until every node has answered in time, and return the warnings."""

            async with asyncio.timeout(60):
                while True:
                    found = await findings_of(nodes.endpoints()[0])
                    assert not any(key.secret.hex() in str(found) for key in keys.values())
                    warnings = [one for one in found if "warning backup-settings" in one]
                    if len(warnings) == count:
                        return "\n".join(warnings)

        assert "n3 has no backup_key_file" in await reported(1)
        (tmp_path / "other").replace(tmp_path / "n2" / "key")
        warnings = await reported(2)
        assert all(key.id in warnings for key in keys.values())
        (tmp_path / "n2" / "key").unlink()
        assert "n2 cannot use its backup key: cannot read key file" in await reported(2)


def test_a_failed_test_write_is_reported_with_the_free_space(tmp_path: Path) -> None:
    def fail() -> None:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    disk = measure_disk(FaultyDisk(fail), str(tmp_path))
    assert disk.error == os.strerror(errno.EIO)
    assert 0 < disk.free_bytes <= disk.total_bytes
    assert list(tmp_path.iterdir()) == []


async def test_a_hanging_disk_is_reported_and_probed_only_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(diagnosis, "PROBE_TIMEOUT_S", 0.05)
    monkeypatch.setattr(diagnosis, "_REUSE_S", 0)
    recovered = threading.Event()
    disk = FaultyDisk(recovered.wait)
    inspect = MachineInspector(tmp_path, 600, disk, None)
    try:
        for found in [await inspect(), *await asyncio.gather(inspect(), inspect())]:
            assert found.disk.error == "no response within 0.05 s"
        await eventually(lambda: disk.probes)
        assert disk.probes == 1
    finally:
        recovered.set()
    monkeypatch.setattr(diagnosis, "PROBE_TIMEOUT_S", 30)
    assert (await inspect()).disk.error == ""
