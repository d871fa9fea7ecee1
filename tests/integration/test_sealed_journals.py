"""Sealed journals on a real disk: backup, restore, restart and erasure."""

from __future__ import annotations

from pathlib import Path

import pytest

from coord.core.journal.queries import journal_of
from tests.support.backup_files import restore_into
from tests.support.disk_nodes import DiskNodes
from tests.support.pages import Shell
from tests.support.people import files_with
from tests.support.waiting import eventually


@pytest.mark.slow
async def test_a_backup_has_the_outcomes_and_erasure_removes_them(tmp_path: Path) -> None:
    data, backup, journals = tmp_path / "nodes", tmp_path / "backups", {}
    data.mkdir()
    backup.mkdir()
    async with DiskNodes(data, 1, seal_after_ms=20) as nodes:

        def sealed() -> int:
            return len(journal_of(nodes.nodes["n1"].server.state_machine.state).storage.sealed)

        await nodes.serving()
        shell = Shell(nodes.endpoints("n1"))
        async with nodes.client() as client:
            for who in "annika", "bobby":
                await client.tasks.submit("q", b"", labels={"user": who})
                (task,) = await client.tasks.claim(["q"])
                for times in 1, 60, 400:
                    await client.journal.record(task, f"{who}{times}", who.encode() * times)
                journals[task.task_id] = await client.journal.read(task.task_id)
                await client.tasks.complete(task)
        await eventually(lambda: sealed() == 2)
        await shell.run(f"coord backup create {backup}")
        await nodes.stop()
        restore_into(nodes, next(backup.glob("*.backup")))
        await nodes.serving()
        async with nodes.client() as client:
            await client.cluster.resume()
            assert {one: await client.journal.read(one) for one in journals} == journals
        assert sealed() == 2
        assert files_with(data, "annika")

        await shell.run("coord erase --label user=annika --yes --wait")
        await nodes.stop()
        assert not files_with(data, "annika")
        await nodes.serving()
        async with nodes.client() as client:
            assert await client.journal.read(task.task_id) == journals[task.task_id]
        assert sealed() == 1
