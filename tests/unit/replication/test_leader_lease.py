"""The leader lease: when a leader answers reads by itself, and what its followers promise."""

from __future__ import annotations

from typing import Any

import pytest

from coord.replication.election import ElectionTimes
from coord.replication.port import NotLeaderError
from coord.replication.raft.reads.rounds import CROWDED_ROUND_S
from coord.replication.settings import ReplicaSettings
from tests.support.replica_world import ReplicaWorld

LEASED = ReplicaSettings(election=ElectionTimes(promise_s=0.3), thrifty_delay_s=0.0)


class Leader(ReplicaWorld):
    """A leader whose first entry is committed. `reads` has the index of each answered read."""

    def __init__(self, settings: ReplicaSettings = LEASED, size: int = 3) -> None:
        super().__init__(size, settings=settings)
        self.reads: list[int | None] = []
        self.lead(*self.peers)
        self.sync()
        for peer in self.peers:
            self.answer(peer)

    def answer(self, peer: str = "n2", **more: Any) -> None:
        """Answer the latest round."""
        fields = {"read": self.replica.leading.reads.number, **more}
        self.deliver(peer, "ack", 1, append=1, next=3, success=True, reset=False, **fields)

    def reads_at_once(self) -> bool:
        before = len(self.reads)
        self.replica.read(self.reads.append)
        self.replica.flush()
        return len(self.reads) > before


@pytest.fixture
def leased() -> Leader:
    world = Leader()
    assert not world.reads_at_once()
    world.answer(promise_ms=300)
    world.outbox.clear()
    return world


def test_reads_need_no_message_while_a_majority_has_promised(leased: Leader) -> None:
    assert leased.reads_at_once()
    assert (leased.reads, leased.outbox) == ([2, 2], [])


@pytest.mark.parametrize(("promise_ms", "lease_s"), [(300, 0.25), (120, 0.1), (60_000, 0.25)])
def test_it_counts_from_the_question_and_leaves_room_for_drift(
    promise_ms: int, lease_s: float
) -> None:
    world = Leader()
    world.reads_at_once()
    world.time += lease_s - 0.001
    world.answer(promise_ms=promise_ms)
    assert world.reads_at_once()
    world.time += 0.002
    assert not world.reads_at_once()


def test_a_late_answer_does_not_count_for_a_later_round(leased: Leader) -> None:
    leased.time += 0.5
    leased.reads_at_once()
    leased.answer("n3", read=1, promise_ms=300)
    assert not leased.reads_at_once()


def test_steady_readers_never_wait(leased: Leader) -> None:
    for _ in range(100):
        leased.time += 0.01
        assert leased.reads_at_once()
        leased.answer(promise_ms=300)
    assert leased.replica.leading.reads.number <= 11


def test_nodes_that_promise_nothing_do_not_count() -> None:
    world = Leader(size=5)
    world.reads_at_once()
    world.answer("n2", promise_ms=300)
    world.answer("n3")
    assert world.reads == [2]
    assert not world.reads_at_once()


def test_by_default_a_leader_relies_on_no_promise() -> None:
    world = Leader(ReplicaSettings())
    world.reads_at_once()
    world.answer(promise_ms=300)
    assert not world.reads_at_once()


def test_time_in_which_the_leader_was_stopped_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    stopped_s = 0.0
    monkeypatch.setattr(Leader, "real_now", lambda self: self.time + stopped_s)
    world = Leader()
    world.reads_at_once()
    world.answer(promise_ms=300)
    stopped_s = 1.0
    assert not world.reads_at_once()


def test_a_transfer_ends_it_for_the_rest_of_the_term(leased: Leader) -> None:
    leased.replica.transfer("n3", lambda _: None)
    for _ in range(2):
        assert not leased.reads_at_once()
        leased.answer(promise_ms=300)


def test_a_leader_that_hears_of_a_later_term_has_none(leased: Leader) -> None:
    leased.deliver("n3", "stale", 2)
    with pytest.raises(NotLeaderError):
        leased.reads_at_once()


def votes(world: ReplicaWorld) -> bool:
    world.deliver("n3", "vote_request", 2, last_index=9, last_term=1, forced=False)
    world.sync()
    return bool(world.take("vote"))


def test_a_follower_keeps_its_promise_when_the_connection_breaks() -> None:
    world = ReplicaWorld(term=1, settings=LEASED)
    world.time += 0.5
    world.append("n2", 1)
    assert [ack["promise_ms"] for _, ack in world.take("ack")] == [300]
    world.replica.disconnected("n2")
    world.tick(0.29)
    assert not world.take("pre_vote")
    assert not votes(world)
    world.tick(0.14)
    assert world.take("pre_vote")
    assert votes(world)


def test_a_node_that_starts_keeps_what_it_may_have_promised() -> None:
    world = ReplicaWorld(term=1, settings=LEASED)
    assert not votes(world)
    world.time += 0.31
    assert votes(world)


def test_without_a_lease_reads_that_never_let_up_share_fewer_rounds() -> None:
    world = Leader(ReplicaSettings())
    rounds = world.replica.leading.reads
    world.reads_at_once()
    for _ in range(100):
        world.reads_at_once()
        world.answer()
    assert rounds.number < 20
    assert world.replica.leading.waits
    for _ in range(3):  # now they do let up
        world.time += 2 * CROWDED_ROUND_S
        world.reads_at_once()
        world.answer()
    world.reads_at_once()
    world.answer()
    assert len(world.reads) == 105
