"""Rules of docs/internals/raft-safety.md that matter only when two mechanisms meet."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from chaos.sim.disk import SimDisk
from coord.replication.entry_kinds import REGULAR
from coord.replication.port import Remove
from coord.replication.raft.replica_ports import Boot
from coord.replication.raft.snapshots.transfer import describe
from coord.replication.storage.writes import StoreJoinState
from coord.storage.wal import JoinState
from tests.support.replica_world import ReplicaWorld
from tests.unit.replication.test_engine_restart import DiskWorld, opened, with_a_snapshot
from tests.unit.replication.test_leader_lease import Leader


def voters_disk() -> SimDisk:
    disk = SimDisk()
    opened(disk).writer.carry_out(deque([(1, StoreJoinState(JoinState()))]))
    return disk


def entries(term: int, count: int) -> list[list[Any]]:
    return [[term, REGULAR + b"x"]] * count


class Receiver(DiskWorld):
    """A follower of n2 in term 3 with entries 2 to 6 of `term`. It has stored a snapshot of entry
    4 of term 1, and `install` puts that in place."""

    install: Callable[[], None]

    def __init__(self, term: int) -> None:
        super().__init__(voters_disk())
        self.append("n3", term, *entries(term, 5))
        self.append("n2", 3)
        self.sync()
        sender, meta = with_a_snapshot(voters_disk())
        assert (meta.index, meta.term) == (4, 1)
        store = sender.storage.snapshots
        size = store.size(meta)
        for data in (b"", store.read_at(meta, 0, size)):
            self.deliver("n2", "snapshot", 3, **describe(meta, size, 0, data))

    def run(self, job: Callable[[Any], Any], done: Callable[[Any], None]) -> None:
        result = job(self.storage.snapshots)
        if self.storage.snapshots.latest() is None:
            done(result)
        else:
            self.install = partial(done, result)


@pytest.mark.parametrize(("term", "last_index"), [(1, 6), (2, 4)])
def test_a_snapshot_replaces_the_log_only_if_they_conflict(term: int, last_index: int) -> None:
    follower = Receiver(term)
    follower.install()
    assert follower.replica.engine.applied_index == 4
    assert follower.replica.log.last_index == last_index


def test_a_snapshot_that_the_log_has_overtaken_is_not_installed() -> None:
    follower = Receiver(1)
    follower.append("n2", 3, prev=6, prev_term=1, commit=6)
    follower.replica.apply()
    follower.install()
    assert follower.replica.engine.applied_index == 6


def test_the_promise_of_a_removed_node_does_not_count() -> None:
    leader = Leader()
    assert not leader.reads_at_once()
    leader.answer("n2", promise_ms=300)
    assert leader.reads_at_once()
    leader.replica.change_members(Remove("n2"))
    assert not leader.reads_at_once()


def test_a_new_leader_bounds_no_age_before_it_has_committed() -> None:
    """Its commit index may still lack entries that its predecessor acknowledged."""
    world = ReplicaWorld()
    world.lead()
    world.tick(0.2)
    number = world.replica.account.current().flows["n2"].last_sent
    world.deliver("n2", "seen", 1, append=number, read=0)
    assert world.replica.age_ms() is None


def test_an_acknowledgement_is_not_merged_with_one_that_waits_for_a_later_write() -> None:
    world = ReplicaWorld()
    world.append("n2", 1, *entries(1, 1))
    first_write = len(world.operations)
    world.append("n2", 1, *entries(1, 1), prev=2, prev_term=1, append=2)
    world.replica.synced(first_write)
    assert [ack["next"] for _, ack in world.take("ack")] == [3]


def test_a_restarted_node_applies_nothing_until_a_leader_says_so() -> None:
    disk = voters_disk()
    world = DiskWorld(disk)
    world.append("n2", 1, *entries(1, 3))
    world.sync()
    world = DiskWorld(disk)
    world.tick()
    assert (world.replica.log.last_index, world.replica.engine.applied_index) == (4, 1)


def test_a_node_whose_snapshot_is_ahead_of_its_vote_file_answers_in_the_later_term():
    """It installed a snapshot of term 2, and died before that term was stored."""
    world = ReplicaWorld(boot=Boot(1, [(b"\x01", 57, 2)], True, 57, 1, "n3", None))
    world.append("n2", 2, prev=57, prev_term=2, commit=57)
    world.sync()
    assert [message["term"] for _, message in world.take("ack")] == [2]
