"""The segment store under a node's inventory and garbage collection."""

import errno

import pytest

from chaos.sim.disk import SimDisk
from coord.storage.values.segments.store import SegmentStore
from coord.storage.values.upkeep import Upkeep
from coord.storage.values.writer import ValueLimits
from coord.storage.wal import DiskFullError
from tests.support.segment_trials import PATH, values
from tests.unit.storage.values.test_upkeep import Node

VALUES = values(range(10), 1_000)
KEYS = list(VALUES)
FIRST = f"{PATH}/0000000001.values"


def started(disk: SimDisk, *needed: bytes) -> Node:
    """Return a node whose snapshot refers to these keys."""
    node = Node(ValueLimits(cache_bytes=0))
    node.store = SegmentStore(disk, PATH, segment_bytes=5_000)  # type: ignore[assignment]
    node.values.attach(node.store, node, lambda error: pytest.fail(str(error)))
    inventory = node.values.inventory
    inventory.add_stored(node.store.keys())
    census = inventory.begin_census()
    inventory.mark(needed)
    inventory.state_counted(census)
    node.upkeep = Upkeep(node.values)
    return node


@pytest.fixture
def disk() -> SimDisk:
    disk = SimDisk()
    SegmentStore(disk, PATH).write(VALUES)
    return disk


def refuse(disk: SimDisk, *operations: str) -> None:
    """A full copy-on-write file system can refuse even to remove or truncate a file."""
    full = OSError(errno.ENOSPC, "No space left on device")
    disk.fault = lambda operation, _: full if operation in operations else None


def test_a_value_is_stored_again_although_its_segment_could_not_be_removed(disk: SimDisk) -> None:
    node = started(disk)
    refuse(disk, "remove", "truncate")
    node.work()
    node.values.put(KEYS[0], VALUES[KEYS[0]])
    disk.fault = None
    for _ in range(3):
        node.work(5)
    assert SegmentStore(disk, PATH).read(KEYS[:2]) == [VALUES[KEYS[0]], None]
    assert FIRST not in disk.paths()


def test_a_write_that_could_not_be_undone_is_not_taken_for_damage() -> None:
    disk = SimDisk()
    node = started(disk)
    node.values.put(KEYS[0], VALUES[KEYS[0]])
    node.work()
    disk.free_bytes = 500
    refuse(disk, "truncate")
    node.values.put(KEYS[1], VALUES[KEYS[1]])
    for _ in range(3):
        node.work(2)
    disk.fault = disk.free_bytes = None
    node.work()
    assert (node.values.damaged, node.values.replacements) == (0, [])
    assert SegmentStore(disk, PATH).read(KEYS[:2]) == [VALUES[key] for key in KEYS[:2]]


def test_a_wipe_reaches_a_write_that_could_not_be_undone(disk: SimDisk) -> None:
    store = SegmentStore(disk, PATH)
    disk.free_bytes = 500
    refuse(disk, "truncate")
    with pytest.raises(DiskFullError):
        store.write({bytes(32): b"secret" * 100})
    disk.fault = disk.free_bytes = None
    while store.rewrite():
        pass
    assert not [path for path in disk.paths() if b"secret" in disk.get(path)]
    assert store.read(KEYS) == list(VALUES.values())


@pytest.mark.parametrize("is_full", [False, True])
def test_a_torn_segment_is_collected_while_values_are_pending(disk: SimDisk, is_full: bool) -> None:
    disk.put(FIRST, disk.get(FIRST) + bytes(4_096))
    node = started(disk)
    disk.free_bytes = 0 if is_full else None
    for key, value in values(range(100, 105)).items():
        node.values.put(key, value)
        node.work(2)
    assert FIRST not in disk.paths()


def test_a_damaged_segment_stays_until_the_repaired_values_are_durable(disk: SimDisk) -> None:
    disk.remove(FIRST.replace(".values", ".keys"))
    node = started(disk, KEYS[0])
    node.work(2)
    disk.free_bytes = 0
    node.answer(VALUES)
    for _ in range(3):
        node.work(2)
    assert FIRST in disk.paths()
    disk.free_bytes = None
    for key, value in values(range(100, 103)).items():
        node.values.put(key, value)
        node.work(2)
    assert FIRST not in disk.paths()
    assert SegmentStore(disk, PATH).read(KEYS[:1]) == [VALUES[KEYS[0]]]
