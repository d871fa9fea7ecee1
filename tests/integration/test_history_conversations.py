"""A conversation in the run history of real nodes: copies, backups and erasure."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from coord.client.erasure.eraser import Eraser
from coord.client.erasure.planning import Selection
from coord.node.history import copier, history
from coord.storage.values import front
from tests.support.backup_files import restore_into
from tests.support.conversations import agent, check_turns, talk, text
from tests.support.disk_nodes import DiskNodes
from tests.support.people import files_with
from tests.support.value_machine import QUICK
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]

TURNS = 8


async def test_conversations_are_copied_restored_and_erased(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(front, "ValueLimits", lambda: replace(QUICK, collect_s=0.01))
    monkeypatch.setattr(history, "_TICK_S", 0.02)
    monkeypatch.setattr(copier, "_POLL_S", 0.05)

    def is_shared(node_id: str) -> bool:
        usage = nodes.nodes[node_id].server.history.usage
        return usage.records >= 2 * TURNS and not usage.has_unshared

    def are_idle() -> bool:
        tasks = nodes.nodes["n1"].server.backend.state.tasks.values()
        return all(one.state.name == "SUSPENDED" for one in tasks)

    async def erase(label: dict[str, str]) -> None:
        eraser = Eraser(client._core, Selection(label))
        await eraser.wait(await eraser.erase(0))

    async with DiskNodes(tmp_path / "nodes", 3, snapshot_entries=100, keep_entries=1) as nodes:
        await nodes.serving()
        async with nodes.client() as client:
            monkeypatch.setenv("COORD_ENDPOINTS", ",".join(nodes.endpoints()))
            async with agent.serve():
                for user in ("ann", "bob"):
                    await talk(client, user, range(TURNS))
                await eventually(are_idle)
            ann, bob = [task.task_id for task in await client.tasks.list("talk")]
            await eventually(lambda: all(map(is_shared, nodes.ids)))
            await erase({"user": "nobody"})  # so that only a snapshot is left
            await nodes.stop("n3")
            nodes.lose_disk("n3")
            await nodes.serving("n3")
            await eventually(lambda: is_shared("n3"))
            await eventually(lambda: not nodes.nodes["n3"].server.backend.history_copy())
            await client.cluster.transfer_leader("n3")
            await check_turns(client, ann, "ann", range(TURNS), TURNS)
            backup = await client.backups.create(tmp_path / "backups", history=True)
        await nodes.stop()
        restore_into(nodes, backup.path)
        await nodes.serving()
        async with nodes.client() as client:
            await check_turns(client, ann, "ann", range(TURNS), TURNS)
            words = text(("ann", 0))[:40]
            assert files_with(nodes.data() / "history", words)
            await client.tasks.cancel(ann)
            await erase({"mailbox": "assistant/ann"})
            assert not files_with(nodes.folder, words)
            await check_turns(client, bob, "bob", range(TURNS), TURNS)
