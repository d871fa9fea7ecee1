"""Values on real replicators, with real files and loopback TCP."""

import shutil
from collections.abc import AsyncIterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from coord.replication.election import ElectionTimes
from coord.replication.engine.evicted import can_evict
from coord.replication.host.replicator import PySyncObjReplicator
from coord.replication.settings import ReplicaSettings
from coord.storage.values.errors import ValueUnavailableError
from coord.storage.values.front import Values
from coord.storage.values.node_store import NodeStore
from coord.storage.wal import DataDirectory
from coord.storage.wal.read_only import ReadOnlyFileSystem
from tests.support.replication import RealCluster
from tests.support.value_machine import DROP, ValueMachine, key_of, value_of
from tests.support.waiting import eventually

pytestmark = pytest.mark.integration
SETTINGS = ReplicaSettings(
    heartbeat_s=0.05, election=ElectionTimes(0.3, 0.5), snapshot_entries=10, keep_entries=1
)
VALUES = [value_of(number) for number in range(30)]
KEYS = [key_of(value) for value in VALUES]


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[RealCluster]:
    async with RealCluster(tmp_path, settings=SETTINGS, machine=ValueMachine) as running:
        yield running
        assert not running.failures


def values_of(cluster: RealCluster, node_id: str) -> Values:
    machine = cluster.machines[node_id]
    assert isinstance(machine, ValueMachine)
    return machine.values


async def write(cluster: RealCluster, entries: list[bytes]) -> None:
    """Apply the entries everywhere, and wait until the logs have dropped them."""
    for entry in entries:
        last = await cluster.propose(entry)
    assert isinstance(last, int)
    for _ in range(12):
        await cluster.propose(DROP)
    nodes = cluster.replicators.values()
    await eventually(lambda: all(node.status().first_log_index >= last for node in nodes))


def follower(cluster: RealCluster) -> str:
    return next(node_id for node_id in cluster.ids if node_id != cluster.leader_id())


def stored(directory: Path) -> list[bytes | None]:
    fs = ReadOnlyFileSystem()
    with (
        closing(DataDirectory.inspect(str(directory), fs)) as inspected,
        closing(NodeStore(fs, inspected)) as store,
    ):
        return store.read(KEYS)


def file_of_values(directory: Path) -> Path:
    """Return the newest segment."""
    return max(directory.glob("values/*.values"))


@pytest.mark.slow
async def test_a_snapshot_brings_only_the_values_that_the_receiver_lacks(
    cluster: RealCluster, tmp_path: Path
) -> None:
    await write(cluster, VALUES[:20])
    away = follower(cluster)
    await cluster.stop(away)
    await write(cluster, VALUES[20:])
    await cluster.start(away)
    await cluster.converged()
    assert values_of(cluster, away).writer.written_bytes == sum(map(len, VALUES[20:]))
    await cluster.stop(away)
    assert stored(tmp_path / away) == VALUES


@pytest.mark.slow
async def test_a_deleted_or_damaged_store_is_repaired(cluster: RealCluster, tmp_path: Path) -> None:
    await write(cluster, VALUES)
    node_id = follower(cluster)

    async def check_repair() -> None:
        writer = values_of(cluster, node_id).writer
        await eventually(lambda: writer.written_bytes >= sum(map(len, VALUES)))
        assert not cluster.replicators[node_id].status().alarms
        await cluster.stop(node_id)
        assert stored(tmp_path / node_id) == VALUES

    await cluster.stop(node_id)
    for damage in (Path.unlink, lambda path: path.write_bytes(b"garbage")):
        damage(file_of_values(tmp_path / node_id))
        await cluster.start(node_id)
        await check_repair()
    await cluster.start(node_id)
    shutil.rmtree(tmp_path / node_id / "values")
    await check_repair()


@pytest.mark.slow
async def test_a_value_that_no_node_has_is_an_error_and_an_alarm_until_it_is_dropped(
    cluster: RealCluster, tmp_path: Path
) -> None:
    await write(cluster, VALUES)
    for node_id in cluster.ids:
        await cluster.stop(node_id)
        path = file_of_values(tmp_path / node_id)
        path.write_bytes(path.read_bytes().replace(b"value 7;", b"value 8;"))
    for node_id in cluster.ids:
        await cluster.start(node_id)
    await cluster.propose(DROP)
    await cluster.converged()
    leader = await cluster.leader()
    values = values_of(cluster, leader.status().node_id)
    with pytest.raises(ValueUnavailableError, match="missing or damaged"):
        await values.read(KEYS)
    assert await values.read(KEYS[8:]) == VALUES[8:]
    await eventually(lambda: leader.status().alarms == ("VALUES_LOST",))
    await cluster.propose(DROP + VALUES[7])
    await eventually(lambda: not leader.status().alarms)


async def test_an_idle_cluster_collects_its_garbage_except_what_is_pinned(
    cluster: RealCluster,
) -> None:
    await write(cluster, VALUES)
    values = values_of(cluster, "n1")
    with values.pin(KEYS[:1]):
        for value in VALUES[:3]:
            await cluster.propose(DROP + value)
        await eventually(lambda: set(values.inventory) == {KEYS[0], *KEYS[3:]})
        assert await values.read(KEYS[:1]) == VALUES[:1]
    await eventually(lambda: set(values.inventory) == set(KEYS[3:]))


@pytest.mark.slow
async def test_a_log_that_has_left_memory_serves_catch_up_and_replay(tmp_path: Path) -> None:
    settings = replace(SETTINGS, snapshot_entries=1_000, log_memory_bytes=12_000)
    async with RealCluster(tmp_path, settings=settings, machine=ValueMachine) as cluster:
        await cluster.leader()
        await cluster.propose(DROP)
        await eventually(lambda: all(machine.digest for machine in cluster.machines.values()))
        away = follower(cluster)
        await cluster.stop(away)
        for value in VALUES:
            await cluster.propose(value)
        leader = await cluster.leader()
        await eventually(lambda: log_bytes_in_memory(leader) <= 9_000)
        for _ in ("catches up", "replays"):
            node = await cluster.start(away)
            assert log_bytes_in_memory(node) <= 12_000
            await cluster.converged()
            assert await values_of(cluster, away).read(KEYS) == VALUES
            assert node.status().snapshot_index == 0
            await cluster.stop(away)
        assert not cluster.failures


def log_bytes_in_memory(node: PySyncObjReplicator) -> int:
    assert node._driver.replica is not None
    return sum(len(command) for command, _, _ in node._driver.replica.log[:] if can_evict(command))
