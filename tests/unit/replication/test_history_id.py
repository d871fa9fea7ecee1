"""How a node gets its history ID, and that it acts on nothing from another history."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
import structlog

from chaos.sim.disk import SimDisk
from coord.core.base.levels import DRAWN_ID_LEVEL
from coord.replication.epoch import hash_of_founders
from coord.replication.membership import encode_members
from coord.replication.messages import InvalidMessageError, OtherHistoryError
from coord.replication.port import Role
from coord.replication.settings import ReplicaSettings
from coord.replication.storage.writes import StoreJoinState
from coord.storage.wal import JoinState, Standing, Vote, VoteFile
from tests.support.ports import free_port
from tests.support.replica_world import ReplicaWorld
from tests.support.replication import members_of
from tests.support.transports import Node, linked
from tests.support.waiting import eventually

FOUNDERS = (("n1", 1), ("n2", 2), ("n3", 3))
OURS, THEIRS = hash_of_founders(FOUNDERS), "0bad"
FOUNDER = JoinState(1, Standing.VOTES, FOUNDERS)
WITHOUT_ID = JoinState(9, Standing.VOTES)


def answer(world: ReplicaWorld, peer: str, term: int, **fields: Any) -> None:
    asked = [sent["nonce"] for _, sent in world.outbox if sent["type"] == "introduce"]
    values = {
        "nonce": asked[0] if asked else 0,
        "members_index": 0,
        "members": encode_members(members_of("n1", "n2", "n3")),
        "incarnation": 7,
        "virgin": False,
        "votes": True,
        "founders": [],
        "admits": False,
    }
    world.deliver(peer, "introduction", term, **values | fields)


def append(world: ReplicaWorld, peer: str, term: int, **fields: Any) -> None:
    numbers = {"prev_index": 1, "prev_term": 0, "commit": 1, "append": 1, "read": 0}
    world.deliver(peer, "append", term, entries=[[term, b"\x00a"]], **numbers, **fields)


def leader_without_id(level: int = DRAWN_ID_LEVEL) -> ReplicaWorld:
    settings = ReplicaSettings(drawn_id_level=DRAWN_ID_LEVEL)
    world = ReplicaWorld(join_state=WITHOUT_ID, settings=settings)
    world.replica.context.levels.require(level)
    world.tick(5.0)
    world.deliver("n2", "pre_vote_reply", 0, wanted=1, granted=True)
    world.sync()
    world.deliver("n2", "vote", 1)
    world.sync()
    assert world.replica.role is Role.LEADER
    return world


def id_of(world: ReplicaWorld) -> str:
    return world.replica.own_run.history_id


def test_entries_of_another_history_have_no_effect():
    world = ReplicaWorld(join_state=FOUNDER)
    with pytest.raises(OtherHistoryError):
        append(world, "n2", 4, history=THEIRS)
    assert (world.replica.engine.term, world.replica.log.last_index) == (0, 1)
    append(world, "n2", 4, history=OURS)
    world.sync()
    assert [(sent["success"], sent["history"]) for _, sent in world.take("ack")] == [(True, OURS)]


def test_another_history_cannot_remove_a_node():
    world = ReplicaWorld(join_state=FOUNDER)
    notice = {"index": 9, "members": encode_members(members_of("n2", "n3")), "committed": True}
    with pytest.raises(OtherHistoryError):
        world.deliver("n2", "members", 1, history=THEIRS, **notice)
    assert world.replica.reconfiguration.is_adopted


@pytest.mark.parametrize("malformed", [7, "?", "a" * 65])
def test_a_malformed_id_is_not_stored(malformed):
    world = ReplicaWorld(join_state=WITHOUT_ID)
    with pytest.raises(InvalidMessageError, match="bad history"):
        append(world, "n2", 1, history=malformed)
    assert not id_of(world)


@pytest.mark.parametrize(
    "named", [{"history": OURS}, {"founders": [list(one) for one in FOUNDERS]}], ids=["new", "0.9"]
)
def test_an_empty_node_stores_the_id_of_the_leader_that_admits_it(named):
    world = ReplicaWorld(join_state=JoinState(9, Standing.SILENT))
    others = encode_members(members_of("n1", "n3", "n8"))
    answer(world, "n3", 9, history=THEIRS, members_index=50, members=others)
    assert (id_of(world), "n8" in world.known) == ("", True)
    answer(world, "n2", 5, admits=True, **named)
    # Without the founders: after a rollback, they would let this node vote before it has caught up.
    assert StoreJoinState(JoinState(9, Standing.FOLLOWS, history_id=OURS)) in world.operations
    assert "n8" not in world.known
    with pytest.raises(OtherHistoryError):
        append(world, "n3", 9, history=THEIRS)


def test_the_id_survives_a_restart():
    disk, vote = SimDisk(), Vote(3, join_state=JoinState(9, Standing.FOLLOWS, history_id=OURS))
    disk.mkdir("/d")
    VoteFile(disk, "/d/vote").store(vote)
    assert VoteFile(disk, "/d/vote").load() == vote


@pytest.mark.parametrize("standing", [Standing.FOLLOWS, Standing.VOTES])
def test_a_node_without_an_id_stores_that_of_its_leader_before_any_entry(standing):
    own = replace(WITHOUT_ID, standing=standing)
    world = ReplicaWorld(join_state=own, term=3)
    append(world, "n3", 2, history=THEIRS)  # from a deposed leader
    answer(world, "n3", 3, history=THEIRS)
    assert not id_of(world)
    world.operations.clear()
    append(world, "n2", 3, history=OURS)
    assert world.operations[0] == StoreJoinState(replace(own, history_id=OURS))
    assert world.replica.log.last_index == 2


def test_a_leader_draws_an_id_once_every_member_has_none_in_its_term():
    world = leader_without_id()
    answer(world, "n2", 1)
    answer(world, "n3", 0)  # n3 might still have led then
    world.outbox.clear()
    world.tick(0.01)
    assert not id_of(world)
    assert [peer for peer, _ in world.take("introduce")] == ["n3"]
    answer(world, "n3", 1)
    world.tick(0.01)
    assert id_of(world)
    assert StoreJoinState(replace(WITHOUT_ID, history_id=id_of(world))) in world.operations


def test_an_answer_under_another_member_list_does_not_count():
    """A member that has left since may have passed on its ID."""
    world = leader_without_id()
    answer(world, "n2", 1)
    answer(world, "n3", 1, members_index=1)
    world.tick(0.01)
    assert not id_of(world)


def test_a_leader_takes_the_id_that_an_earlier_one_drew():
    world = leader_without_id()
    answer(world, "n2", 1)
    answer(world, "n3", 1, history=OURS)
    world.tick(0.01)
    assert id_of(world) == OURS


def test_no_id_is_drawn_while_a_rollback_is_possible():
    world = leader_without_id(DRAWN_ID_LEVEL - 1)
    for peer in ("n2", "n3"):
        answer(world, peer, 1)
    world.tick(0.01)
    assert not id_of(world)


async def refusal_of(caller: Node, callee: Node) -> str:
    with structlog.testing.capture_logs() as lines:
        caller.transport.set_peers({callee.node_id: callee.address})
        await eventually(lambda: any(one["event"] == "peer_refused_us" for one in lines))
    return next(one["reason"] for one in lines if one["event"] == "peer_refused_us")


@pytest.mark.parametrize("is_member", [False, True])
async def test_a_node_of_another_history_is_refused_with_a_remedy(is_member):
    async with Node("a") as a, Node("b") as b:
        a.run, b.run = replace(a.run, history_id=OURS), replace(b.run, history_id=THEIRS)
        if is_member:
            b.transport.set_peers({"a": a.address})
        reason = await refusal_of(a, b)
        assert reason.startswith("OTHER_HISTORY")
        assert "move its data directory away" in reason
        assert a.events == b.events == a.refusals == b.calls == []


@pytest.mark.parametrize(
    ("caller", "callee", "is_believed"), [(OURS, OURS, True), ("", OURS, True), (OURS, "", False)]
)
async def test_the_members_in_a_refusal_must_be_of_the_same_history(caller, callee, is_believed):
    async with Node("a") as a, Node("b") as b:
        a.run, b.run = replace(a.run, history_id=caller), replace(b.run, history_id=callee)
        assert (await refusal_of(a, b)).startswith("UNKNOWN_NODE")
        assert bool(a.refusals) is is_believed


@pytest.mark.parametrize("is_namesake", [False, True])
async def test_nothing_is_sent_to_a_peer_that_does_not_check_histories(is_namesake):
    async with Node("a") as a, Node("b") as b:
        a.run = replace(a.run, history_id=OURS)
        b.transport.set_peers({"a": f"127.0.0.1:{free_port()}"})  # it accepts a, and never calls
        a.transport.set_peers({"b": b.address})
        await eventually(lambda: a.transport.connected("b"))
        async with Node("b") as caller:
            address = caller.address if is_namesake else b.address
            caller.run = replace(caller.run, history_id=THEIRS, address=address)
            await refusal_of(caller, a)
        assert a.transport.connected("b") is is_namesake
        assert a.transport.of_other_history == (() if is_namesake else ("b",))
        await linked(a, b)
        assert a.transport.of_other_history == ()


@pytest.mark.parametrize("joined", [OURS, THEIRS])
async def test_a_connection_from_before_the_node_had_an_id_is_checked_again(joined):
    async with Node("a") as a, Node("b") as b:
        a.run = replace(a.run, history_id=OURS)
        await linked(a, b)
        b.run = replace(b.run, history_id=joined)
        assert a.transport.send("b", "without an ID, as in 0.9.0")
        await eventually(lambda: b.messages or ("disconnected", "b") in a.events)
        assert bool(b.messages) is (joined == OURS)
