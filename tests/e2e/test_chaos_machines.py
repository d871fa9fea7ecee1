"""Nemeses of disks and clocks, on real nodes: each does what it says, and heals."""

from __future__ import annotations

import asyncio
import shutil
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import NamedTuple

import pytest
import pytest_asyncio

from chaos.nemeses import NEMESES
from chaos.nemeses.base import Nemesis
from chaos.nodes.control import read_faults
from chaos.run.settle import equal_digests
from chaos.testbed.cluster import ClusterUnderTest
from coord.client import Client, CoordError
from coord.localcluster.processes import ProcessState
from tests.support.chaos_clusters import make, running, writes
from tests.support.faults import STEADY
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.integration,
    pytest.mark.slow,
    pytest.mark.asyncio(loop_scope="module"),
]
BYTES = b"x" * 8_000


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def shared(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ClusterUnderTest]:
    directory = tmp_path_factory.mktemp("machines") / "cluster"
    # No clock jump of these tests reaches the election timeout.
    settings = STEADY | {"election_timeout_ms": 60_000}
    async with running(directory, steered=True, settings=settings) as cluster:
        yield cluster


@pytest_asyncio.fixture(loop_scope="module")
async def cluster(shared: ClusterUnderTest) -> AsyncIterator[ClusterUnderTest]:
    """Works before and after, with equal states, and no node did wrong."""
    assert await writes(shared)
    yield shared
    assert await writes(shared)
    digests, complaint = await equal_digests(shared)
    assert (len(digests), complaint) == (3, "")
    shared.note_unexpected_ends(0)
    assert (shared.unexpected_ends, shared.hardware.complaints) == ([], [])


def is_down(cluster: ClusterUnderTest, node_id: str) -> bool:
    return cluster.state(node_id) is ProcessState.DOWN


async def put_ms(cluster: ClusterUnderTest, value: bytes = b"1") -> float:
    """How long a write takes, once somebody leads."""
    async with Client(cluster.endpoints, name="timed", use_session=False) as client:
        await client.kv.get("found the leader")
        started = time.monotonic()
        await client.kv.put("timed", value)
        return (time.monotonic() - started) * 1_000


async def ends_its_victim(cluster: ClusterUnderTest, nemesis: Nemesis) -> str:
    """Begin; the one victim ends by itself while the others go on writing."""
    await nemesis.begin()
    assert nemesis.victims is not None
    (victim,) = nemesis.victims
    async with Client(cluster.endpoints, name="load", use_session=False) as client:
        deadline = time.monotonic() + 60
        while not is_down(cluster, victim):
            assert time.monotonic() < deadline, f"{victim} is still running"
            try:
                await client.kv.put("load", BYTES, timeout_ms=2_000)
            except CoordError:
                continue
    assert await writes(cluster), "the others go on"
    return victim


async def test_a_slow_disk_is_slow(cluster: ClusterUnderTest) -> None:
    nemesis = make("disk-slow", "all", cluster, 500)
    await nemesis.begin()
    assert await put_ms(cluster) >= 500
    await nemesis.end()
    for node_id in cluster.node_ids:  # `end` has waited until the nodes read this
        assert read_faults(cluster.hardware.folder(node_id))[1].sync_delay_ms == 0


async def test_a_full_disk_takes_nothing(cluster: ClusterUnderTest) -> None:
    nemesis = make("disk-full", "all", cluster)
    await nemesis.begin()
    async with Client(cluster.endpoints, name="refused", use_session=False) as client:
        deadline, reason = time.monotonic() + 60, ""
        while reason != "DISK_FULL":
            assert time.monotonic() < deadline, reason
            try:
                await client.kv.put("refused", b"1", timeout_ms=1_000)
            except CoordError as error:
                reason = error.reason
    await nemesis.end()


