"""Nodes with a large state take their snapshots one after another."""

from __future__ import annotations

import pytest

from coord.replication.port import DiskFault, Role
from coord.replication.raft.health import StoreState
from coord.replication.raft.snapshots import exchange, turns
from coord.replication.settings import MEBIBYTE, ReplicaSettings
from tests.support.raft_cluster import RaftCluster
from tests.support.raft_node import RaftNode

ENTRIES = 20


class Cluster(RaftCluster):
    """n1 leads, and a snapshot is due on every node. A snapshot lasts until `finish`."""

    def __init__(self, size=3, state_bytes=exchange.SMALL_STATE_BYTES, unknown=()):
        self.unknown = unknown  # the fields that are taken out of every message
        settings = ReplicaSettings(snapshot_entries=ENTRIES, snapshot_bytes=2 * MEBIBYTE)
        super().__init__([f"n{n + 1}" for n in range(size)], settings)
        self.found()
        self.run(2)
        self.write(bytes(state_bytes))
        self.run(0.3)
        for node in self.nodes.values():
            node.take_snapshot()
        self.write(*[b"x"] * ENTRIES)

    def carry(self, sender, peer, message):
        known = {name: value for name, value in message.items() if name not in self.unknown}
        return super().carry(sender, peer, known)

    def running(self):
        return {name: node for name, node in self.nodes.items() if node.replica is not None}

    def write(self, *commands):
        (leader,) = (one for one in self.running().values() if one.up().role is Role.LEADER)
        for command in commands:
            leader.do(leader.propose, command)

    def run(self, seconds):
        """Return the nodes that are taking a snapshot after this time."""
        for _ in range(round(seconds * 10)):
            for node in self.running().values():
                node.time_ms += 100
                node.do(node.up().tick)
                self.stabilize(self.running())
        return [name for name, node in self.running().items() if node.up().snapshots.is_taking]

    def finish(self, name):
        node = self.nodes[name]
        while node.up().snapshots.is_taking:
            node.do(node.up().step_background)


@pytest.mark.parametrize("size", [1, 3, 5])
def test_one_node_at_a_time(size):
    cluster = Cluster(size)
    for _ in range(2):
        order = []
        while taking := cluster.run(3):
            assert len(taking) == 1
            order += taking
            cluster.finish(*taking)
        assert sorted(order) == list(cluster.nodes)
        cluster.write(*[b"x"] * ENTRIES)


def test_the_first_snapshot_of_a_long_log_waits_too(monkeypatch):
    monkeypatch.setattr(RaftNode, "take_snapshot", lambda _: None)
    monkeypatch.setattr(exchange, "LOG_PER_STATE", 1)
    assert Cluster().run(3) == ["n1"]


def test_a_node_whose_next_snapshot_is_already_due_lets_the_others_go_first():
    cluster, order = Cluster(), []
    for _ in range(6):
        order += cluster.run(3)
        cluster.write(*[b"x"] * ENTRIES)
        cluster.run(0.3)
        cluster.finish(order[-1])
    assert order == ["n1", "n2", "n3"] * 2


def test_restarted_nodes_know_that_their_state_is_large():
    cluster = Cluster()
    while taking := cluster.run(3):
        cluster.finish(*taking)
    for change in RaftNode.stop, RaftNode.start:
        for node in cluster.nodes.values():
            change(node)
        cluster.connect()
    cluster.run(6)
    cluster.write(*[b"x"] * ENTRIES)
    assert len(cluster.run(3)) == 1


def test_a_turn_lasts_from_one_slow_heartbeat_to_the_next():
    follower = turns.SnapshotTurns("n2", heartbeat_s=1.5)
    follower.named("n1", 0)
    for now, may_begin in (0, False), (1.6, False), (10, True):
        follower.tick(now, is_asking=True, leads=False)
        assert follower.may_begin(now) == may_begin


def test_a_small_state_needs_no_turn():
    assert Cluster(state_bytes=100).run(0.5) == ["n1", "n2", "n3"]


@pytest.mark.parametrize("finished", [0, 1], ids=["leader", "follower"])
def test_the_turn_of_a_lost_node_passes_on(finished):
    cluster = Cluster()
    for _ in range(finished):
        cluster.finish(*cluster.run(3))
    (lost,) = cluster.run(3)
    assert (lost == "n1") == (not finished)
    cluster.nodes[lost].stop()
    cluster.connect()
    assert cluster.run(3)


def test_a_stuck_snapshot_delays_the_others_for_a_limited_time(monkeypatch):
    monkeypatch.setattr(turns, "MAX_WAIT_S", 10)
    cluster = Cluster()
    assert len(cluster.run(9)) == 1
    assert len(cluster.run(2)) == 3


def test_a_leader_that_names_no_node_delays_no_snapshot_for_long():
    assert len(Cluster(unknown=("turn", "wants_turn")).run(2)) == 3


def test_a_growing_log_ends_the_wait():
    cluster = Cluster()
    cluster.write(bytes(2 * MEBIBYTE))
    assert len(cluster.run(3)) == 1
    cluster.write(bytes(MEBIBYTE))
    assert len(cluster.run(1)) == 3


def test_a_node_that_is_short_of_space_does_not_wait():
    cluster = Cluster()
    assert cluster.run(3) == ["n1"]
    cluster.nodes["n3"].up().health.watch("history", lambda: StoreState(fault=DiskFault.FULL))
    assert cluster.run(0.3) == ["n1", "n3"]
