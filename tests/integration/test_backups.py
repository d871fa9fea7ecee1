"""Backups of three real nodes, while leaders change and nodes stop."""

from __future__ import annotations

import asyncio
import os
import shutil
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from coord.client import (
    BackupFailedError,
    Client,
    DeadlineError,
    NoLeaderError,
    TooStaleError,
    ValueLostError,
)
from coord.core.backups.state import backups_of
from coord.core.batch import Batch, Request
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.spec import TaskSpec
from coord.node.node import Hardware
from coord.node.recovery.backups import restore_file
from coord.node.recovery.offline_backup import back_up_directory
from coord.node.recovery.seed import Target
from coord.node.rpc.streams.backup import PATH
from coord.node.runtime.state_copy import Pace
from coord.pb import backup_pb2 as pb
from coord.storage.backup.errors import BackupError
from coord.storage.backup.listing import list_backups
from tests.support.backup_files import restore_into, write_backup
from tests.support.backups import real_nodes, verified
from tests.support.core_machine import new_machine
from tests.support.disk_nodes import DiskNodes
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]


class Gate(Pace):
    """Stops a backup after its manifest, until it is opened."""

    def __init__(self) -> None:
        super().__init__()
        self.reached, self.opened = asyncio.Event(), asyncio.Event()

    async def run(self, work: Callable[[], bool], *, hurry: bool = False) -> bool:
        self.reached.set()
        await self.opened.wait()
        return work()


async def test_from_a_healthy_cluster_down_to_a_stopped_node(tmp_path: Path) -> None:
    place = tmp_path / "backups"
    async with (
        real_nodes(tmp_path, 3, leader_wait_ms=100) as nodes,
        Client(nodes.endpoints, use_session=False) as client,
    ):
        await client.tasks.submit("q", os.urandom(50_000))
        leader = await nodes.leader()

        # A follower's backup includes the write that was acknowledged just before.
        follower = next(node for node in nodes.running if node is not leader)
        connection = client._core.caller.discovery.connection(follower.config.listen)
        stream = await connection.open_stream(PATH, 10)
        await client.kv.put("k", "1")
        revision = leader.server.backend.state.revision
        await stream.write(pb.CreateBackupRequest().SerializeToString())
        assert pb.BackupPart.FromString(await stream.read()).manifest.revision == revision
        stream.cancel()
        await eventually(lambda: not follower.server.backend.backups.running)

        # A change of leader does not disturb a running backup.
        gate = Gate()
        for node in nodes.running:
            node.server.backend.backups.pace = gate
        creating = asyncio.create_task(client.backups.create(place))
        await gate.reached.wait()
        await client.cluster.transfer_leader()
        await client.kv.put("k", "2")
        gate.opened.set()
        good = await creating
        assert good.manifest.revision == revision
        verified(good.path)

        # The loss of its node ends it with one error, and leaves no file.
        await eventually(lambda: not any(n.server.backend.backups.running for n in nodes.running))
        gate.reached.clear()
        gate.opened.clear()
        creating = asyncio.create_task(client.backups.create(place))
        await gate.reached.wait()
        await nodes.stop(next(n for n in nodes.running if n.server.backend.backups.running))
        with pytest.raises(BackupFailedError, match="was interrupted and discarded"):
            await creating
        assert os.listdir(place) == [Path(good.path).name]
        gate.opened.set()

        # A lone survivor serves a backup only on request, and reports its age.
        survivor = await nodes.leader()
        await client.kv.get("k")
        revision = survivor.server.backend.state.revision
        await eventually(lambda: survivor.server.replicator.age_ms() is not None)
        await nodes.stop(next(node for node in nodes.running if node is not survivor))
        await eventually(lambda: not survivor.server.leadership.is_leader)
        with pytest.raises((NoLeaderError, DeadlineError)):
            await client.backups.create(place, timeout_ms=300)
        with pytest.raises(TooStaleError):
            await client.backups.create(place, max_stale_ms=1, timeout_ms=300)
        stale = await client.backups.create(place, max_stale_ms=None, timeout_ms=300)
        assert (stale.manifest.source, stale.manifest.revision) == ("survivor", revision)
        assert stale.manifest.max_age_ms > 1
        verified(stale.path)

        data_dir = survivor.config.data_dir
        with pytest.raises(BackupError, match=r"in use|running"):
            await back_up_directory(data_dir, place, None)
    with pytest.raises(BackupError, match="is unknown"):
        await back_up_directory(data_dir, place, None, max_stale_ms=10**9)
    stopped, _ = await back_up_directory(data_dir, place, None)
    assert (stopped.manifest.source, stopped.manifest.max_age_ms) == ("directory", None)
    assert stopped.manifest.revision == revision
    assert verified(stopped.path).values == verified(stale.path).values == 1


