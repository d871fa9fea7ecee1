"""When a replica takes a snapshot by itself."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from coord.replication.raft.snapshots.exchange import CATCHING_UP_ENTRIES, FEWEST_ENTRIES
from tests.support.replica_world import ReplicaWorld


class World(ReplicaWorld):
    """One node alone, that commits what it proposes; `taken`: snapshots that were begun."""

    def __init__(self) -> None:
        self.taken = 0
        super().__init__(1)
        self.tick(5.0)
        self.sync()

    def run(self, job: Callable[[Any], Any], done: Callable[[Any], None]) -> None:
        self.taken += 1

    def grow(self, entries: int) -> None:
        """In portions, as the number of entries under way is bounded."""
        while entries > 0:
            portion = min(entries, 1_000)
            for _ in range(portion):
                self.replica.propose(b"x" * 10)
            self.sync()
            while self.replica.engine.applied_index < self.replica.log.last_index:
                self.tick()
            entries -= portion
        self.tick()


def test_a_small_state_is_written_after_few_entries() -> None:
    """Else the node would apply a long log again whenever it starts."""
    world = World()
    world.grow(FEWEST_ENTRIES - 100)
    assert world.taken == 0
    world.grow(200)
    assert world.taken == 1


@pytest.mark.parametrize(("times_the_log", "expected"), [(3, 1), (5, 0)])
def test_a_large_state_when_the_log_has_a_quarter_of_its_size(
    times_the_log: int, expected: int
) -> None:
    world = World()
    taker = world.replica.snapshots._taker
    taker.bytes_taken = 1 << 30  # of the one before
    world.grow(FEWEST_ENTRIES + 100)
    assert world.taken == 0
    taker.bytes_taken = times_the_log * world.replica.log.size_bytes
    world.tick()
    assert world.taken == expected


def test_a_node_catches_up_before_it_takes_an_early_snapshot() -> None:
    world = World()
    taker = world.replica.snapshots._taker
    taker.bytes_taken = 1 << 30
    world.grow(FEWEST_ENTRIES + 100)
    for _ in range(CATCHING_UP_ENTRIES + 1):
        world.replica.propose(b"x")
    taker.bytes_taken = 0  # as after a restart
    world.tick()
    assert world.taken == 0
    world.grow(1)
    assert world.taken == 1
