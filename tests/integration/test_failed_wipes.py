"""A node that cannot wipe its files says why, keeps serving, and finishes later."""

from __future__ import annotations

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from coord.client.erasure import eraser
from coord.client.erasure.planning import Selection
from coord.replication.raft.snapshots.values import SnapshotValues
from coord.storage.wal.errors import DiskFullError
from tests.support.disk_nodes import DiskNodes
from tests.support.history import finish, ids
from tests.support.people import files_with

pytestmark = [pytest.mark.integration, pytest.mark.slow]


def _no_snapshot(_: object) -> None:
    raise DiskFullError("snapshots")


@pytest.mark.parametrize("problem", ["the run history", "the alarm"])
async def test_a_wipe_without_space(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, problem: str
) -> None:
    async with DiskNodes(tmp_path) as nodes, nodes.client() as client:
        await nodes.serving()
        kept = await finish(client)
        await finish(client, labels={"user": "annika"})
        erasure = eraser.Eraser(client._core, Selection({"user": "annika"}))
        usage, full = shutil.disk_usage, SimpleNamespace(free=1 << 20)
        with monkeypatch.context() as patch:
            patch.setattr(eraser, "_DOWN_S", 0.1)
            if problem == "the alarm":
                patch.setattr(SnapshotValues, "begin_snapshot", _no_snapshot)
            else:
                patch.setattr(
                    shutil, "disk_usage", lambda at: full if Path(at).is_file() else usage(at)
                )
            (node,) = await erasure.wait(await erasure.erase(0))
        assert problem in node.problem
        assert await ids(client) == [kept]
        await erasure.wait(await erasure.erase(0))
        assert not files_with(nodes.data(), "annika")
