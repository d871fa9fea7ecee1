"""Which unknown callers a node talks to, and for how long."""

from __future__ import annotations

from dataclasses import replace

import pytest
import structlog

from coord.replication.epoch import Lineage
from coord.replication.forward_keys import ForwardKeys
from coord.replication.membership import MAX_MEMBERS, encode_members
from coord.replication.peers.handshake import Hello, RefusedError, decode_hello, encode_hello
from coord.replication.peers.tls import PeerSecurity
from coord.replication.port import AddLearner, Member, MembershipRefusedError, Remove, Role
from coord.security.node_certificates import NodeCertificates
from coord.storage.wal import JoinState, Standing
from tests.support.replica_world import ReplicaWorld
from tests.support.replication import members_of
from tests.support.secure_nodes import Certificates
from tests.support.transports import Node
from tests.support.waiting import eventually

RESTORED = Lineage("0123abc")


def elect(world):
    world.tick(5.0)
    world.deliver("n2", "pre_vote_reply", 0, wanted=1, granted=True)
    world.sync()
    world.deliver("n2", "vote", 1)
    world.sync()
    assert world.replica.role is Role.LEADER


def test_a_node_keeps_only_the_guest_that_leads():
    world = ReplicaWorld()
    for guest in ("n4", "n5"):
        world.replica.called(guest, f"{guest}:1")
    assert set(world.known) == {"n2", "n3", "n4", "n5"}
    world.append("n4", 3)
    assert set(world.known) == {"n2", "n3", "n4"}
    world.replica.called("n5", "n5:1")
    assert "n5" not in world.known
    world.tick(1.0)  # the leader has fallen silent
    world.replica.called("n5", "n5:1")
    assert "n5" in world.known


def test_a_leader_has_no_guests():
    world = ReplicaWorld()
    world.replica.called("n4", "n4:1")
    elect(world)
    world.replica.called("n5", "n5:1")
    assert set(world.known) == {"n2", "n3"}


def test_a_sole_voter_has_no_guests_before_it_leads():
    world = ReplicaWorld(size=1)
    world.replica.called("n2", "n2:1")
    assert not world.replica.known_peers.addresses


def test_the_vote_of_a_guest_does_not_count():
    world = ReplicaWorld()
    world.replica.called("n4", "n4:1")
    world.tick(5.0)
    world.deliver("n4", "pre_vote_reply", 0, wanted=1, granted=True)
    assert world.replica.engine.term == 0
    world.deliver("n2", "pre_vote_reply", 0, wanted=1, granted=True)
    world.sync()
    world.deliver("n4", "vote", 1)
    assert world.replica.role is Role.CANDIDATE


def test_the_oldest_guest_makes_way():
    world = ReplicaWorld()
    callers = [f"g{number}" for number in range(MAX_MEMBERS + 3)]
    for guest in callers:
        world.replica.called(guest, f"{guest}:1")
    assert set(world.known) == {"n2", "n3", *callers[3:]}


def test_a_member_that_has_moved_is_dialled_at_its_new_address():
    """The sender's list has a lower index than this node's, which is from a leader that lost."""
    world = ReplicaWorld()
    stale = b"\x02" + encode_members(members_of("n1", "n2", "n3"))
    world.append("n3", 1, [1, b"\x01"], [1, b"\x01"], [1, stale])
    assert world.replica.electorate.membership.index == 4
    world.tick(1.0)
    moved = (*members_of("n1"), Member("n2", "elsewhere:1", "elsewhere:2"), *members_of("n3"))
    world.deliver("n2", "members", 2, index=3, members=encode_members(moved), committed=False)
    assert world.known["n2"] == "elsewhere:1"


def test_the_list_of_a_deposed_leader_moves_no_other_member():
    world = ReplicaWorld()
    stale = (*members_of("n1", "n2"), Member("n3", "gone:1", "gone:2"))
    world.deliver("n2", "members", 0, index=100, members=encode_members(stale), committed=False)
    assert world.replica.known_peers.addresses["n3"] == "n3:1"


def test_a_move_that_is_heard_under_a_leader_counts_once_that_leader_is_gone():
    world = ReplicaWorld()
    world.append("n3", 1)
    moved = (*members_of("n1"), Member("n2", "elsewhere:1", "elsewhere:2"), *members_of("n3"))
    world.deliver("n2", "members", 1, index=3, members=encode_members(moved), committed=False)
    assert world.replica.known_peers.addresses["n2"] == "n2:1"
    world.tick(1.0)
    assert world.known["n2"] == "elsewhere:1"


def test_a_leader_that_lacks_an_address_does_not_write_that_into_the_log():
    founders = (("n1", 1), ("n2", 2), ("n3", 3))
    own = JoinState(1, Standing.VOTES, founders)
    world = ReplicaWorld(members=members_of("n1", "n2"), join_state=own)
    elect(world)
    world.deliver("n2", "ack", 1, append=1, next=3, success=True, reset=False, read=0)
    with pytest.raises(MembershipRefusedError, match="no address for n3"):
        world.replica.change_members(AddLearner(*members_of("n4")))
    world.replica.change_members(Remove("n3"))
    assert world.replica.electorate.membership.ids == ("n1", "n2")


@pytest.mark.parametrize(
    ("caller", "callee", "is_reported"),
    [
        ({}, {}, True),
        ({"history_id": "aa"}, {"history_id": "aa"}, True),
        ({"history_id": "aa"}, {}, True),
        ({"history_id": "aa"}, {"history_id": "bb"}, False),
        ({"is_new": True}, {}, False),
        ({"lineage": RESTORED}, {}, False),
        ({"lineage": RESTORED}, {"is_new": True}, True),
        ({}, {"is_new": True, "lineage": Lineage(origin="0f")}, False),
    ],
)
async def test_only_callers_with_the_same_history_are_reported(caller, callee, is_reported):
    async with Node("a") as a, Node("b") as b:
        a.run, b.run = replace(a.run, address=a.address, **caller), replace(b.run, **callee)
        with structlog.testing.capture_logs() as lines:
            a.transport.set_peers({"b": b.address})
            await eventually(lambda: any(one["event"] == "peer_refused_us" for one in lines))
        assert set(b.calls) == ({("a", a.address)} if is_reported else set())


@pytest.mark.parametrize("certified", ["a", "someone else", "a, by another CA"])
async def test_with_tls_a_caller_needs_its_own_certificate_of_this_cluster(tmp_path, certified):
    ours = Certificates.create("c")

    def security(certificates, node_id):
        directory = certificates.write(
            tmp_path / node_id, node_id, roots=ours.authority.pem + certificates.authority.pem
        )
        return PeerSecurity(NodeCertificates(directory, "c", node_id), ForwardKeys())

    issuer = Certificates.create("c") if "CA" in certified else ours
    shown = security(issuer, "z" if certified == "someone else" else "a")
    async with Node("a", security=shown) as a, Node("b", security=security(ours, "b")) as b:
        a.run = replace(a.run, address=a.address)
        refusals = {"peer_refused", "peer_handshake_failed"}
        with structlog.testing.capture_logs() as lines:
            a.transport.set_peers({"b": b.address})
            await eventually(lambda: any(one["event"] in refusals for one in lines))
        assert bool(b.calls) is (certified == "a")


@pytest.mark.parametrize("fields", [{"address": "no port"}, {"address": "a:1", "history_id": "?"}])
def test_a_malformed_address_or_hash_is_refused(fields):
    payload = encode_hello(Hello("c", "a", "b", 1, **fields))
    with pytest.raises(RefusedError, match="is invalid"):
        decode_hello(memoryview(payload))
