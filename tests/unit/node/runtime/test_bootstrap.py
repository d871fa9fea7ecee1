"""The token of the first administrator: who sends it, when, and that nobody sends it twice."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from coord.core.base.levels import LOWEST_LEVEL
from coord.node.runtime import bootstrap
from coord.node.runtime.bootstrap import FirstToken
from tests.support.waiting import eventually


class Cluster:
    """What a node sees. Tokens that are sent become known, unless `broken`."""

    def __init__(self) -> None:
        self.state: Any = SimpleNamespace(level=LOWEST_LEVEL)
        self.known: set[bytes] = set()
        self.sent: list[bytes] = []
        self.broken = False

    async def send(self, secret_hash: bytes) -> bool:
        self.sent.append(secret_hash)
        if not self.broken:
            self.known.add(secret_hash)
        return not self.broken


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    made = Cluster()
    monkeypatch.setattr(bootstrap, "knows_secret", lambda _, secret: secret in made.known)
    monkeypatch.setattr(bootstrap, "_WAIT_S", 0.02)
    return made


def seen(*, leads: bool = False, leader: str | None = "n1") -> Any:
    return SimpleNamespace(is_leader=leads, leader_id=leader)


async def test_the_leader_sends_it_once(cluster: Cluster) -> None:
    part = FirstToken(b"one", lambda: cluster.state, cluster.send)
    part.on_leader_change(seen(leader=None))
    part.on_applied(())
    assert cluster.sent == []
    part.on_leader_change(seen(leads=True))
    await eventually(lambda: cluster.sent == [b"one"])
    part.on_leader_change(seen())
    part.on_leader_change(seen(leads=True))
    part.on_applied(())
    await asyncio.sleep(0)
    assert cluster.sent == [b"one"]


async def test_it_waits_for_the_feature_level(cluster: Cluster) -> None:
    cluster.state.level = LOWEST_LEVEL - 1
    part = FirstToken(b"one", lambda: cluster.state, cluster.send)
    part.on_leader_change(seen(leads=True))
    await asyncio.sleep(0)
    assert cluster.sent == []
    cluster.state.level = LOWEST_LEVEL
    part.on_applied(())
    await eventually(lambda: cluster.sent == [b"one"])


async def test_a_follower_sends_only_what_the_leader_has_not(cluster: Cluster) -> None:
    same, other = (FirstToken(one, lambda: cluster.state, cluster.send) for one in (b"1", b"2"))
    for part in (same, other):
        part.on_leader_change(seen())
    cluster.known.add(b"1")  # the leader has the same one in its settings
    await eventually(lambda: cluster.sent == [b"2"])


async def test_it_is_sent_again_until_it_is_known(cluster: Cluster) -> None:
    cluster.broken = True
    part = FirstToken(b"one", lambda: cluster.state, cluster.send)
    part.on_leader_change(seen(leads=True))
    await eventually(lambda: len(cluster.sent) == 3)
    part.end_waits(RuntimeError("the node stops"))
    await asyncio.sleep(0)
    count = len(cluster.sent)
    part.on_applied(())
    await asyncio.sleep(0)
    assert len(cluster.sent) == count