async def test_a_leader_whose_syncs_fail_stops_itself(cluster: ClusterUnderTest) -> None:
    victim = await ends_its_victim(cluster, nemesis := make("disk-failing", "leader", cluster))
    assert "SyncFailedError" in cluster.log_path(victim).read_text()
    assert await cluster.leader() != victim
    await nemesis.end()
    assert cluster.state(victim) is ProcessState.RUNNING


async def test_a_power_cut_loses_what_was_not_synced(cluster: ClusterUnderTest) -> None:
    victim = await ends_its_victim(cluster, nemesis := make("power-cut", "leader", cluster))
    assert cluster.hardware.notes(victim)[-1].startswith("power lost: 0 of ")
    await nemesis.end()


async def test_a_torn_write_leaves_half_a_record_that_is_cut_off(
    cluster: ClusterUnderTest,
) -> None:
    victim = await ends_its_victim(cluster, nemesis := make("torn-write", "one", cluster))
    note = cluster.hardware.notes(victim)[-1]
    kept, whole = (int(word) for word in note.split() if word.isdigit())
    assert (0 < kept < whole, ".wal" in note) == (True, True), note
    log = cluster.log_path(victim)
    before = log.read_text().count("journal_tail_cut")
    await nemesis.end()
    await eventually(lambda: log.read_text().count("journal_tail_cut") > before, 20)


@pytest.mark.parametrize("variant", ["put-back", "emptied"])
async def test_a_damaged_segment_is_refused(cluster: ClusterUnderTest, variant: str) -> None:
    for _ in range(3):
        await put_ms(cluster, BYTES)
    nemesis = make("damage", variant, cluster)
    await nemesis.begin()
    assert nemesis.victims is not None
    (victim,) = nemesis.victims
    await nemesis.last(0)
    assert is_down(cluster, victim)
    assert cluster.log_path(victim).read_text().splitlines()[-1].startswith("coord: node")
    assert await writes(cluster), "the others go on"
    await nemesis.end()


class Reading(NamedTuple):
    """The cluster time of the leader of a term. It was read between two times of this process."""

    term: int
    cluster_ms: int
    asked_ms: float
    answered_ms: float


async def read_leaders_clock(cluster: ClusterUnderTest) -> Reading:
    """Wait until somebody leads, and read its clock."""
    async with Client(cluster.endpoints, name="time", use_session=False) as client:
        while True:
            await client.kv.put("time", b"1")
            leader = await cluster.leader()
            if leader is None:
                continue
            asked_ms = time.monotonic() * 1_000
            status = await client.cluster.node_status(cluster.address(leader))
            if status.leader == leader:
                answered_ms = time.monotonic() * 1_000
                return Reading(status.member.term, status.cluster_time_ms, asked_ms, answered_ms)


async def leaders_wall_ms(cluster: ClusterUnderTest) -> int:
    async with Client(cluster.endpoints, name="wall") as client:
        session_id = await client.open_session()
        (found,) = [s for s in await client.sessions.list() if s.session_id == session_id]
        return found.opened_unix_ms


async def assert_wall_clock(cluster: ClusterUnderTest, ahead_ms: int) -> None:
    before_ms = time.time() * 1_000
    found_ms = await leaders_wall_ms(cluster) - ahead_ms
    assert before_ms - 100 < found_ms < time.time() * 1_000 + 100


async def until_jump_is_accepted(cluster: ClusterUnderTest, ahead_ms: int) -> None:
    """The leader keeps the majority's previous time until a peer reports the same jump."""
    deadline = time.monotonic() + 60
    while abs(await leaders_wall_ms(cluster) - ahead_ms - time.time() * 1_000) > 60_000:
        assert time.monotonic() < deadline, "the leader did not follow the majority's clocks"
        await asyncio.sleep(0.05)


async def test_a_wall_clock_jumps_and_is_set_right(cluster: ClusterUnderTest) -> None:
    day_ms = 24 * 3_600_000
    nemesis = make("wall-jump", "all", cluster, -day_ms)
    await nemesis.begin()
    await until_jump_is_accepted(cluster, ahead_ms=-day_ms)
    await assert_wall_clock(cluster, ahead_ms=-day_ms)
    await nemesis.end()
    await until_jump_is_accepted(cluster, ahead_ms=0)
    await assert_wall_clock(cluster, ahead_ms=0)


