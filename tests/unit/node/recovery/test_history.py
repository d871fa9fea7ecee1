"""The run history of a stopped node, in a recovery and in a backup."""

from __future__ import annotations

import errno
import os
import shutil
from pathlib import Path

import pytest

from coord.cli.cluster.recover import node_in
from coord.node.recovery.backups import restore_file
from coord.node.recovery.offline_backup import back_up_directory
from coord.node.recovery.recover import Recovered, recover
from coord.node.recovery.stopped import open_stopped
from coord.storage.backup.errors import BackupError
from tests.support.disk_nodes import DiskNodes, files_in
from tests.support.history import finish, ids
from tests.support.waiting import eventually

PURGED = b"only the history has this " * 100


def recovered(nodes: DiskNodes) -> Recovered:
    config, target = node_in(nodes.file())
    with open_stopped(nodes.data()) as node:
        return recover(node, target, *config.cluster_members())


@pytest.mark.slow
@pytest.mark.parametrize("way", ["recover", "backup"])
async def test_files_that_lag_get_the_runs_and_erasures_of_the_log(
    tmp_path: Path, way: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with DiskNodes(tmp_path, snapshot_bytes=65_536) as nodes:
        await nodes.serving()
        server, history = nodes.nodes["n1"].server, nodes.data() / "history"
        async with nodes.client() as client:
            kept = [await finish(client, payload=PURGED, retention_ms=1)]
            erased = await finish(client, retention_ms=1)
            await eventually(lambda: not server.backend.state.tasks)
            await client.kv.put("large", os.urandom(70_000))
            await eventually(lambda: server.replicator.status().snapshot_index)
            # A further snapshot would bring the files up to date.
            snapshots = server.replicator._driver.replica.snapshots
            monkeypatch.setattr(snapshots, "take_if_due", lambda: None)
            await server.history.read(lambda _: shutil.copytree(history, tmp_path / "lagging"))
            kept.append(await finish(client, payload=b"in the state too" * 100))
            await client.history.erase(erased)
        await nodes.stop()
        assert len(list((nodes.data() / "snapshots").iterdir())) == 1
        shutil.rmtree(history)
        shutil.move(tmp_path / "lagging", history)
        before = files_in(nodes.data())

        if way == "recover":
            assert not recovered(nodes).history_error
        else:
            info, _ = await back_up_directory(nodes.data(), tmp_path / "out", None, history=True)
            assert files_in(nodes.data()) == before
            shutil.rmtree(nodes.data())
            restore_file(info.path, None, node_in(nodes.file())[1])
        await nodes.serving()
        async with nodes.client() as client:
            assert await ids(client) == kept
            assert (await client.history.get(kept[0])).input == PURGED
            assert not (await client.history.status()).gaps


async def test_an_unreadable_history_fails_a_backup_but_not_a_recovery(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def copy(*_: object) -> None:
        raise OSError(errno.EIO, "input/output error")

    async with DiskNodes(tmp_path) as nodes:
        await nodes.serving()
        async with nodes.client() as client:
            task_id = await finish(client)
        await nodes.stop()
        monkeypatch.setattr(shutil, "copyfile", copy)
        with pytest.raises(BackupError, match="cannot copy the run history"):
            await back_up_directory(nodes.data(), tmp_path / "out", None, history=True)
        assert "input/output error" in recovered(nodes).history_error
        await nodes.serving()
        async with nodes.client() as client:
            assert (await client.tasks.get(task_id)).result == b"IN"
            assert (await client.history.status()).gaps
