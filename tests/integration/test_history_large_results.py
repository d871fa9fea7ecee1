"""A large result in the run history of real nodes: copies, backups and erasure."""

from __future__ import annotations

import random
from dataclasses import replace
from pathlib import Path

import pytest

from coord.client import NotFoundError
from coord.client.erasure.eraser import Eraser
from coord.client.erasure.planning import Selection
from coord.node.history import copier, history
from coord.storage.values import front
from tests.support.backup_files import restore_into
from tests.support.disk_nodes import DiskNodes
from tests.support.people import files_with
from tests.support.value_machine import QUICK
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]

WORDS = "a secret of ann"
RESULT = random.Random(1).randbytes(1_200_000) + WORDS.encode()


async def test_a_large_result_is_copied_restored_and_erased(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(front, "ValueLimits", lambda: replace(QUICK, collect_s=0.01))
    monkeypatch.setattr(history, "_TICK_S", 0.02)
    monkeypatch.setattr(copier, "_POLL_S", 0.05)

    def is_only_in_history(node_id: str) -> bool:
        return nodes.nodes[node_id].server.history.value_bytes >= len(RESULT)

    async def erase(user: str) -> None:
        eraser = Eraser(client._core, Selection({"user": user}))
        await eraser.wait(await eraser.erase(0))

    async with DiskNodes(tmp_path / "nodes", 3, snapshot_entries=100, keep_entries=1) as nodes:
        await nodes.serving()
        async with nodes.client() as client:
            tasks, labels = client.tasks, {"user": "ann"}
            task_id = (await tasks.submit("q", b"", labels=labels, retention_ms=1)).task_id
            (claimed,) = await tasks.claim(["q"])
            await tasks.complete(claimed, await client.blobs.upload_value(RESULT, task_id=task_id))
            await eventually(lambda: not nodes.nodes["n1"].server.backend.state.tasks)
            await erase("nobody")  # so that only a snapshot is left
            await eventually(lambda: all(map(is_only_in_history, nodes.ids)))
            await nodes.stop("n3")
            nodes.lose_disk("n3")
            await nodes.serving("n3")
            await eventually(lambda: is_only_in_history("n3"))
            await client.cluster.transfer_leader("n3")
            assert await tasks.result(task_id) == RESULT
            backup = await client.backups.create(tmp_path / "backups", history=True)
        await nodes.stop()
        restore_into(nodes, backup.path)
        await nodes.serving()
        async with nodes.client() as client:
            assert await client.tasks.result(task_id) == RESULT
            assert files_with(nodes.data(), WORDS)
            await erase("ann")
            assert not files_with(nodes.folder, WORDS)
            with pytest.raises(NotFoundError):
                await client.tasks.result(task_id)
