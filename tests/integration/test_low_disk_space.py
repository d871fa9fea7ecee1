"""The disk quota follows the leader's free space, so a leader with little of it hands over."""

import os
from pathlib import Path

import pytest

from coord.node.runtime.state_quota import DiskSpace
from coord.pb import task_pb2
from tests.support.secure_nodes import secure_cluster
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]


@pytest.mark.parametrize(("free_bytes", "alarms"), [(100_000, ()), (0, ("DISK_FULL",))])
async def test_a_leader_hands_over_before_any_write_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, free_bytes: int, alarms: tuple[str, ...]
) -> None:
    free: dict[Path | None, int] = {}
    monkeypatch.setattr(DiskSpace, "free_bytes", lambda self: free.get(self._folder, 1 << 40))
    async with secure_cluster(tmp_path) as cluster:
        old = await cluster.wait_for_leader()
        node = cluster.nodes[old]
        async with cluster.stubs(old) as stubs:
            spec = {"queue": "q", "payload": os.urandom(500_000)}
            await stubs.tasks.Submit(task_pb2.SubmitRequest(tasks=[spec]))
        free[node.config.data_dir] = free_bytes
        await eventually(lambda: cluster.leader() not in ("", old), 20)
        assert node.server.replicator.status().alarms == alarms
