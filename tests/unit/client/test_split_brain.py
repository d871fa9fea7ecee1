"""The comparison of histories, on states of nodes that are hard to hold still in a real cluster."""

from __future__ import annotations

from typing import Any

import pytest

from coord.client.cluster import LIST_MEMBERS
from coord.client.diagnosis.split_brain import Comparison, Survey
from coord.client.transport.errors import (
    NoLeaderError,
    PermissionDeniedError,
    UnauthenticatedError,
    UnavailableError,
)
from coord.pb import cluster_pb2 as pb

Status = pb.NodeStatusResponse
NO_QUORUM = NoLeaderError("no leader", "NO_LEADER")


def node(
    name: str, leader: str, term: int, index: int, members: str = "abc", role: str = "", **more: Any
) -> Status:
    """Return the status of a node whose address is its name."""
    member = pb.MemberStatus(
        id=name,
        address=more.pop("address", name),
        role=role or ("leader" if leader == name else "follower"),
        term=term,
        commit_index=index,
        applied_index=index,
    )
    fields = {"cluster_id": "prod", "log_last_index": index, **more}
    return Status(member=member, leader=leader, member_addresses=list(members), **fields)


async def compare(nodes: dict[str, Any], reads: dict[str, Exception] | None = None) -> Comparison:
    """`nodes` has each node's status, error, or successive statuses. `reads` has the errors of
    linearizable reads."""
    left = {name: list(one) if isinstance(one, list) else [one] for name, one in nodes.items()}

    async def call(address: str, method: Any) -> Any:
        if method is LIST_MEMBERS:
            answer = (reads or {}).get(address, pb.MembersResponse())
        else:
            answers = left.get(address, [UnavailableError("refused", "UNREACHABLE")])
            answer = answers.pop(0) if len(answers) > 1 else answers[0]
        if isinstance(answer, Exception):
            raise answer
        return answer

    return await Survey(call, "prod").compare(nodes)


def groups(found: Comparison) -> list[str]:
    return sorted("".join(sorted(one.nodes)) for one in found.histories)


MAJORITY = {"b": node("b", "b", 3, 50), "c": node("c", "b", 3, 50)}
STALE_LEADER = node("a", "a", 2, 40)
CASES: dict[str, tuple[dict[str, Any], list[str]]] = {
    "a deposed leader that forwards the read": (
        {"a": [STALE_LEADER, STALE_LEADER, node("a", "b", 3, 50)], **MAJORITY},
        ["abc"],
    ),
    "a deposed leader that is elected again": (
        {"a": [STALE_LEADER, STALE_LEADER, node("a", "a", 4, 51)], **MAJORITY},
        ["abc"],
    ),
    "a leader that answered before the latest commit": (
        {"b": [node("b", "b", 3, 40), node("b", "b", 3, 50)], "c": MAJORITY["c"]},
        ["bc"],
    ),
    "a removed node with a later term": (
        {"d": node("d", "", 9, 20, "dxy", "candidate"), **MAJORITY},
        ["bcd"],
    ),
    "an empty node": ({"a": node("a", "", 0, 0, "a", "learner"), **MAJORITY}, ["bc"]),
    "another cluster ID": ({"a": node("a", "a", 1, 5, "a", cluster_id="x"), **MAJORITY}, ["bc"]),
    "two addresses of one node": ({"z": MAJORITY["b"], **MAJORITY}, ["bcz"]),
    "a restored node that has no epoch yet": (
        {"a": node("a", "", 0, 9, on_hold=True), "b": node("b", "", 7, 9, epoch="e")},
        ["ab"],
    ),
    "a second leader of an earlier term": (
        {"a": node("a", "a", 1, 99, "a"), **MAJORITY},
        ["a", "bc"],
    ),
    "a second leader of the same term": (
        {"a": node("a", "a", 3, 50, "a"), **MAJORITY},
        ["a", "bc"],
    ),
    "a second leader of a later term": ({"a": node("a", "a", 9, 50, "a"), **MAJORITY}, ["a", "bc"]),
    "a second leader of the same name": (
        {"z": node("b", "b", 3, 50, "z", address="z"), **MAJORITY},
        ["bc", "z"],
    ),
    "a second cluster, and a first without a leader": (
        {"a": node("a", "a", 1, 5, "a"), "b": node("b", "", 3, 50), "c": node("c", "", 1, 4)},
        ["a", "bc"],
    ),
    "a node from before a restore": (
        {"a": node("a", "", 3, 50), "b": node("b", "", 7, 9, epoch="e")},
        ["a", "b"],
    ),
    "two restores": (
        {"a": node("a", "", 7, 9, epoch="d"), "b": node("b", "", 7, 9, epoch="e")},
        ["a", "b"],
    ),
}


@pytest.mark.parametrize("name", CASES)
async def test_addresses_are_grouped_by_history(name: str) -> None:
    nodes, expected = CASES[name]
    assert groups(await compare(nodes)) == expected


async def test_a_leader_that_a_partition_has_deposed_is_no_second_history() -> None:
    found = await compare({"a": STALE_LEADER, **MAJORITY}, {"a": NO_QUORUM})
    assert (groups(found), found.unreachable, found.denied) == (["abc"], (), ())


async def test_addresses_that_cannot_be_compared_are_listed() -> None:
    denied = PermissionDeniedError("denied", "PERMISSION_DENIED")
    found = await compare(MAJORITY, {"b": denied})
    assert (found.unreachable, found.denied) == (("a",), ()), "no suspicion, so no read"
    found = await compare({"a": node("a", "a", 1, 5, "a"), **MAJORITY}, {"a": denied})
    assert (groups(found), found.denied) == (["abc"], ("a",))
    found = await compare({"a": UnauthenticatedError("unknown", "UNAUTHENTICATED"), **MAJORITY})
    assert (groups(found), found.denied) == (["bc"], ("a",))
