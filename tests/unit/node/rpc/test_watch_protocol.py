"""The watch stream: slow readers, progress notices, fragments, and nodes without a leader."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import closing
from itertools import product
from typing import Any

import pytest

from coord.client import Client, Put
from coord.core.batch import Batch, Request
from coord.core.kv import changes
from coord.core.kv.writes import KvPut
from coord.node.rpc.etcd.watch import stream as watch_stream
from coord.node.rpc.etcd.watch.service import WatchStreams
from coord.node.runtime.key_watches import hub
from coord.node.runtime.key_watches.events import Interest
from coord.replication.port import Role
from tests.support.core_machine import new_machine
from tests.support.rpc import LocalNode, local_node, refused
from tests.support.virtual_time import on_virtual_time
from tests.support.watches import RawWatch

pytestmark = on_virtual_time


class World:
    """A node, a client that writes, and a stream whose reader can stall."""

    def __init__(self, node: LocalNode, client: Client) -> None:
        self.node = node
        self.kv = client.kv
        self.hub = node.server.backend.key_watches
        self.stream = RawWatch(node.stubs.channel)
        self.reading = asyncio.Event()

    def stall(self) -> None:
        service = next(one for one in self.node.server.streams if isinstance(one, WatchStreams))
        handle = next(iter(service.streams)).handle
        write = handle.write

        async def when_read(message: bytes) -> None:
            await self.reading.wait()
            await write(message)

        handle.write = when_read

    def revisions(self, watch_id: int = 0) -> list[int]:
        return [event.kv.mod_revision for event in self.stream.events[watch_id]]


@pytest.fixture
async def world() -> AsyncIterator[World]:
    async with local_node() as node, Client(node.address) as client:
        await client.open_session()
        yield World(node, client)


@pytest.mark.parametrize("limit", ["MAX_QUEUED_BYTES", "MAX_HELD_BYTES", "MAX_COMPARISONS"])
async def test_a_stalled_watcher_costs_nothing_and_misses_nothing(
    world: World, limit: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hub, limit, 0 if limit == "MAX_COMPARISONS" else 1_000)
    monkeypatch.setattr(changes, "PAGE_ROWS", 3)
    await world.stream.create(key=b"k", range_end=b"l")
    world.stall()
    written = [await world.kv.put(f"k{number % 3}", "") for number in range(12)]
    assert (world.hub.fell_behind > 0, world.hub.held_bytes) == (True, 0)
    world.reading.set()
    written.append(await world.kv.put("k", ""))
    await world.stream.sync()
    assert world.revisions() == written


async def test_a_watcher_that_stalls_past_a_compaction_is_cancelled(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hub, "MAX_QUEUED_BYTES", 0)
    await world.stream.create(key=b"k")
    world.stall()
    written = [await world.kv.put("k", "") for _ in range(5)]
    await world.kv.compact(written[3])
    world.reading.set()
    notice = await world.stream.notice()
    assert (notice.canceled, notice.compact_revision) == (True, written[3])
    assert (world.revisions(), world.hub.count) == (written[:1], 0)


async def test_watchers_continue_through_a_snapshot(world: World) -> None:
    """The node misses some entries, and gets them in a snapshot. One watcher starts after it."""

    def snapshot() -> list[bytes]:
        with closing(replica.begin_snapshot()) as source:
            return list(iter(source.next_chunk, None))

    replica, first = world.node.server.state_machine, await world.kv.put("k", "")
    before = snapshot()
    missed = [await world.kv.put("k", "") for _ in range(3)]
    after = snapshot()
    replica.restore(before)
    for start in (0, missed[1], missed[2] + 2):
        created = await world.stream.create(key=b"k", start_revision=start)
        assert created.header.revision == first
    replica.restore(after)
    notices = [await world.stream.sync(), await world.stream.notice()]
    assert {one.watch_id for one in notices} == {0, 1}
    later = [await world.kv.put("k", "") for _ in range(2)]
    await world.stream.sync()
    expected = [missed + later, missed[1:] + later, later[1:]]
    assert [world.revisions(watch_id) for watch_id in range(3)] == expected


async def test_a_progress_notice_divides_the_events_at_its_revision(world: World) -> None:
    first = await world.kv.put("k", "")
    await world.stream.create(key=b"k")
    world.stall()
    before = [await world.kv.put("k", "") for _ in range(3)]
    await world.stream.send(create_request={"key": b"k", "start_revision": first})
    await world.stream.send(progress_request={})
    await asyncio.sleep(0.01)
    after = await world.kv.put("k", "")
    world.reading.set()
    assert (await world.stream.notice()).created
    notice = await world.stream.notice()
    assert (notice.watch_id, notice.header.revision) == (-1, before[-1])
    assert (world.revisions(0), world.revisions(1)) == (before, [first, *before])
    await world.stream.sync()
    assert world.revisions(0)[-1] == world.revisions(1)[-1] == after


async def test_a_lagging_node_reports_no_progress_before_a_start_revision(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(world.node.replicator, "age_ms", lambda: None)
    revision = await world.kv.put("other", "")
    await world.stream.create(key=b"k", start_revision=revision + 2)
    notice = asyncio.create_task(world.stream.sync())
    await asyncio.sleep(1)
    await world.kv.put("other", "")
    assert (await notice).header.revision == revision + 1


async def test_a_watch_from_the_future_gets_no_notice_before_its_start(world: World) -> None:
    revision = await world.kv.put("other", "")
    await world.stream.create(key=b"k", start_revision=revision + 3)
    await world.stream.create(key=b"k")
    for watch_id in (1, 1, -1):
        notice = await world.stream.sync()
        assert (notice.watch_id, notice.header.revision) == (watch_id, revision)
        revision = await world.kv.put("other", "")


async def test_periodic_notices_continue_after_a_half_close(world: World) -> None:
    await world.stream.create(key=b"k")
    await world.stream.create(key=b"k", progress_notify=True)
    await world.stream.rpc.done_writing()
    revision = await world.kv.put("other", "")
    notice = await world.stream.read()
    assert (notice.watch_id, notice.header.revision) == (1, revision)


@pytest.mark.parametrize(("fragment", "expected"), [(True, [True, True, False]), (False, [False])])
async def test_fragments_are_sent_only_on_request(
    world: World, fragment: bool, expected: list[bool]
) -> None:
    await world.stream.create(key=b"k", range_end=b"l", fragment=fragment)
    await world.kv.txn([], [Put(f"k{number}", bytes(300_000)) for number in range(3)])
    assert [(await world.stream.read()).fragment for _ in expected] == expected
    assert len(world.revisions()) == 3


async def test_a_huge_revision_needs_fragments(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch_stream, "MAX_REVISION_BYTES", 600_000)
    await world.stream.create(key=b"k", range_end=b"l")
    await world.kv.txn([], [Put(f"k{number}", bytes(300_000)) for number in range(3)])
    assert "`fragment`" in (await world.stream.read()).cancel_reason


async def test_a_flood_of_filters_is_refused(world: World) -> None:
    assert (
        "at most 64 filters"
        in (await world.stream.create(key=b"k", filters=[0] * 65)).cancel_reason
    )


async def test_only_hasleader_ends_a_stream_without_a_leader(world: World) -> None:
    strict = RawWatch(world.node.stubs.channel, (("hasleader", "true"),))
    await strict.create(key=b"k")
    await world.stream.create(key=b"k")
    world.node.replicator.set_role(Role.FOLLOWER)
    _, _, _, message = await refused(strict.read())
    assert message == "etcdserver: no leader"
    assert (await world.stream.sync()).watch_id == -1
    world.node.replicator.set_role(Role.LEADER)


async def test_a_stream_that_opens_during_an_election_waits_for_it(world: World) -> None:
    world.node.replicator.set_role(Role.FOLLOWER)
    strict = RawWatch(world.node.stubs.channel, (("hasleader", "true"),))
    assert (await strict.create(key=b"k")).created
    world.node.replicator.set_role(Role.LEADER)
    assert (await strict.sync()).watch_id == -1


async def test_the_index_finds_every_range_and_forgets_it() -> None:
    keys = [b"\0", b"a", b"a\0", b"aa", b"ab", b"a\xff", b"b", b"ba", b"\xff"]
    machine, watchers = new_machine(), list[Any]()
    index = hub.WatchHub(machine.state)
    for low, high in product(keys, [*keys, None]):
        if high is None or low < high:
            watchers.append(hub.Watcher(Interest(low, high), 1, lambda _: None))
            index.add(watchers[-1], "")
    machine.apply(Batch(0, 0, [Request(KvPut(key, b"")) for key in keys]))
    index.on_applied()
    for watcher in watchers:
        low, high = watcher.interest[:2]
        expected = [key for key in keys if low <= key and (high is None or key < high)]
        assert [change.key for change in watcher.queue[0].changes] == expected
        index.remove(watcher, "")
    assert not any((index.held_bytes, index._by_key, index._by_prefix, index._prefix_lengths))
