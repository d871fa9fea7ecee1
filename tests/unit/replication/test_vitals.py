"""What nodes conclude from comparing their disks, client ports and clocks."""

import itertools

import pytest

from coord.node.probes import why_not_ready
from coord.replication.host.status import alarms_of, status_of
from coord.replication.membership import Electorate, membership
from coord.replication.port import DiskFault, Member, Role
from coord.replication.raft.health import StoreState
from coord.replication.raft.vitals.clock import MajorityClock
from coord.replication.settings import ReplicaSettings
from tests.support.raft_cluster import RaftCluster

NOON_MS = 1_800_000_000_000
DAY_MS = 86_400_000
DAYS_MS = 40 * DAY_MS


class Cluster(RaftCluster):
    """n1 leads at first. `closed` has the pairs of a node and a peer whose client port it cannot
    reach. The vitals from and to the `mute` nodes are lost."""

    carries_vitals = True

    def __init__(self, size=3, mute=()):
        self.mute = mute
        super().__init__([f"n{n + 1}" for n in range(size)], ReplicaSettings())
        self.sync_ms = dict.fromkeys(self.nodes, 2)
        self.lag_ms = dict.fromkeys(self.nodes, 0)
        self.ahead_ms = dict.fromkeys(self.nodes, 0)
        self.closed, self.leaders, self._syncs_since = set(), [], {}
        self.found()
        for node in self.nodes.values():
            node.wall_ms = lambda n=node: NOON_MS + n.time_ms + self.ahead_ms[n.node_id]
        self.run(5)
        assert self.leaders == ["n1"]

    def carry(self, sender, peer, message):
        is_lost = message["type"] == "vitals" and (sender in self.mute or peer in self.mute)
        return is_lost or super().carry(sender, peer, message)

    def __getitem__(self, name):
        return self.nodes[name].up()

    def block(self, *names):
        self.closed = {(caller, name) for caller in self.nodes for name in names}

    def kill(self, name):
        self.nodes[name].stop()
        self.connect()

    def run(self, seconds):
        """Write in steps of 100 ms. Return the leaders so far."""
        running = {name: node for name, node in self.nodes.items() if node.replica}
        for _ in range(round(seconds * 10)):
            for name, node in running.items():
                node.time_ms += 100
                node.do(node.up().tick)
                for peer in node.up().context.connected if node.time_ms % 1000 == 0 else ():
                    node.up().vitals.probed(peer, reached=(name, peer) not in self.closed)
                if node.up().role is Role.LEADER:
                    node.do(node.propose, b"x")
                    self.leaders += [name] if self.leaders[-1:] != [name] else []
            for _ in range(3):
                for link in list(self.in_flight):
                    self.deliver(link)
                for name, node in running.items():
                    self._sync(name, node)
        return self.leaders

    def _sync(self, name, node):
        if node.is_dirty:
            waited_ms = node.time_ms - self._syncs_since.setdefault(name, node.time_ms)
            if waited_ms + 100 > self.sync_ms[name]:
                del self._syncs_since[name]
                node.up().sync_took(self.sync_ms[name] / 1000, self.lag_ms[name] / 1000)
                node.sync()

    def alarms(self):
        return {name: found for name in self.nodes if (found := alarms_of(self[name]))}

    def readiness(self, name):
        return why_not_ready(status_of(self[name], None, 0, serving=True), 0, 600)

    def error_ms(self, name):
        node = self.nodes[name]
        return node.up().vitals.clock.correct(node.wall_ms()) - NOON_MS - node.time_ms


# Disks


@pytest.mark.parametrize("sync_ms", [100, 400, 1500])
def test_a_slow_leader_hands_over_and_stays_ready(sync_ms):
    cluster = Cluster()
    cluster.sync_ms["n1"] = sync_ms
    assert cluster.run(8) == ["n1", "n2"]
    assert (cluster.alarms(), cluster.readiness("n1")) == ({"n1": ("DISK_SLOW",)}, "")
    cluster.sync_ms["n1"] = 2
    assert (cluster.run(3), cluster.alarms()) == (["n1", "n2"], {})


@pytest.mark.parametrize("times", [(400, 400, 400), (400, 200, 200), (40, 1, 1)])
def test_leadership_stays_without_a_clear_difference(times):
    cluster = Cluster()
    for sync_ms in times, (2, 2, 2):
        cluster.sync_ms = dict(zip(cluster.nodes, sync_ms, strict=True))
        assert (cluster.run(7), cluster.alarms()) == (["n1"], {})


