"""How a running node comes to its feature level, and what it refuses before."""

from __future__ import annotations

from collections.abc import Mapping

import grpc
import pytest

from coord.core.base.levels import HIGHEST_LEVEL, LOWEST_LEVEL
from coord.node.codec.kinds import KIND_LEVEL, CommandKind
from coord.pb import cluster_pb2 as pb
from coord.replication.host.local import LocalReplicator
from coord.replication.port import Role
from tests.support.rpc import LocalNode, local_node, refused
from tests.support.waiting import eventually


async def level_of(node: LocalNode) -> int:
    return int((await node.stubs.cluster.GetLevel(pb.GetLevelRequest())).level)


def members_support(
    monkeypatch: pytest.MonkeyPatch, node: LocalNode, levels: Mapping[str, int | None]
) -> None:
    kind = type(node.replicator)
    monkeypatch.setattr(kind, "member_levels", property(lambda _: dict(levels)))


async def test_a_new_cluster_begins_at_the_highest_level() -> None:
    async with local_node() as node:
        assert await level_of(node) == HIGHEST_LEVEL


async def test_nothing_is_served_before_the_first_raise(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(LocalReplicator, "has_unapplied_data", True)
    async with local_node(leader_wait_ms=50) as node:
        before = node.log_index()
        for call in (node.stubs.open_session(), level_of(node)):
            code, reason, _, _ = await refused(call)
            assert (code, reason) == (grpc.StatusCode.UNAVAILABLE, "NO_LEADER")
        assert node.log_index() == before
        monkeypatch.undo()
        await eventually(lambda: node.server.leadership.is_ready_leader)
        assert await level_of(node) == HIGHEST_LEVEL


async def test_a_cluster_with_data_stays_at_its_level_until_it_is_raised(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with local_node(level=LOWEST_LEVEL) as node:
        await node.stubs.open_session()
        node.replicator.set_role(Role.FOLLOWER)
        members_support(monkeypatch, node, {"n1": HIGHEST_LEVEL})
        node.replicator.set_role(Role.LEADER)
        await node.stubs.open_session()
        assert await level_of(node) == LOWEST_LEVEL
        answer = await node.stubs.cluster.RaiseLevel(pb.RaiseLevelRequest())
        assert (answer.level, answer.highest) == (HIGHEST_LEVEL, HIGHEST_LEVEL)
        assert [(one.id, one.highest, one.known) for one in answer.members] == [
            ("n1", HIGHEST_LEVEL, True)
        ]


@pytest.mark.parametrize(("found", "said"), [(None, "n1 is not connected"), (14, "n1 supports 14")])
async def test_raising_is_refused_while_a_member_is_behind(
    monkeypatch: pytest.MonkeyPatch, found: int | None, said: str
) -> None:
    async with local_node(level=LOWEST_LEVEL) as node:
        await level_of(node)
        members_support(monkeypatch, node, {"n1": found})
        before = node.log_index()
        code, reason, metadata, message = await refused(
            node.stubs.cluster.RaiseLevel(pb.RaiseLevelRequest(level=HIGHEST_LEVEL))
        )
        assert (code, reason) == (grpc.StatusCode.FAILED_PRECONDITION, "MEMBERS_BEHIND")
        assert said in message
        assert metadata["level"] == str(HIGHEST_LEVEL)
        assert node.log_index() == before


async def test_a_level_that_no_build_has_is_refused() -> None:
    async with local_node() as node:
        _, reason, _, message = await refused(
            node.stubs.cluster.RaiseLevel(pb.RaiseLevelRequest(level=HIGHEST_LEVEL + 1))
        )
        assert reason == "INVALID_ARGUMENT"
        assert f"up to {HIGHEST_LEVEL}" in message


async def test_raising_again_changes_nothing() -> None:
    async with local_node() as node:
        await node.stubs.cluster.RaiseLevel(pb.RaiseLevelRequest())
        before = node.log_index()
        again = await node.stubs.cluster.RaiseLevel(pb.RaiseLevelRequest(level=1))
        assert again.level == HIGHEST_LEVEL
        assert node.log_index() == before


async def test_a_command_of_a_later_level_is_refused_before_it_is_logged(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(
        "coord.node.rpc.services.context.KIND_LEVEL",
        {**KIND_LEVEL, CommandKind.OPEN_SESSION: HIGHEST_LEVEL},
    )
    async with local_node(level=LOWEST_LEVEL) as node:
        code, reason, metadata, message = await refused(node.stubs.open_session())
        assert (code, reason) == (grpc.StatusCode.FAILED_PRECONDITION, "LEVEL_TOO_LOW")
        assert metadata["needed"] == str(HIGHEST_LEVEL)
        assert "coord cluster level raise" in message
