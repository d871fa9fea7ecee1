"""Rebuilds and changes of members finish, also on slow disks and after lost messages."""

from __future__ import annotations

from coord.replication.port import Role
from tests.support.raft_node import RaftNode
from tests.support.raft_scenario import RaftScenario


def started(nodes: int) -> RaftScenario:
    scenario = RaftScenario()
    scenario.run(f"cluster nodes={nodes} leader=n1")
    return scenario


def has_joined(scenario: RaftScenario, node_id: str) -> bool:
    return scenario.cluster.nodes[node_id].up().own_join.votes


def admit(scenario: RaftScenario, node_id: str) -> None:
    """Run until the leader n1 has admitted the empty node, which has no entries yet."""
    others = " ".join(one for one in scenario.cluster.nodes if one != node_id)
    for _ in range(10):
        scenario.run(f"tick {node_id} 100ms ; deliver {node_id} n1 ; stabilize {others}")
        scenario.run(f"deliver n1 {node_id} ; sync {node_id}")
        if scenario.cluster.nodes[node_id].up().own_join.follows:
            return
    raise AssertionError(scenario.run("status"))


def sync_up_to(node: RaftNode, sequence: int) -> None:
    """Finish a sync that began after the write with this number."""
    later = []
    while node._queue and node._queue[-1][0] > sequence:
        later.append(node._queue.pop())
    node.sync()
    node._queue.extendleft(later)


def test_a_rebuilt_node_votes_although_its_disk_never_has_the_latest_commit() -> None:
    scenario = started(3)
    scenario.run("stop n3 ; wipe n3 ; start n3")
    admit(scenario, "n3")
    leader, slow = scenario.cluster.nodes["n1"].up(), scenario.cluster.nodes["n3"]
    for _ in range(10):
        written = slow.up().log.write_sequence
        scenario.run("propose n1 x ; stabilize n1 n2 ; tick 100ms ; stabilize n1 n2")
        scenario.run("deliver n1 n3 ; deliver n3 n1 ; deliver n1 n3")
        sync_up_to(slow, written)
        assert slow.up().log.synced_index < leader.engine.commit_index
    assert slow.up().role is Role.FOLLOWER


def test_a_rebuilt_node_votes_although_its_snapshots_stay_ahead_of_its_disk() -> None:
    scenario = started(3)
    scenario.run("stop n3 ; wipe n3 ; start n3")
    admit(scenario, "n3")
    slow = scenario.cluster.nodes["n3"]
    for _ in range(10):
        written = slow.up().log.write_sequence
        scenario.run("propose n1 x ; stabilize n1 n2 ; " * 3 + "tick 100ms ; stabilize n1 n2")
        scenario.run("deliver n1 n3 ; deliver n3 n1 ; deliver n1 n3 ; snapshot n3")
        sync_up_to(slow, written)
        assert slow.up().log.synced_index < slow.up().log.first_index
    assert has_joined(scenario, "n3")


def test_a_heartbeat_without_a_commit_index_sets_no_goal() -> None:
    scenario = RaftScenario()
    scenario.run("cluster nodes=3 leader=n1 batch=1 ; propose n1 x ; propose n1 y ; stabilize")
    scenario.run("stop n3 ; wipe n3 ; start n3")
    admit(scenario, "n3")
    leader = scenario.cluster.nodes["n1"].up()
    leader.leading.sending.send_append("n3", 0, 0, 0, ())  # as during a snapshot transfer
    scenario.run("deliver n1 n3 ; tick n1 100ms ; deliver n1 n3 ; deliver n3 n1")
    scenario.run("deliver n1 n3 1 ; sync n3")
    assert 1 < scenario.cluster.nodes["n3"].up().log.synced_index < leader.engine.commit_index
    assert not has_joined(scenario, "n3")


