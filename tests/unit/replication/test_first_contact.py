"""When a node that has just started is ready, and to whom a leader hands over, while some nodes
cannot reach others."""

from dataclasses import replace

import pytest

from coord.node.probes import why_not_ready
from coord.replication.host.status import status_of
from coord.replication.port import AddLearner, Promote, Role
from coord.replication.settings import ReplicaSettings
from tests.support.raft_cluster import RaftCluster
from tests.support.replication import members_of

NOTICES_S = 2  # that a voter is down


class Cluster(RaftCluster):
    """n1 leads at first."""

    carries_vitals = True

    def __init__(self, size=3):
        super().__init__([f"n{n + 1}" for n in range(size)], ReplicaSettings())
        self.found()
        self.run(2)
        assert self.leader == "n1"

    def _open(self, a, b):
        replica = self.nodes[a].up()
        replica.vitals.callers = lambda: [caller for caller, to in self.in_flight if to == a]
        super()._open(a, b)

    @property
    def running(self):
        return {name: node for name, node in self.nodes.items() if node.replica}

    @property
    def leader(self):
        return next((n for n, node in self.running.items() if node.up().role is Role.LEADER), None)

    def stop(self, *names):
        for name in names:
            self.nodes[name].stop()
        self.connect()

    def restart(self, *names, cut=()):
        self.stop(*names)
        self.cut = set(cut)
        for name in names:
            self.nodes[name].start()
        self.connect()

    def run(self, seconds):
        for _ in range(round(seconds * 10)):
            for node in self.running.values():
                node.time_ms += 100
                node.do(node.up().tick)
                for peer in node.up().context.connected if node.time_ms % 1000 == 0 else ():
                    node.up().vitals.probed(peer, reached=True)
            self.stabilize(self.running)
        self.take()

    def readiness(self, name):
        replica = self.nodes[name].up()
        one_way = tuple(set(replica.vitals.callers()) - replica.context.connected)
        status = replace(status_of(replica, None, 0, serving=True), one_way=one_way)
        return why_not_ready(status, replica.age_ms(), 600)


@pytest.mark.parametrize(
    ("cut", "missing"),
    [
        ([("n2", "n3")], "a connection from n2"),
        ([("n3", "n2")], "a connection to n2"),
        ([("n2", "n3"), ("n3", "n2")], "connections to and from n2"),
    ],
)
def test_a_restarted_node_is_ready_once_it_can_hold_an_election(cut, missing):
    cluster = Cluster()
    cluster.restart("n3", cut=cut)
    cluster.run(31)
    assert [cluster.readiness(name) for name in cluster.nodes] == ["", "", f"waiting for {missing}"]
    cluster.heal()
    cluster.run(0.1)
    assert cluster.readiness("n3") == ""
    cluster.stop("n1")
    cluster.run(1)
    assert cluster.leader is not None


def test_a_link_that_fails_later_changes_nothing_even_if_no_probe_came_before():
    cluster = Cluster()
    cluster.restart("n3")
    cluster.run(2)
    cluster.break_links([("n2", "n3")])
    cluster.run(5)
    assert cluster.readiness("n3") == ""


@pytest.mark.parametrize("stops", ["before", "during the wait"])
def test_a_voter_that_is_down_is_not_awaited(stops):
    cluster = Cluster(5)
    if stops == "before":
        cluster.stop("n2")
    cluster.restart("n3", cut=[("n2", "n3")])
    cluster.run(1)
    cluster.stop("n2")
    cluster.run(NOTICES_S)
    assert {cluster.readiness(name) for name in cluster.running} == {""}


@pytest.mark.parametrize("cut", [[("n2", "n3")], [("n2", "n3"), ("n3", "n2")]])
def test_a_node_that_becomes_leader_still_waits(cut):
    cluster = Cluster()
    cluster.restart("n3", cut=cut)
    cluster.run(1)
    cluster.nodes["n1"].transfer("n3")
    cluster.run(12)
    assert cluster.leader == "n3"
    assert cluster.readiness("n3").endswith("from n2")
    cluster.stop("n2")
    cluster.run(NOTICES_S)
    assert cluster.readiness("n3") == ""


@pytest.mark.parametrize(("size", "started"), [(1, 1), (3, 2), (3, 3), (5, 3)])
def test_nodes_that_start_together_become_ready(size, started):
    cluster = Cluster(size)
    cluster.stop(*cluster.nodes)
    cluster.restart(*list(cluster.nodes)[:started])
    cluster.run(3)
    assert {cluster.readiness(name) for name in cluster.running} == {""}


def test_a_learner_is_not_awaited_but_waits_after_its_promotion():
    cluster = Cluster()
    leader, members = cluster.nodes["n1"], members_of("n1", "n2", "n3", "n4")
    cluster.add("n4", members).start()
    leader.do(leader.up().change_members, AddLearner(replace(members[-1], learner=True)))
    cluster.run(3)
    cluster.restart("n3", cut=[("n4", "n3")])
    cluster.run(3)
    assert [cluster.readiness(name) for name in ("n3", "n4")] == ["", "not a voter yet"]
    leader.do(leader.up().change_members, Promote("n4"))
    cluster.run(3)
    assert cluster.readiness("n3") == ""
    assert cluster.readiness("n4") == "waiting for a connection to n3"


@pytest.mark.parametrize(
    ("size", "cut"),
    [(3, [("n2", "n1")]), (5, [("n3", "n2"), ("n4", "n2"), ("n2", "n5")])],
    ids=["silent", "cut off from the others"],
)
def test_a_leader_hands_over_to_a_voter_that_can_win(size, cut):
    cluster = Cluster(size)
    cluster.break_links(cut)
    cluster.run(2)
    cluster.nodes["n1"].transfer(None)
    cluster.run(0.1)
    assert cluster.leader == "n3"
