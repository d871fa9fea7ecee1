"""Which nodes connect after a restore, and which epoch an empty node adopts."""

from __future__ import annotations

import itertools
from dataclasses import replace

import pytest

from coord.replication.epoch import (
    epoch_of,
    lineage_of,
    may_adopt,
    mismatch,
    restored_incarnation,
)
from coord.replication.membership import membership
from coord.replication.peers.frames import pack, unpack
from coord.replication.peers.handshake import Hello, RefusedError, decode_hello, encode_hello
from coord.replication.port import Member
from coord.replication.raft.membership.join_rules import Facts, Wait, decide
from coord.storage.wal import JoinState, Standing

EMPTY = JoinState(7, Standing.SILENT)
OLD = JoinState(8, Standing.VOTES)


def restored(origin: str, wall_ms: int, random: int) -> JoinState:
    return JoinState(restored_incarnation(wall_ms, random), Standing.SILENT, origin=origin)


def founder(own: JoinState, other: JoinState) -> JoinState:
    founders = (("n1", own.incarnation), ("n2", other.incarnation))
    return replace(own, founders=founders, epoch=epoch_of(own.origin, founders))


SLOW = restored("aa", 1_000, 2)
FIRST = founder(restored("aa", 1_000, 1), SLOW)
AGAIN = restored("aa", 5_000, 1)
SECOND = founder(restored("aa", 9_000, 1), restored("aa", 9_000, 2))
NODES = {
    "empty": EMPTY,
    "old": OLD,
    "founder": FIRST,
    "slow founder": SLOW,
    "added later": replace(EMPTY, epoch=FIRST.epoch),
    "restored again": AGAIN,
    "other file": restored("bb", 1_000, 2),
    "second restore": SECOND,
}


def test_only_nodes_of_one_restore_connect() -> None:
    connected = set()
    for (a, one), (b, other) in itertools.permutations(NODES.items(), 2):
        if not mismatch(a, lineage_of(one), b, lineage_of(other)):
            connected.add((a, b))
    pairs = {
        ("empty", "old"),
        ("founder", "slow founder"),
        ("founder", "added later"),
        ("slow founder", "restored again"),  # neither has taken part in anything
    }
    assert connected == pairs | {(b, a) for a, b in pairs}


def test_only_an_empty_node_adopts_an_epoch_and_it_keeps_the_latest() -> None:
    assert [name for name, one in NODES.items() if may_adopt(one, FIRST.epoch)] == ["empty"]
    later = NODES["added later"]
    assert may_adopt(later, SECOND.epoch)
    assert not may_adopt(replace(later, standing=Standing.FOLLOWS), SECOND.epoch)
    assert not may_adopt(replace(EMPTY, epoch=SECOND.epoch), FIRST.epoch)


def test_a_restored_node_does_not_follow_a_cluster_that_it_did_not_found() -> None:
    members = membership(0, [Member(f"n{i}", "", "") for i in (1, 2, 3)])
    voting = Facts(1, False, True, 5, FIRST.founders, members)
    assert isinstance(decide("n3", AGAIN, True, members, {"n1": voting, "n2": voting}), Wait)


def test_released_builds_see_a_restored_node_as_one_of_another_cluster() -> None:
    plain = Hello("coord", "n1", "n2", 1)
    hello = replace(plain, lineage=lineage_of(FIRST))
    assert decode_hello(memoryview(encode_hello(hello))) == hello
    assert unpack(memoryview(encode_hello(hello)))["cluster"] != "coord"
    assert unpack(memoryview(encode_hello(plain)))["cluster"] == "coord"


@pytest.mark.parametrize("lineage", [None, [], ["\x1b", "", 0, []], ["", "", 0, ["x"]]])
def test_a_malformed_lineage_is_refused(lineage: object) -> None:
    fields = unpack(memoryview(encode_hello(Hello("coord", "n1", "n2", 1))))
    with pytest.raises(RefusedError, match="lineage is invalid"):
        decode_hello(memoryview(pack({**fields, "lineage": lineage})))