@pytest.mark.parametrize(("slow", "fast"), [("n2", "n3"), ("n3", "n2")])
def test_entries_go_to_the_fast_follower_first(slow, fast):
    cluster = Cluster()
    cluster.sync_ms[slow] = 90
    cluster.run(5)
    assert cluster["n1"].account.current().thrifty.quorum == {fast}


def test_occasional_long_syncs_cause_no_handover():
    cluster = Cluster()
    for sync_ms in [1800, 2] * 3:
        cluster.sync_ms["n1"] = sync_ms
        assert cluster.run(2) == ["n1"]


@pytest.mark.parametrize("cause", ["overload", "snapshot", "backup"])
def test_syncs_that_the_leaders_own_work_delays_cause_no_handover(cause):
    cluster = Cluster()
    if cause == "overload":
        cluster.lag_ms["n1"] = 90
    elif cause == "snapshot":
        cluster["n1"].snapshots.take()
    else:
        cluster["n1"].vitals.is_backing_up = lambda: True
    cluster.sync_ms["n1"] = 200
    assert (cluster.run(8), cluster.alarms()) == (["n1"], {})
    cluster.sync_ms["n1"] = 1500  # more than that work can explain
    assert cluster.run(8) == ["n1", "n2"]


def test_a_followers_snapshot_does_not_hide_its_slow_disk():
    cluster = Cluster()
    cluster.sync_ms["n2"] = 400
    cluster.run(5)
    for name in "n2", "n3":
        cluster[name].snapshots.take()
    assert (cluster.run(5), cluster.alarms()) == (["n1"], {"n2": ("DISK_SLOW",)})
    cluster.sync_ms = dict.fromkeys(cluster.nodes, 400)
    assert (cluster.run(8), cluster.alarms()) == (["n1"], {})


@pytest.mark.slow
def test_slowness_that_follows_the_leader_does_not_make_leadership_circle():
    cluster = Cluster()
    for _ in range(90):
        cluster.sync_ms = dict.fromkeys(cluster.nodes, 2) | {cluster.leaders[-1]: 100}
        cluster.run(1)
    assert cluster.leaders == ["n1", "n2", "n3", "n1"], "each node hands over once"


@pytest.mark.parametrize(("mute", "leaders"), [(["n2"], ["n1", "n3"]), (["n2", "n3"], ["n1"])])
def test_a_slow_leader_hands_over_only_to_a_node_that_reports_its_syncs(mute, leaders):
    cluster = Cluster(mute=mute)
    cluster.sync_ms["n1"] = 400
    assert cluster.run(8) == leaders


@pytest.mark.parametrize("reason", ["fault", "shutdown"])
def test_leadership_is_not_handed_back_to_a_slow_node(reason):
    cluster = Cluster()
    cluster.sync_ms["n1"] = 90  # it keeps up with the log
    assert cluster.run(8) == ["n1", "n2"]
    if reason == "fault":
        cluster["n2"].health.watch("history", lambda: StoreState(fault=DiskFault.FAILING))
    else:
        cluster.nodes["n2"].transfer(None)
    assert cluster.run(3) == ["n1", "n2", "n3"]


@pytest.mark.parametrize("sync_ms", [100, 1500])
@pytest.mark.parametrize(("behind", "winner"), [("n3", "n1"), ("n1", "n3")])
def test_an_election_that_needs_the_slow_node_succeeds(sync_ms, behind, winner):
    cluster = Cluster()
    cluster.sync_ms["n1"] = sync_ms
    cluster.run(8)
    cluster.blocked.add(("n2", behind))
    cluster.run(0.4)
    cluster.kill("n2")
    assert cluster.run(6) == ["n1", "n2", winner]


# Client ports


@pytest.mark.parametrize(("blocked", "successor"), [(["n1"], "n2"), (["n1", "n2"], "n3")])
def test_an_unreachable_leader_hands_over_to_a_reachable_node(blocked, successor):
    cluster = Cluster()
    cluster.block(*blocked)
    cluster.run(3.5)
    assert cluster.readiness("n1") == "client port unreachable"
    assert cluster.run(3) == ["n1", successor]
    assert cluster.alarms() == dict.fromkeys(blocked, ("CLIENT_PORT_UNREACHABLE",))
    assert cluster.readiness("n1") == ""
    cluster.block()
    assert (cluster.run(3), cluster.alarms()) == (["n1", successor], {})


def test_a_node_that_cannot_report_its_own_blocked_port_does_not_take_over():
    cluster = Cluster(5, mute=["n2"])
    cluster.block("n1", "n2")
    assert cluster.run(7) == ["n1", "n3"]