async def test_a_wall_clock_drifts(cluster: ClusterUnderTest) -> None:
    nemesis = make("wall-drift", "all", cluster, 500)
    await nemesis.begin()
    started = time.time() * 1_000
    await asyncio.sleep(0.5)  # what is measured is a rate
    assert await leaders_wall_ms(cluster) < time.time() * 1_000 - 0.4 * (
        time.time() * 1_000 - started
    )
    await nemesis.end()
    await assert_wall_clock(cluster, ahead_ms=0)


async def test_a_monotonic_clock_jumps(cluster: ClusterUnderTest) -> None:
    ahead_ms = cluster.hardware.ahead_ms
    before = await read_leaders_clock(cluster)
    nemesis = make("monotonic-jump", "all", cluster, 10_000)
    await nemesis.begin()
    await nemesis.end()
    after = await read_leaders_clock(cluster)
    assert after.cluster_ms - before.cluster_ms > 5_000 + after.asked_ms - before.answered_ms
    assert cluster.hardware.ahead_ms == ahead_ms + 3 * 10_000


async def test_a_monotonic_clock_drifts(cluster: ClusterUnderTest) -> None:
    nemesis = make("monotonic-drift", "all", cluster, 2_000)
    ahead_ms = cluster.hardware.ahead_ms
    await nemesis.begin()
    before = await read_leaders_clock(cluster)
    await asyncio.sleep(0.4)  # what is measured is a rate
    after = await read_leaders_clock(cluster)
    assert after.term == before.term
    least_ms, most_ms = after.asked_ms - before.answered_ms, after.answered_ms - before.asked_ms
    assert 1.9 * least_ms < after.cluster_ms - before.cluster_ms < 2.1 * most_ms
    await nemesis.end()
    assert cluster.hardware.ahead_ms - ahead_ms >= 3 * least_ms * 0.9


async def is_compacted(client: Client, revision: int) -> bool:
    try:
        await client.kv.range("chaos-snapshots", revision=revision)
    except CoordError as error:
        return "compact" in str(error)
    return False


async def test_snapshots_are_taken_and_the_log_before_them_goes(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    directory = tmp_path_factory.mktemp("snapshots") / "cluster"
    async with running(directory, 1, settings=NEMESES["snapshots"].settings) as cluster:
        data = cluster.data_directory("n1")
        nemesis = make("snapshots", "", cluster)
        await nemesis.begin()
        first_segment = min((data / "journal").glob("*.wal"))
        snapshots: set[Path] = set()
        lasting = asyncio.create_task(nemesis.last(600))
        deadline = time.monotonic() + 120
        async with Client(cluster.endpoints, use_session=False) as client:
            while len(snapshots) < 3 or first_segment.exists() or not await is_compacted(client, 1):
                assert time.monotonic() < deadline, (snapshots, first_segment.exists())
                await client.kv.put("fills segments", BYTES)
                snapshots |= set((data / "snapshots").glob("*.snapshot"))
        lasting.cancel()
        await asyncio.wait({lasting})
        await nemesis.end()
        assert await writes(cluster)


async def test_a_node_without_data_whose_wall_clock_was_put_back_rejoins(
    cluster: ClusterUnderTest,
) -> None:
    leader = await cluster.leader()
    victim = next(n for n in cluster.node_ids if n != leader)
    await cluster.kill(victim)
    await cluster.hardware.set(victim, wall_ahead_ms=-24 * 3_600_000)
    shutil.rmtree(cluster.data_directory(victim))
    await cluster.start(victim)
    deadline = time.monotonic() + 60
    while (await cluster.roles()).get(victim, ("", 0))[0] not in ("follower", "leader"):
        assert time.monotonic() < deadline, await cluster.roles()
        await asyncio.sleep(0.05)
    await cluster.hardware.heal()
