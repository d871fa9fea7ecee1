"""A node frees what its state drops, and the whole state once a snapshot has replaced it."""

from __future__ import annotations

import asyncio
import random
import sys
from collections.abc import AsyncIterator
from itertools import pairwise
from pathlib import Path

import pytest

from coord.client import Client, ResourceExhaustedError, TaskSpec
from coord.core.machine import Machine
from coord.core.state import State
from coord.node.runtime import disposal, state_quota
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.disposal import Disposal
from coord.node.runtime.state_machine import ReplicatedStateMachine
from tests.support.core_scenario import CoreScenario
from tests.support.cycles import without_collector
from tests.support.disk_nodes import DiskNodes
from tests.support.neighbors import neighbors
from tests.support.rpc import local_node
from tests.support.scenario_files import read_scenarios
from tests.support.waiting import eventually
from tests.unit.node.runtime.test_state_machine import chunks_of, entry

FILES = sorted((Path(__file__).parents[3] / "scenario" / "core").glob("*.txt"))


@pytest.fixture(autouse=True)
def short_period(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disposal, "_PERIOD_S", 0.001)


@pytest.fixture
async def freeing() -> AsyncIterator[Disposal]:
    found = Disposal()
    running = asyncio.create_task(found.run())
    yield found
    assert not running.done(), running.result()
    running.cancel()


class Witness:
    """One record of a state, which shows whether its table is still in memory."""

    def __init__(self, state: State) -> None:
        self.record = next(state.tasks.values())

    def is_freed(self) -> bool:
        alone = [object()]
        return sys.getrefcount(self.record) == sys.getrefcount(alone[0])


