"""Pending writes, garbage collection and imports, on a store whose jobs run when the test says."""

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

import pytest

from chaos.sim.disk import SimDisk
from chaos.sim.nodes.value_store import SimValueStore
from coord.replication.host.local import LocalReplicator
from coord.storage.values.errors import ValueUnavailableError
from coord.storage.values.front import Values
from coord.storage.values.port import ValueStore
from coord.storage.values.search import Searches
from coord.storage.values.upkeep import Upkeep
from coord.storage.values.writer import ValueLimits
from coord.storage.wal import DiskFullError, StorageError
from tests.support.value_machine import DROP, ValueMachine, key_of, value_of
from tests.support.waiting import eventually

LIMITS = ValueLimits(cache_bytes=0, batch_bytes=20, max_pending_bytes=40)


class Node:
    """The values of a node, its worker, and its two peers."""

    def __init__(self, limits: ValueLimits = LIMITS) -> None:
        self.disk = SimDisk()
        self.store = SimValueStore(self.disk)
        self.values = Values(limits)
        self.values.attach(self.store, self, lambda error: pytest.fail(str(error)))
        self.searches = self.values.searches = Searches(self, LIMITS.answer_s)
        self.upkeep = Upkeep(self.values)
        self.asked: deque[tuple[str, int, list[bytes]]] = deque()
        self._jobs: deque[tuple[Callable[[ValueStore], Any], Callable[[Any], None]]] = deque()
        self._now = 0.0
        self._index = 0

    def run(self, job: Callable[[ValueStore], Any], done: Callable[[Any], None]) -> None:
        self._jobs.append((job, done))

    def now(self) -> float:
        return self._now

    def others(self) -> Sequence[str]:
        return ("leader", "other")

    def ask(self, peer_id: str, request: int, keys: Sequence[bytes]) -> bool:
        self.asked.append((peer_id, request, list(keys)))
        return True

    def work(self, seconds: float = 1.0) -> None:
        self._now += seconds
        self.upkeep.tick(self._now)
        while self._jobs:
            job, done = self._jobs.popleft()
            try:
                outcome = job(self.store)
            except StorageError as error:
                outcome = error
            done(outcome)

    def answer(self, copies: dict[bytes, bytes]) -> None:
        peer_id, request, keys = self.asked.popleft()
        self.searches.answered(peer_id, request, keys, [copies.get(key) for key in keys])

    def snapshot(self, *keys: bytes) -> None:
        census, inventory = self.upkeep.begin_census(), self.values.inventory
        inventory.mark(keys)
        self._index += 1
        inventory.snapshot_added(self._index, census.number)
        inventory.snapshots_purged(2)
        self.upkeep.state_counted(census)
        self.work()


@pytest.fixture
def node() -> Node:
    made = Node()
    made.values.put(b"a", b"one")
    made.values.put(b"b", b"two")
    made.work()
    return made


def test_a_full_disk_keeps_values_readable_fails_syncs_and_stops_applying(node: Node) -> None:
    node.disk.free_bytes = 0
    keys = [b"%d" % number for number in range(5)]
    for key in keys:
        node.values.put(key, key * 10)
    outcomes: list[DiskFullError | None] = []
    writer = node.values.writer
    writer.sync(outcomes.append)
    node.work()
    assert isinstance(outcomes.pop(), DiskFullError)
    assert (writer.is_full, writer.has_room) == (True, False)
    assert node.values.cached(b"4") == b"4" * 10
    node.disk.free_bytes = None
    writer.sync(outcomes.append)
    assert not outcomes
    node.work()
    assert (outcomes, writer.is_full, writer.has_room) == ([None], False, True)
    assert node.store.read(keys) == [key * 10 for key in keys]


def test_a_value_stays_while_a_retained_snapshot_has_it(node: Node) -> None:
    node.snapshot(b"a", b"b")
    node.snapshot(b"b")
    assert set(node.store.rows) == {b"a", b"b"}
    node.snapshot(b"b")
    assert set(node.store.rows) == {b"b"}


def test_a_pin_keeps_the_state_of_its_time_until_it_is_narrowed_and_released(node: Node) -> None:
    with node.values.pin() as pin:
        for _ in range(3):
            node.snapshot()
        assert set(node.store.rows) == {b"a", b"b"}
        pin.narrow([b"a"])
        node.work()
        assert set(node.store.rows) == {b"a"}
    node.work()
    assert not node.store.rows


@pytest.mark.parametrize("free_bytes", [None, 0])
def test_a_value_that_is_put_during_its_deletion_stays(node: Node, free_bytes: int | None) -> None:
    with node.values.pin():
        node.snapshot()
    assert node.upkeep.collect()
    node.values.put(b"a", b"one")
    node.disk.free_bytes = free_bytes
    node.work()
    node.disk.free_bytes = None
    node.work()
    assert node.store.read([b"a", b"b"]) == [b"one", None]