def test_a_minority_or_a_brief_failure_causes_no_handover():
    cluster = Cluster()
    cluster.block("n1")
    cluster.run(2)
    cluster.closed = {("n2", "n1")}
    assert (cluster.run(7), cluster.alarms()) == (["n1"], {})


@pytest.mark.parametrize(("blocked", "successor"), [(["n2"], "n3"), (["n1", "n2", "n3"], "n2")])
def test_blocked_ports_do_not_prevent_a_handover_for_a_slow_disk(blocked, successor):
    cluster = Cluster()
    cluster.block(*blocked)
    assert cluster.run(7) == ["n1"]
    cluster.sync_ms["n1"] = 400
    assert cluster.run(7) == ["n1", successor]


# Clocks


@pytest.mark.parametrize("ahead_ms", [DAYS_MS, -DAYS_MS, 61_000, -NOON_MS - DAYS_MS, 2**50])
def test_a_majority_overrules_a_wrong_clock_from_its_first_reading(ahead_ms):
    cluster = Cluster()
    cluster.ahead_ms["n1"] = ahead_ms
    for seconds in 0, 2:
        assert cluster.run(seconds) == ["n1"]
        assert [cluster.error_ms(name) for name in cluster.nodes] == pytest.approx([0] * 3, abs=1)
        assert cluster.alarms() == {"n1": ("CLOCK_WRONG",)}
    cluster.ahead_ms["n1"] = 0
    assert (cluster.error_ms("n1"), cluster.alarms()) == (0, {})


@pytest.mark.parametrize(
    "ahead_ms",
    [
        (DAYS_MS,),
        (DAYS_MS, 0),
        (59_000, 0, 0),
        (0, 50_000, 100_000),
        (DAYS_MS, 0, -DAYS_MS),
        (DAYS_MS, DAYS_MS, DAYS_MS),
        (DAYS_MS, 0, 0, -DAYS_MS, -DAYS_MS),
    ],
)
def test_without_a_majority_against_it_each_clock_stays_in_use(ahead_ms):
    cluster = Cluster(len(ahead_ms))
    cluster.ahead_ms = dict(zip(cluster.nodes, ahead_ms, strict=True))
    cluster.run(2)
    assert (tuple(map(cluster.error_ms, cluster.nodes)), cluster.alarms()) == (ahead_ms, {})


def test_a_new_node_learns_the_time_before_it_has_joined():
    replica = RaftCluster(["n1", "n2", "n3"], ReplicaSettings()).nodes["n1"].up()
    stamp = {"type": "vitals", "term": 0, "boot": 1, "number": 1}
    report = {"wall_ms": NOON_MS, "sync_us": 0, "reached": [], "blocked": [], "callers": []}
    for peer in "n2", "n3":
        replica.receive(peer, stamp | report)
    assert not replica.own_join.follows
    assert replica.vitals.clock.correct(NOON_MS + DAYS_MS) == NOON_MS


def test_a_peer_that_is_down_still_counts():
    cluster = Cluster()
    cluster.kill("n3")
    cluster.run(5)
    cluster.ahead_ms["n1"] = DAYS_MS
    assert abs(cluster.error_ms("n1")) <= 1


def test_a_jump_of_the_monotonic_clock_does_not_overrule_a_correct_wall_clock():
    cluster = Cluster()
    node, clock = cluster.nodes["n1"], cluster["n1"].vitals.clock
    node.time_ms += DAYS_MS
    cluster.ahead_ms["n1"] = -DAYS_MS
    assert (cluster.alarms(), clock.is_checked(node.wall_ms())) == ({}, False)
    cluster.run(2)
    assert (cluster.alarms(), clock.is_checked(node.wall_ms())) == ({}, True)


def test_a_node_that_hears_no_other_clock_stops_waiting_but_never_trusts_its_own():
    clock, hand = majority_clock(3)
    checked = []
    for _ in range(3):
        hand[0] += 20
        clock.tick()
        checked.append((clock.is_checked(NOON_MS), clock.is_confirmed(NOON_MS)))
    assert checked == [(False, False), (False, False), (True, False)]
    assert (clock.reached_ms(NOON_MS + DAYS_MS, NOON_MS), clock.disputed_for_ms()) == (
        NOON_MS,
        None,
    )