def replica_with(tasks: int, freeing: Disposal) -> ReplicatedStateMachine:
    replica = ReplicatedStateMachine(ClusterClock())
    freeing.watch(replica.machine)
    replica.on_loaded(freeing.watch)
    for index in range(tasks // 100):
        replica.apply(index + 1, 1, entry(700, *["q"] * 100))
    return replica


async def until_others_are_freed(freeing: Disposal) -> None:
    """Return once every state that is unused by now has been freed."""
    replica = replica_with(100, freeing)
    witness = Witness(replica.state)
    del replica
    await eventually(witness.is_freed)


class Unchecked(CoreScenario):
    """Skips the invariant checks, which would create extra states."""

    def _check(self, before: object) -> None:
        pass


@pytest.mark.slow
@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
async def test_no_scenario_leaves_a_cycle_behind(
    path: Path, freeing: Disposal, monkeypatch: pytest.MonkeyPatch
) -> None:
    build = Machine.__init__

    def watched(machine: Machine, *args, **options) -> None:
        build(machine, *args, **options)
        freeing.watch(machine)

    monkeypatch.setattr(Machine, "__init__", watched)
    with without_collector() as leaked:
        for scenario in read_scenarios(path):
            for share in (2, 1):  # most scenarios end with little work in progress
                run = Unchecked()
                for step in scenario.steps[: len(scenario.steps) // share]:
                    run.run(step.command)
                del run
        await until_others_are_freed(freeing)
        assert leaked() == set()


async def test_a_state_is_freed_only_after_its_last_reader(freeing: Disposal) -> None:
    replica = replica_with(1_000, freeing)
    witness, expected = Witness(replica.state), list(chunks_of(replica))
    reading = chunks_of(replica)
    first = next(reading)
    replica.restore(expected)
    await until_others_are_freed(freeing)
    assert not witness.is_freed()
    assert [first, *reading] == expected
    await eventually(witness.is_freed)
    assert list(chunks_of(replica)) == expected


async def test_a_stray_reference_does_not_keep_the_records(freeing: Disposal) -> None:
    """The frame of a failed request can stay in memory permanently."""
    replica = replica_with(1_000, freeing)
    stray, witness = replica.state, Witness(replica.state)
    replica.restore(list(chunks_of(replica)))
    await eventually(witness.is_freed)
    with pytest.raises(AttributeError):
        len(stray.tasks)


@pytest.mark.slow
async def test_a_node_with_a_quota_alarm_continues_after_its_state_is_freed(
    freeing: Disposal, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(state_quota, "MIN_RESERVE_BYTES", 0)
    async with neighbors() as users:
        await users.admin.cluster.set_quota(1 << 20)
        bob = await users.user("bob", "read,write key")

        async def fill() -> None:
            for number in range(30):
                await bob.kv.put(str(number), random.Random(number).randbytes(70_000))

        with pytest.raises(ResourceExhaustedError):
            await fill()
        replica = users.cluster._server.state_machine
        freeing.watch(replica.machine)
        old = replica.state
        replica.restore(list(chunks_of(replica)))
        await eventually(lambda: not hasattr(old, "kv"))
        await users.admin.cluster.set_quota(1 << 30)
        await bob.kv.put("after", b"x")
        assert replica.state.kv.live.get(b"after").value == b"x"


async def test_claims_continue_after_a_waiting_gang_is_freed(freeing: Disposal) -> None:
    worker = {"kind": "worker", "queues": ["q"], "slots": 1}
    async with (
        local_node() as node,
        Client(node.address, name="a", **worker) as first,
        Client(node.address, name="b", **worker) as second,
    ):
        await first.open_session()
        await second.open_session()
        await first.tasks.submit_gang([TaskSpec("q", b"g")] * 2)
        for number in range(12):
            pin = {"affinity_key": f"k{number}", "affinity_wait_ms": 60_000}
            await first.tasks.submit("q", b"x", priority=1, **pin)
        assert await first.tasks.claim(["q"])
        replica = node.server.state_machine
        freeing.watch(replica.machine)
        replica.restore(list(chunks_of(replica)))
        await until_others_are_freed(freeing)
        assert await second.tasks.claim(["q"])


async def test_a_request_has_a_whole_period_to_finish(monkeypatch: pytest.MonkeyPatch) -> None:
    freeing, sleep, intact = Disposal(), asyncio.sleep, []
    replica = replica_with(100, freeing)
    old = replica.state

    async def period(seconds: float) -> None:
        if seconds:
            if not intact:  # just before the period ends
                replica.restore(list(chunks_of(replica)))
            intact.append(hasattr(old, "tasks"))
            if len(intact) == 3:
                raise TimeoutError
        await sleep(0)

    monkeypatch.setattr(asyncio, "sleep", period)
    with pytest.raises(TimeoutError):
        await freeing.run()
    assert intact == [True, True, False]


async def test_an_abandoned_install_is_freed(freeing: Disposal) -> None:
    replica = replica_with(1_000, freeing)
    expected, loaded = list(chunks_of(replica)), []
    replica.on_loaded(lambda machine: loaded.append(Witness(machine.state)))
    replica.load(expected)
    (witness,) = loaded
    await eventually(witness.is_freed)
    assert list(chunks_of(replica)) == expected


@pytest.mark.slow
async def test_a_large_state_is_freed_in_many_turns_of_the_loop(freeing: Disposal) -> None:
    replica = replica_with(20_000, freeing)
    blocks = [sys.getallocatedblocks()]
    witness = Witness(replica.state)
    del replica
    async with asyncio.timeout(30):
        while not witness.is_freed():
            await asyncio.sleep(0)
            blocks.append(sys.getallocatedblocks())
    drops = [before - after for before, after in pairwise(blocks)]
    assert max(drops) < sum(drops) / 3


@pytest.mark.slow
async def test_a_follower_frees_the_state_that_the_leaders_snapshot_replaces(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    load, replaced = ReplicatedStateMachine.load, []

    def noting(replica: ReplicatedStateMachine, *args):
        if len(replica.state.tasks):
            replaced.append(Witness(replica.state))
        return load(replica, *args)

    async with DiskNodes(tmp_path, 3, snapshot_entries=100, keep_entries=1) as cluster:
        await cluster.serving()
        name = next(
            one for one in cluster.ids if not cluster.nodes[one].server.leadership.is_leader
        )
        async with cluster.client(*[one for one in cluster.ids if one != name]) as client:
            for number in range(600):
                await client.tasks.submit("q", b"x")
                if number == 250:
                    await eventually(lambda: any(cluster.data(name).glob("snapshots/*.snapshot")))
                    await cluster.stop(name)
            monkeypatch.setattr(ReplicatedStateMachine, "load", noting)
            await cluster.serving(name)
            replica = cluster.nodes[name].server.state_machine
            await eventually(lambda: len(replica.state.tasks) == 600)
            assert replaced
            await eventually(lambda: all(one.is_freed() for one in replaced))
            await client.tasks.submit("q", b"x")
            await eventually(lambda: len(replica.state.tasks) == 601)