def test_an_import_waits_for_its_source_but_not_for_what_the_source_lacks(node: Node) -> None:
    outcomes: list[DiskFullError | None] = []
    node.upkeep.begin_import([b"a", b"c", b"d"], "leader", outcomes.append)
    node.work()
    assert node.asked.popleft()[::2] == ("leader", [b"c", b"d"])
    node.work(LIMITS.answer_s)
    node.answer({b"c": b"three"})
    node.work()
    assert not outcomes, "the leader has not answered"
    node.answer({})
    node.answer({})
    assert outcomes == [None]
    assert node.store.read([b"c", b"d"]) == [b"three", None]


def test_abandoned_imports_leave_only_what_the_next_one_or_the_state_needs(node: Node) -> None:
    node.upkeep.begin_import([b"a", b"c", b"d", b"e", b"f"], "leader", pytest.fail)  # type: ignore[arg-type]
    node.work()
    node.answer({b"c": b"three", b"d": b"four", b"e": b"five"})
    node.upkeep.end_import(published=False)
    assert not node.upkeep.alarms
    node.values.put(b"e", b"five")
    node.work()
    node.upkeep.begin_census()
    node.upkeep.begin_import([b"c"], "leader", lambda _: None)
    node.work()
    assert set(node.store.rows) == {b"a", b"b", b"c", b"e"}


def test_fetching_waits_for_a_store_that_is_behind(node: Node) -> None:
    node.upkeep.begin_import([b"c", b"d"], "leader", lambda _: None)
    node.work()
    peer_id, request, keys = node.asked.popleft()
    node.searches.answered(peer_id, request, keys[:1], [bytes(LIMITS.max_pending_bytes)])
    assert not node.asked
    node.work()
    node.work()
    assert [keys for _, _, keys in node.asked] == [[b"d"]]


def test_a_value_is_lost_only_if_every_peer_says_so(node: Node) -> None:
    outcomes: list[Any] = []
    node.values.request([b"unknown"], outcomes.append)
    node.work()
    node.answer({})
    node.asked.clear()
    node.work(LIMITS.answer_s)
    node.values.request([b"unknown"], outcomes.append)
    node.work()
    node.answer({})
    node.answer({})
    assert all(isinstance(outcome, ValueUnavailableError) for outcome in outcomes)
    assert [outcome.lost for outcome in outcomes] == [False, True]


async def test_a_node_in_memory_frees_its_garbage() -> None:
    machine = ValueMachine()
    replicator = LocalReplicator("n1", machine)
    await replicator.start()
    for entry in (value_of(1), value_of(2), DROP + value_of(1)):
        await replicator.propose(entry)
    await eventually(lambda: machine.values.used_bytes == len(value_of(2)))
    assert await machine.values.read([key_of(value_of(2))]) == [value_of(2)]


@pytest.mark.parametrize("adopted", [False, True])
def test_the_scan_repairs_a_value_that_is_never_read(node: Node, adopted: bool) -> None:
    if adopted:
        node.values.adopt, node.values.adopted = lambda _: [], {b"a"}
        node.snapshot(b"b")
        assert b"a" not in node.values.inventory
    node.store.rows[b"a"] = (0, b"rot")
    node.work(LIMITS.scrub_start_s)
    node.work()
    node.answer({b"a": b"one"})
    node.work()
    assert node.store.read([b"a", b"b"]) == [b"one", b"two"]
    assert (node.values.scans, node.values.damaged, node.upkeep.alarms) == (1, 1, [])


def test_the_scan_is_paced_and_repeats(node: Node) -> None:
    for number in range(5):
        node.values.put(b"%d" % number, bytes(1024 * 1024))
    node.work()
    node.work(LIMITS.scrub_start_s)
    for _ in range(50):
        node.work(0.0)
    for _ in range(5):
        assert node.values.scans == 0
        node.work(LIMITS.scrub_step_s)
    assert (node.values.scans, node.values.damaged) == (1, 0)
    del node.store.rows[b"a"]
    node.work(LIMITS.scrub_rest_s - 1)
    assert node.values.damaged == 0
    node.work()
    assert node.upkeep.alarms == ["VALUES_MISSING"]


@pytest.mark.parametrize(
    ("arrivals", "pending"),
    [
        ([3, 3], [0, 0]),
        ([40, 40, 0], [40, 80, 0]),
        ([0] * 9 + [40] * 9, [0] * 9 + [40, 80, 120, 160, 200, 240, 280, 0, 40]),
    ],
    ids=["trickle", "burst", "steady"],
)
def test_a_batch_that_fills_quickly_waits_for_a_bounded_time(arrivals, pending):
    node, seen = Node(ValueLimits()), []
    for period, count in enumerate(arrivals):
        for number in range(count):
            node.values.writer.add(b"%d/%d" % (period, number), b"value")
        node.work(0.5)
        seen.append(len(node.values.writer.pending))
    assert seen == pending
