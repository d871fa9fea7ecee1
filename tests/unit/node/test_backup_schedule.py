"""The backup schedule of one node, step by step on a clock that the test sets."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from coord.client import Client
from coord.core.backups.state import backups_of
from coord.core.base.levels import HIGHEST_LEVEL
from coord.node import backup_history, backup_schedule
from coord.node.backup_schedule import BackupSchedule
from coord.node.config import ServerConfig, load_config
from coord.node.node import CannotStartError, Node
from coord.node.rpc.services.backups import cluster_backup_status
from coord.pb import cluster_pb2
from coord.replication.port import NotLeaderError
from coord.storage.backup import series
from coord.storage.backup.encryption import create_key
from coord.storage.backup.format import BackupWriter
from coord.storage.backup.listing import list_backups
from tests.support.backups import verified
from tests.support.rpc import LocalNode, local_node

HOUR_MS = 3_600_000


class Scheduled:
    """A node whose schedule runs only in `step`."""

    def __init__(self, node: LocalNode, directory: Path, **settings: Any) -> None:
        self.backend, self.directory = node.server.backend, directory
        self.client = Client(f"127.0.0.1:{node.server.port}", use_session=False)
        self._config = ServerConfig(
            in_memory=True, backup_destination=str(directory), backup_keep=2, **settings
        )
        self._now_ms = 0
        self.restart()

    def restart(self) -> None:
        self.schedule = BackupSchedule(self._config, self.backend, lambda: self._now_ms)

    async def step(self, hour: float) -> list[int]:
        """Write something and run the schedule at this time. Return the hours of all files."""
        await self.client.kv.put("hour", str(hour))
        self._now_ms = int(hour * HOUR_MS)
        await self.schedule.step()
        names = os.listdir(self.directory) if self.directory.is_dir() else []
        return sorted(int(name.split("T")[1][:2]) for name in names)

    async def problem(self) -> str:
        status = await self.client.cluster.status()
        assert status.members[0].alarms == (("BACKUP_FAILED",) if status.backup.error else ())
        return status.backup.error


@pytest.fixture
async def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Scheduled]:
    monkeypatch.setattr(backup_schedule, "_FIRST_RETRY_MS", 0)
    async with local_node() as local:
        node = Scheduled(local, tmp_path / "backups")
        async with node.client:
            yield node


async def test_each_slot_is_taken_once_and_old_files_are_pruned(node: Scheduled) -> None:
    assert await node.step(1.5) == [1]
    (first,) = node.directory.iterdir()
    verified(first)
    first.unlink()  # as if the next leader had another disk
    node.restart()
    assert await node.step(1.9) == []
    assert [await node.step(hour) for hour in (2, 3, 7)] == [[2], [2, 3], [3, 7]]
    backup = (await node.client.cluster.status()).backup
    assert (backup.last_unix_ms, backup.interval_ms, backup.error) == (7 * HOUR_MS, HOUR_MS, "")


async def test_a_file_that_was_published_but_not_recorded_is_adopted(
    node: Scheduled, monkeypatch: pytest.MonkeyPatch
) -> None:
    def deposed(*_: object) -> None:
        raise NotLeaderError(None)

    with monkeypatch.context() as patch:
        patch.setattr(series.Series, "read_back", deposed)
        assert await node.step(1) == [1]
    assert not backups_of(node.backend.state).slot_unix_ms
    before = list_backups(node.directory).backups
    assert await node.step(1.1) == [1]
    assert list_backups(node.directory).backups == before
    assert backups_of(node.backend.state).revision == before[0].manifest.revision


async def test_a_deposed_leader_publishes_nothing(
    node: Scheduled, monkeypatch: pytest.MonkeyPatch
) -> None:
    barrier = node.backend.replicator.read_barrier

    async def lost_once_writing() -> int:
        if node.directory.exists():
            raise NotLeaderError(None)
        return await barrier()

    monkeypatch.setattr(node.backend.replicator, "read_barrier", lost_once_writing)
    assert await node.step(1) == []
    assert not await node.problem()


async def test_a_failure_raises_an_alarm_until_a_retry_succeeds(node: Scheduled) -> None:
    node.directory.touch()
    assert await node.step(1) == []
    assert "must be a directory" in await node.problem()
    node.directory.unlink()
    assert await node.step(1.1) == [1]
    assert not await node.problem()


async def test_a_former_leader_keeps_its_alarm_until_a_backup_succeeds(
    node: Scheduled, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def step_as_follower() -> None:
        with monkeypatch.context() as patch:
            patch.setattr(node.backend.leadership, "is_leader", False)
            await node.schedule.step()

    node.directory.touch()
    await node.step(1)
    await step_as_follower()
    assert await node.problem()
    await node.schedule._advance(backups_of(node.backend.state).series, HOUR_MS)  # the successor
    await step_as_follower()
    assert not await node.problem()


def finish_with_a_wrong_size(writer: BackupWriter, digest: str, finish=BackupWriter.finish):
    writer.size += 1
    return finish(writer, digest)


@pytest.mark.parametrize(
    "damage",
    [("_write_block", lambda *_, **__: None), ("finish", finish_with_a_wrong_size)],
    ids=["blocks", "footer"],
)
async def test_a_backup_that_does_not_read_back_prunes_nothing(
    node: Scheduled, monkeypatch: pytest.MonkeyPatch, damage
) -> None:
    assert [await node.step(hour) for hour in (1, 2)][-1] == [1, 2]
    monkeypatch.setattr(BackupWriter, *damage)
    assert [await node.step(hour) for hour in (3, 4)][-1] == [1, 2]
    assert "is damaged" in await node.problem()
    assert backups_of(node.backend.state).created_unix_ms == 2 * HOUR_MS


async def test_a_clock_that_was_far_ahead_does_not_stop_the_schedule(node: Scheduled) -> None:
    assert await node.step(20) == [20]
    assert await node.step(19.99) == [20]  # ordinary skew between leaders
    assert await node.step(2) == [2, 20]


async def test_a_wrong_clock_neither_hides_nor_stops_nor_prunes_newer_backups(
    node: Scheduled,
) -> None:
    """The clock jumps ahead, returns, and later passes hours that already have a backup."""
    for hour in (3, 20, 2, 20, 2, 3, 4):
        await node.step(hour)
        revision = node.backend.state.revision
        stored = [info.manifest.revision for info in list_backups(node.directory).backups]
        assert stored[-1] == revision
        assert stored in ([revision], [revision - 1, revision])


async def test_clusters_with_one_name_share_a_destination(node: Scheduled) -> None:
    await node.step(1)
    async with local_node() as local:
        twin = Scheduled(local, node.directory)
        async with twin.client:
            assert [await twin.step(hour) for hour in (1, 2, 3)][-1] == [1, 2, 3]
    assert await node.step(3) == [1, 2, 3, 3]


async def test_a_cluster_on_hold_takes_none(node: Scheduled) -> None:
    node.backend.state.ctx.on_hold = True
    assert await node.step(1) == []
    node.backend.state.ctx.on_hold = False
    assert await node.step(1) == [1]


async def test_scheduled_backups_are_encrypted(tmp_path: Path) -> None:
    key = create_key(tmp_path / "key")
    async with local_node() as local:
        node = Scheduled(local, tmp_path / "backups", backup_key_file=tmp_path / "key")
        async with node.client:
            await node.step(1)
    (info,) = list_backups(node.directory).backups
    assert info.key_id == key.id
    verified(info.path, key)


@pytest.mark.parametrize("remembers", [True, False], ids=["from the state", "from the files"])
async def test_a_leader_without_the_key_stores_and_prunes_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, remembers: bool
) -> None:
    monkeypatch.setattr(backup_schedule, "_FIRST_RETRY_MS", 0)
    if not remembers:  # as before the cluster's level is raised
        monkeypatch.setattr(backup_history, "BACKUP_POLICY_LEVEL", HIGHEST_LEVEL + 1)
    create_key(key := tmp_path / "key")
    async with local_node() as local:
        keyed = Scheduled(local, tmp_path / "backups", backup_key_file=key)
        plain = Scheduled(local, tmp_path / "elsewhere" if remembers else keyed.directory)
        willing = Scheduled(local, keyed.directory, backup_unencrypted=True)
        async with keyed.client, plain.client, willing.client:
            assert [await keyed.step(hour) for hour in (1, 2)][-1] == [1, 2]
            for hour in (3, 4, 5):
                assert await plain.step(hour) == ([] if remembers else [1, 2])
            assert "set backup_unencrypted = true" in await plain.problem()
            assert [await willing.step(hour) for hour in (6, 7)][-1] == [6, 7]
    assert [info.key_id for info in list_backups(keyed.directory).backups] == ["", ""]


async def test_a_missing_backup_raises_an_alarm_that_outlasts_the_next_backup(
    node: Scheduled, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backup_history, "_WATCH_S", 0)
    monkeypatch.setattr(backup_history, "_WATCH_S_PER_FILE", 0)
    await node.step(1)
    (file,) = node.directory.iterdir()
    hidden = file.rename(node.directory.parent / "hidden")
    node.restart()  # as a new leader, which has another disk
    await node.step(1.1)
    assert f"does not list {file.name}" in await node.problem()
    hidden.rename(file)
    await node.step(1.2)
    assert not await node.problem()

    file.unlink()
    raised = []
    for hour in (2, 2.1, 3, 3.1):
        await node.step(hour)
        raised.append(bool(await node.problem()))
    assert raised == [True, True, True, False]


async def test_a_new_destination_is_not_expected_to_list_the_last_backup(
    tmp_path: Path,
) -> None:
    async with local_node() as local:
        old, new = Scheduled(local, tmp_path / "old"), Scheduled(local, tmp_path / "new")
        async with old.client, new.client:
            assert [await old.step(1), await new.step(1.1), await new.step(2)] == [[1], [], [2]]
            assert not await new.problem()


def test_a_leader_without_the_schedule_is_reported() -> None:
    nodes = [
        cluster_pb2.NodeStatusResponse(member={"id": "n1"}),
        cluster_pb2.NodeStatusResponse(member={"id": "n2"}, backup={"interval_ms": 5}),
    ]
    assert "n1 has no backup_destination" in cluster_backup_status(nodes, "n1").error
    assert not cluster_backup_status(nodes, "n2").error
    assert not cluster_backup_status(nodes, "").error


@pytest.mark.parametrize(
    ("settings", "cause"),
    [
        ({"backup_destination": "gs://bucket"}, "is not supported"),
        ({"backup_destination": "d", "backup_key_file": "/missing"}, "cannot read key file"),
    ],
)
async def test_a_node_does_not_start_with_unusable_settings(settings: Any, cause: str) -> None:
    with pytest.raises(CannotStartError, match=cause):
        await Node(ServerConfig(in_memory=True, **settings)).start()


@pytest.mark.parametrize(("given", "used"), [("b", "{}/b"), ("s3://b/p", "s3://b/p"), ("", "")])
def test_only_a_path_is_relative_to_the_file(tmp_path: Path, given: str, used: str) -> None:
    (tmp_path / "node.toml").write_text(f'backup_destination = "{given}"')
    assert load_config({}, tmp_path / "node.toml").backup_destination == used.format(tmp_path)