async def test_a_restarted_survivor_does_not_back_up_a_state_without_its_log(
    tmp_path: Path,
) -> None:
    place = tmp_path / "backups"
    async with DiskNodes(tmp_path, 2, leader_wait_ms=50) as nodes, nodes.client() as client:
        await nodes.serving()
        revision = await client.kv.put("k", "only in the log")
        await nodes.stop()
        nodes.lose_disk("n2")
        for node_id, words in (("n2", "not received any state"), ("n1", "--data-dir")):
            await nodes.start(node_id)
            async with nodes.client(node_id) as direct:
                with pytest.raises(TooStaleError, match=words):
                    await direct.backups.create(place, max_stale_ms=None, timeout_ms=200)
            await nodes.stop()
    assert not place.exists()
    assert (await back_up_directory(nodes.data(), place, None))[0].manifest.revision >= revision


async def test_a_cluster_that_has_lost_a_value_can_back_up_the_rest(tmp_path: Path) -> None:
    place, kept = tmp_path / "backups", os.urandom(5_000)
    machine = new_machine()
    submit = SubmitTasks([TaskSpec(queue="q", payload=one) for one in (b"lost" * 1_000, kept)])
    (lost, _), (other, stored) = machine.apply(Batch(0, 1_000, [Request(submit)])).values
    file = write_backup(tmp_path / "file", machine, values={lost.key: b"", other.key: stored})
    async with DiskNodes(tmp_path) as nodes, nodes.client() as client:
        restore_into(nodes, file)
        await nodes.serving()
        with pytest.raises(BackupFailedError, match="--skip-missing-values"):
            await client.backups.create(place)
        running = await client.backups.create(place, skip_missing_values=True)
        assert not (await client.cluster.status()).backup.last_unix_ms
        await nodes.stop()
        with pytest.raises(BackupError, match="--skip-missing-values"):
            await back_up_directory(nodes.data(), place, None)
        stopped, _ = await back_up_directory(nodes.data(), place, None, skip_missing=True)
        assert (running.missing_values, stopped.missing_values) == (1, 1)
        assert (len(os.listdir(place)), verified(stopped.path).values) == (2, 2)

        restore_into(nodes, running.path)
        await nodes.serving()
        assert (await client.tasks.get("t2")).payload == kept
        with pytest.raises(ValueLostError):
            await client.tasks.get("t1")


async def test_one_node_takes_each_slot_across_a_failover_and_a_restart(tmp_path: Path) -> None:
    day_ms, place = 86_400_000, tmp_path / "backups"
    shift_ms = [day_ms // 2 - time.time_ns() // 10**6 % day_ms]  # noon
    hardware = Hardware(wall_ns=lambda: time.time_ns() + shift_ms[0] * 10**6)
    settings = {"backup_destination": str(place), "backup_interval_ms": day_ms}
    async with real_nodes(tmp_path, 3, hardware, **settings) as nodes:

        async def take_the_file() -> str:
            """Remove today's backup, so that a repeat would show, and return its node."""
            slot = hardware.wall_ns() // 10**6 // day_ms * day_ms
            states = [node.server.backend for node in nodes.running]
            await eventually(lambda: all(backups_of(b.state).slot_unix_ms == slot for b in states))
            (info,) = list_backups(place).backups
            os.unlink(info.path)
            return info.manifest.node_id

        first = await take_the_file()
        await nodes.stop(next(node for node in nodes.running if node.config.node_id == first))
        await (await nodes.leader()).server.backend.newest()
        shift_ms[0] += day_ms
        assert await take_the_file() != first
        await nodes.stop()
        await nodes.start()
        await (await nodes.leader()).server.backend.newest()
        shift_ms[0] += day_ms
        await take_the_file()
    assert not os.listdir(place)


async def test_a_restored_cluster_leaves_the_backups_of_its_original_alone(tmp_path: Path) -> None:
    place = tmp_path / "backups"
    settings = {"backup_destination": str(place), "backup_interval_ms": 1_000, "backup_keep": 1}
    async with real_nodes(tmp_path, 1, **settings) as nodes:
        backend = nodes.running[0].server.backend
        await eventually(lambda: backups_of(backend.state).slot_unix_ms)
    original = list_backups(place).backups
    config = nodes.configs[0]
    shutil.rmtree(config.data_dir)
    restore_file(original[-1].path, None, Target(config.data_dir, "coord", "n1", False))
    try:
        await nodes.start()
        async with Client(nodes.endpoints) as client:
            await client.kv.get("k")
            assert not (await client.cluster.status()).backup.last_unix_ms
            await client.cluster.resume()
        backend = nodes.running[0].server.backend
        await eventually(lambda: backups_of(backend.state).slot_unix_ms)
        first = backups_of(backend.state).slot_unix_ms
        await eventually(lambda: backups_of(backend.state).slot_unix_ms > first)
    finally:
        await nodes.stop()
    found = list_backups(place).backups
    assert found[: len(original)] == original
    assert found[-1].manifest.revision > original[-1].manifest.revision
