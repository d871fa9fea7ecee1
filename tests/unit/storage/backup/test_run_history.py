"""The run history in backup files."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coord.client import Client
from coord.node.history import archive
from coord.node.recovery.verify import verify
from coord.storage.backup.errors import DamagedBackupError
from coord.storage.backup.locations import open_backup
from tests.support.history import finish
from tests.support.rpc import local_node
from tests.support.waiting import eventually
from tests.unit.node.test_backup_schedule import Scheduled


def runs_in(path: Path | str, alter=list) -> int | None:
    """Verify a backup after altering the items of its history."""
    with open_backup(str(path), None) as reader:
        items = reader.history
        reader.history = lambda: iter(alter(list(items())))
        verify(reader)
    return reader.history_runs


@pytest.mark.parametrize(("settings", "runs"), [({}, 1), ({"backup_history": False}, None)])
async def test_a_schedule_includes_the_history_by_default(tmp_path, settings, runs) -> None:
    async with local_node() as local, Client(f"127.0.0.1:{local.server.port}") as client:
        await finish(client)
        node = Scheduled(local, tmp_path, **settings)
        async with node.client:
            await node.step(1)
    assert [runs_in(path) for path in tmp_path.iterdir()] == [runs]


async def test_verify_finds_missing_and_altered_parts(tmp_path) -> None:
    async with local_node() as local, Client(f"127.0.0.1:{local.server.port}") as client:
        await finish(client, payload=b"purged" * 300, retention_ms=1)
        await eventually(lambda: not local.server.backend.state.tasks)
        await finish(client, payload=b"in the state too" * 300)
        assert runs_in((await client.backups.create(tmp_path)).path) is None
        path = (await client.backups.create(tmp_path, history=True)).path
    assert runs_in(path) == 2
    for at in range(6):  # the start, a page, three values and the last page
        for alter in (
            lambda items, at=at: items[:at] + items[at + 1 :],
            lambda items, at=at: [*items[:at], items[at][:-1], *items[at + 1 :]],
        ):
            with pytest.raises(DamagedBackupError, match="its run history is invalid"):
                runs_in(path, alter)


@pytest.mark.parametrize("cause", ["input/output error", "no response from the disk"])
async def test_a_schedule_saves_the_state_if_the_history_is_unreadable(
    tmp_path, monkeypatch, cause
) -> None:
    async def read(_: object) -> None:
        if cause.startswith("no response"):
            await asyncio.Event().wait()
        raise OSError(cause)

    async with local_node() as local, Client(f"127.0.0.1:{local.server.port}") as client:
        await finish(client)
        node = Scheduled(local, tmp_path)
        async with node.client:
            with monkeypatch.context() as patch:
                patch.setattr(archive, "_READ_S", 0.01)
                patch.setattr(local.server.history, "_read", read)
                await node.step(1)
            await node.step(1)  # the report outlasts a step with nothing to do
            backup = (await client.cluster.status()).backup
            assert backup.last_revision
            assert backup.error.startswith("the state was saved, but not the run history")
            assert cause in backup.error
            await node.step(2)
            assert not (await client.cluster.status()).backup.error
    assert [runs_in(path) for path in sorted(tmp_path.iterdir())] == [None, 1]


async def test_backups_of_the_state_alone_never_displace_the_last_history(
    tmp_path, monkeypatch
) -> None:
    async def read(_: object) -> None:
        raise OSError("input/output error")

    async with local_node() as local, Client(f"127.0.0.1:{local.server.port}") as client:
        node = Scheduled(local, tmp_path)
        async with node.client:
            for slot in 1, 2:
                await finish(client)
                await node.step(slot)
            with monkeypatch.context() as patch:
                patch.setattr(local.server.history, "_read", read)
                for slot in range(3, 7):
                    await node.step(slot)
            assert [runs_in(path) for path in sorted(tmp_path.iterdir())] == [2, None, None]
            await node.step(7)
    assert [runs_in(path) for path in sorted(tmp_path.iterdir())] == [None, 2]
