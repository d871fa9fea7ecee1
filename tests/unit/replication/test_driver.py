"""When the driver ticks a replica, and when it lets it apply entries."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from unittest.mock import Mock

import pytest

from coord.replication.election import ElectionTimes
from coord.replication.entry_kinds import REGULAR
from coord.replication.host.callers import Callers
from coord.replication.host.driver import ReplicaDriver
from coord.replication.host.responsive_clock import ResponsiveClock
from coord.replication.settings import ReplicaSettings
from tests.support.replica_world import ReplicaWorld
from tests.support.waiting import eventually


class Driven(ReplicaWorld):
    """A follower of n2 with a driver. While it is idle, no tick comes within a test."""

    def __init__(self, heartbeat_s: float = 0.1, tick_s: float = 0.0) -> None:
        times = ElectionTimes(min_s=4_000, max_s=5_000)
        settings = ReplicaSettings(heartbeat_s, idle_heartbeat_s=1_000, election=times)
        super().__init__(term=1, settings=settings)
        self.append("n2", 1)
        problems = Mock()
        self.ticks = problems.look_at
        clock = ResponsiveClock(time.monotonic, 1.0)
        self.driver = ReplicaDriver(clock, tick_s, Callers(), problems, self.failed, Mock())
        self.driver.attach(self.replica, Mock())


@pytest.fixture
async def world() -> AsyncIterator[Driven]:
    made = Driven()
    yield made
    made.driver.detach()
    assert not made.caught


async def some_turns() -> None:
    for _ in range(20):
        await asyncio.sleep(0)


async def test_an_idle_follower_rests_until_it_loses_its_leader(world: Driven) -> None:
    world.driver.start_ticking()
    await some_turns()
    assert world.ticks.call_count == 1
    world.driver.on_disconnected("n2")
    world.time += 0.2
    await eventually(lambda: world.take("pre_vote"))


async def test_nobody_rests_if_heartbeats_are_as_rare_anyway() -> None:
    world = Driven(heartbeat_s=1_000, tick_s=0.001)
    world.driver.start_ticking()
    await eventually(lambda: world.ticks.call_count > 2)
    world.driver.detach()


async def test_a_follower_acknowledges_before_it_applies(world: Driven) -> None:
    world.append("n2", 1, [1, REGULAR + b"a"], [1, REGULAR + b"b"], commit=2)
    world.driver.on_connected("n3")  # any input
    await some_turns()
    assert not world.results
    world.outbox.clear()
    world.driver.on_synced(len(world.operations))
    assert world.take("ack")
    await eventually(lambda: world.results)


def test_a_follower_whose_leader_falls_silent_is_not_idle() -> None:
    follower = ReplicaWorld(term=1)
    follower.append("n2", 1)
    assert follower.replica.is_idle
    follower.time += 0.3
    assert not follower.replica.is_idle


def test_a_leader_is_idle_once_all_followers_were_told_everything() -> None:
    leader = ReplicaWorld()
    leader.lead()
    leader.sync()
    for peer in leader.peers:
        leader.deliver(peer, "ack", 1, append=1, next=3, success=True, reset=False, read=0)
        assert not leader.replica.is_idle
    leader.tick()
    assert leader.replica.is_idle
    leader.replica.propose(b"x")
    assert not leader.replica.is_idle