def with_a_learner_that_is_storing_that_it_votes() -> RaftScenario:
    scenario = started(1)
    scenario.run("add-member n1 n2 ; stabilize ; add-node n2 members=n1,n2")
    admit(scenario, "n2")
    for _ in range(10):
        scenario.run("tick 100ms ; deliver n1 n2 ; deliver n2 n1 ; deliver n1 n2 ; sync n2")
        if has_joined(scenario, "n2"):
            break
    assert has_joined(scenario, "n2")
    assert scenario.cluster.nodes["n2"].is_dirty
    return scenario


def voters(scenario: RaftScenario) -> tuple[str, ...]:
    return scenario.cluster.nodes["n1"].up().electorate.membership.voters


def test_a_learner_is_promoted_only_once_it_has_stored_that_it_votes() -> None:
    scenario = with_a_learner_that_is_storing_that_it_votes()
    for _ in range(30):
        scenario.run("tick 100ms ; deliver n1 n2 ; deliver n2 n1 ; promote n1 n2")
    assert voters(scenario) == ("n1",)
    scenario.run("stabilize ; promote n1 n2")
    assert voters(scenario) == ("n1", "n2")


def test_a_learner_is_asked_again_if_its_report_that_it_votes_is_lost() -> None:
    scenario = with_a_learner_that_is_storing_that_it_votes()
    scenario.run("deliver n2 n1 ; sync n2 ; drop n2 n1 ; run 300ms ; promote n1 n2")
    assert voters(scenario) == ("n1",)
    scenario.run("run 1500ms ; promote n1 n2")
    assert voters(scenario) == ("n1", "n2")


def test_a_promotion_does_not_rely_on_a_reply_from_before_the_learner_lost_its_disk() -> None:
    scenario = with_a_learner_that_is_storing_that_it_votes()
    scenario.run("run 200ms ; stop n2 ; wipe n2 ; start n2 ; promote n1 n2")
    assert voters(scenario) == ("n1",)
    scenario.run("run 1000ms ; promote n1 n2")
    assert voters(scenario) == ("n1", "n2")


def test_a_removal_does_not_rely_on_a_reply_from_before_a_voter_lost_its_disk() -> None:
    scenario = started(3)
    scenario.run("stop n3 ; wipe n3 ; start n3 ; remove-member n1 n2")
    assert voters(scenario) == ("n1", "n2", "n3")


def test_a_removed_node_stops_although_its_lost_change_has_a_higher_index() -> None:
    scenario = started(3)
    scenario.run("partition n1 | n2 n3" + " ; propose n1 lost" * 5)
    scenario.run("add-member n1 n4 ; sync n1 ; stop n1 ; heal ; wait 1000ms ; campaign n2")
    scenario.run("run 1000ms ; remove-member n2 n1 ; run 3500ms")
    assert "n1 stops itself: RemovedFromClusterError" in "\n".join(
        scenario.run("start n1 ; run 200ms")
    )


def test_a_node_that_is_removed_while_it_copies_the_log_stops() -> None:
    scenario = started(3)
    scenario.run("add-member n1 n4 ; stabilize ; add-node n4 members=n1,n2,n3,n4")
    admit(scenario, "n4")
    assert not has_joined(scenario, "n4")
    scenario.run("remove-member n1 n4 ; stabilize n1 n2 n3 ; deliver n1 n4")
    assert scenario.cluster.nodes["n4"].replica is None


def test_a_node_that_was_added_again_ignores_a_late_notice_of_its_removal() -> None:
    scenario = started(3)
    scenario.run("stop n3 ; remove-member n1 n3 ; stabilize")
    notice = scenario.cluster.nodes["n1"].up().reconfiguration.farewell()
    assert notice is not None
    assert notice["committed"]
    scenario.run("add-member n1 n3 ; stabilize ; wipe n3 ; start n3")
    admit(scenario, "n3")
    scenario.cluster.nodes["n3"].up().refused("n1", notice)
    scenario.run("run 500ms")
    assert has_joined(scenario, "n3")
