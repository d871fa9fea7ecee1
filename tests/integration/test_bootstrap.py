"""`coord bootstrap` on real nodes: a cluster is founded only with the permission, and once."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from coord.node.node import Node
from coord.node.recovery.restore import require_empty
from coord.storage.wal.bootstrap import BOOTSTRAP_NAME
from tests.support.coord_command import coord_here
from tests.support.disk_nodes import DiskNodes
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


async def start_and_see_it_wait(nodes: DiskNodes) -> None:
    """Start n1 without the help of `DiskNodes`, which would give it the permission."""
    node = nodes.nodes["n1"] = Node(nodes.config())
    await node.start()
    join = node.server.backend.replicator._driver.replica.own_join
    await eventually(lambda: "no permission to found" in join.waits_for)
    assert not join.stored.founders


async def test_the_permission_is_needed_once_and_disappears_with_the_disk(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    async with DiskNodes(tmp_path) as nodes:
        command = ("bootstrap", "--config", str(nodes.file()))
        await start_and_see_it_wait(nodes)
        await nodes.stop()
        assert coord_here(capsys, *command).returncode == 0
        await nodes.serving()
        assert not (nodes.data() / BOOTSTRAP_NAME).exists()
        await nodes.stop()
        again = coord_here(capsys, *command)
        assert (again.returncode, "already has a cluster's data" in again.stderr) == (1, True)
        nodes.lose_disk("n1")
        await start_and_see_it_wait(nodes)


def test_it_finds_the_directory_as_coord_serve_does(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    nodes = DiskNodes(tmp_path)
    for given, used in (tmp_path / "new", tmp_path / "new"), (nodes.file().parent, nodes.data()):
        done = coord_here(capsys, "bootstrap", "--data-dir", str(given), "-o", "json")
        assert json.loads(done.stdout) == {"data_dir": str(used)}
        assert (used / BOOTSTRAP_NAME).exists()
        require_empty(used)  # a restore accepts it


@pytest.mark.parametrize("options", [(), ("--data-dir", ""), ("--data-dir", "d", "--config", "c")])
def test_it_needs_exactly_one_option(
    capsys: pytest.CaptureFixture[str], options: tuple[str, ...]
) -> None:
    done = coord_here(capsys, "bootstrap", *options)
    assert (done.returncode, "either --data-dir or --config" in done.stderr) == (2, True)