def majority_clock(voters, *peers_ms, own="n1", own_ms=NOON_MS):
    """Return the clock of a node that has heard n2 and so on, and its monotonic time. The nodes l1
    and l2 are learners, and l2 agrees with this node."""
    members = [Member(f"n{n + 1}", "", "") for n in range(voters)]
    members += [Member(name, "", "", learner=True) for name in ("l1", "l2")]
    hand = [0.0]
    clock = MajorityClock(Electorate(own, membership(0, members)), lambda: hand[0])
    clock.heard("l2", own_ms, own_ms)
    for number, peer_ms in enumerate(peers_ms, 2):
        clock.heard(f"n{number}", peer_ms, own_ms)
    return clock, hand


@pytest.mark.parametrize(
    ("voters", "days", "reached", "is_confirmed"),
    [
        (1, [40], 40, True),
        (2, [40, 40], 40, True),  # a long outage
        (2, [40, 1], 1, False),
        (2, [1, 40], 1, False),
        (2, [1, -40], 0, False),
        (2, [-40, 1], 0, False),
        (2, [-2, -1], -1, False),  # the log is ahead of every clock
        (3, [40], 0, False),
        (3, [40, 1], 1, False),  # the third voter is down
        (3, [40, 40], 40, True),
        (3, [40, 1, 1], 1, True),
        (3, [40, 20, 1], 1, False),
        (5, [40, 40], 0, False),
        (5, [40, 40, 1], 1, False),
        (5, [40, 40, 1, 1], 1, False),
        (5, [40, 40, 1, 1, 1], 1, True),
        (5, [-40, 40, 1, 1, 1], 1, True),
    ],
)
def test_the_time_that_lasts(voters, days, reached, is_confirmed):
    """The clocks are so many days ahead of the last entry. The first is the node's own."""
    own_ms, *peers_ms = [NOON_MS + one * DAY_MS for one in days]
    clock, _ = majority_clock(voters, *peers_ms, own_ms=own_ms)
    assert clock.reached_ms(own_ms, NOON_MS) == NOON_MS + reached * DAY_MS
    assert clock.is_confirmed(own_ms) == is_confirmed
    is_disputed = not is_confirmed and 2 * len(days) > voters
    assert clock.disputed_for_ms() == (0 if is_disputed else None)


@pytest.mark.parametrize("voters", [2, 3, 5])
def test_one_right_clock_keeps_the_time_between_the_log_and_the_present(voters):
    now_ms = NOON_MS + DAY_MS
    clocks = [0, now_ms - DAYS_MS, now_ms, now_ms + DAYS_MS]
    for heard in range(1, voters + 1):
        for times in itertools.product(clocks, repeat=heard):
            if now_ms in times and all(
                2 * times.count(one) <= voters for one in {*times} - {now_ms}
            ):
                clock, _ = majority_clock(voters, *times[1:], own_ms=times[0])
                assert NOON_MS <= clock.reached_ms(times[0], NOON_MS) <= now_ms, times


def test_a_learner_needs_a_majority_of_the_voters():
    ahead_ms = NOON_MS + DAYS_MS
    clock, _ = majority_clock(3, ahead_ms, own="l1", own_ms=ahead_ms)
    assert (clock.is_confirmed(ahead_ms), clock.reached_ms(ahead_ms, NOON_MS)) == (False, NOON_MS)
    clock.heard("n3", ahead_ms, ahead_ms)
    assert (clock.is_confirmed(ahead_ms), clock.reached_ms(ahead_ms, NOON_MS)) == (True, ahead_ms)


def test_a_new_cluster_starts_at_its_earliest_clock():
    assert majority_clock(3)[0].reached_ms(NOON_MS, 0) == NOON_MS


@pytest.mark.parametrize(
    ("days", "expected"), [([0, 40], 40), ([40, 0], 0), ([0, 40, 0], 0), ([40, 0, 0], 0)]
)
def test_a_follower_knows_the_time_of_its_leader(days, expected):
    own_ms, *peers_ms = [NOON_MS + one * DAY_MS for one in days]
    clock, _ = majority_clock(3, *peers_ms, own_ms=own_ms)
    assert clock.time_of("n2", own_ms) == NOON_MS + expected * DAY_MS
    assert clock.time_of(None, own_ms) == 0


def test_a_dispute_lasts_until_a_majority_agrees():
    clock, hand = majority_clock(3, NOON_MS + DAYS_MS)
    hand[0] = 5
    clock.heard("n2", NOON_MS + DAYS_MS + 5_000, NOON_MS + 5_000)
    assert clock.disputed_for_ms() == 5_000
    clock.heard("n3", NOON_MS + 5_000, NOON_MS + 5_000)
    assert clock.disputed_for_ms() is None
