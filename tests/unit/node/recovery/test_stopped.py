"""Reading the data directory of a stopped node."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from coord.node.node import CannotStartError
from coord.node.recovery.errors import RecoveryError
from coord.node.recovery.stopped import open_stopped
from coord.storage.wal import OsFileSystem, Standing, VoteFile
from tests.support.disk_nodes import DiskNodes, files_in
from tests.support.waiting import eventually


async def test_it_has_the_snapshot_and_the_log_and_changes_nothing(tmp_path: Path) -> None:
    async with DiskNodes(tmp_path, snapshot_bytes=65_536) as nodes:
        await nodes.serving()
        server = nodes.nodes["n1"].server
        async with nodes.client() as client:
            await client.kv.put("large", bytes(70_000))
            await eventually(lambda: server.replicator.status().snapshot_index)
            await client.kv.put("after the snapshot", "yes")
        with pytest.raises(RecoveryError, match="in use by a running node"):
            open_stopped(nodes.data()).__enter__()
        await nodes.stop()
        # What a crash can leave: a torn record, a temporary file, a file under its other name.
        (segment,) = (nodes.data() / "journal").iterdir()
        segment.write_bytes(segment.read_bytes() + b"torn")
        (nodes.data() / "snapshots" / "half.tmp").touch()
        (nodes.data() / "vote").rename(nodes.data() / "vote.moved")
        before = files_in(nodes.data())

        with open_stopped(nodes.data()) as stopped:
            assert stopped.machine.digest() == server.state_machine.machine.digest()
            assert (stopped.cluster_id, stopped.node_id) == ("coord", "n1")
            assert stopped.is_complete
            with pytest.raises(CannotStartError, match="in use"):
                await nodes.start()
        assert files_in(nodes.data()) == before

        segment.unlink()
        with pytest.raises(RecoveryError, match=r"journal is damaged: .* or a backup"):
            open_stopped(nodes.data()).__enter__()


async def test_a_node_that_never_joined_has_no_state(tmp_path: Path) -> None:
    async with DiskNodes(tmp_path, 3) as nodes:
        await nodes.start("n1")
    with pytest.raises(RecoveryError, match="has no state"):
        open_stopped(nodes.data()).__enter__()


@pytest.mark.parametrize("name", ["", "missing", "file"])
def test_other_paths_are_refused(tmp_path: Path, name: str) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(RecoveryError, match=r"not a (data )?directory|Not a directory"):
        open_stopped(tmp_path / name).__enter__()
    assert [path.name for path in tmp_path.iterdir()] == ["file"]


async def test_a_node_that_was_still_copying_the_log_is_not_complete(tmp_path: Path) -> None:
    """A rebuilt first node copies the entries from when it was the only voter before later ones."""
    async with DiskNodes(tmp_path) as nodes:
        await nodes.serving()
    file = VoteFile(OsFileSystem(), str(nodes.data() / "vote"))
    vote = file.load()
    assert vote is not None
    file.store(replace(vote, join_state=replace(vote.join_state, standing=Standing.FOLLOWS)))
    with open_stopped(nodes.data()) as stopped:
        assert stopped.voters == ("n1",)
        assert not stopped.is_complete
