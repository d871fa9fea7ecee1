"""Watches through the client, on the in-memory cluster."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from coord.client import (
    Client,
    ClientClosedError,
    Delete,
    InvalidArgumentError,
    Put,
    ResourceExhaustedError,
    RevisionError,
    Watch,
    WatchEvent,
)
from coord.client.keys import watching
from coord.client.sync import Client as SyncClient
from coord.node.rpc.etcd.watch.service import WatchStreams
from coord.node.runtime.errors import shutting_down
from coord.node.runtime.key_watches import hub
from coord.testing import LocalCluster


@pytest.fixture
async def cluster() -> AsyncIterator[LocalCluster]:
    async with LocalCluster() as cluster:
        yield cluster


def service_of(cluster: LocalCluster) -> WatchStreams:
    return next(one for one in cluster._server.streams if isinstance(one, WatchStreams))


def break_streams(cluster: LocalCluster) -> None:
    for stream in service_of(cluster).streams:
        stream.handle.fail(shutting_down())


async def take(watch: Watch, count: int) -> list[tuple[str, bytes, bytes]]:
    events = [await anext(watch) for _ in range(count)]
    return [(event.type, event.key, event.value) for event in events]


async def test_a_transaction_arrives_whole_and_in_key_order(cluster: LocalCluster) -> None:
    kv = cluster.client.kv
    await kv.put("a/2", "old")
    async with kv.watch("a/", prefix=True, prev_kv=True) as watch:
        done = await kv.txn([], [Put("a/3", "x"), Put("b", "x"), Delete("a/2"), Put("a/1", "y")])
        events = await watch.next_batch()
        assert watch.revision == done.revision
    assert [(one.type, one.key) for one in events] == [
        ("put", b"a/1"),
        ("delete", b"a/2"),
        ("put", b"a/3"),
    ]
    assert {one.revision for one in events} == {done.revision}
    assert [one.prev_kv and one.prev_kv.value for one in events] == [None, b"old", None]


async def test_past_and_new_events_join_without_a_seam(cluster: LocalCluster) -> None:
    kv = cluster.client.kv
    first = await kv.put("k", "1")
    await kv.delete("k")
    await kv.put("k", "2")
    async with kv.watch("k", revision=first) as both, kv.watch("k", only="delete") as deletes:
        await kv.put("k", "3")
        await kv.delete("k")
        assert [value for _, _, value in await take(both, 5)] == [b"1", b"", b"2", b"3", b""]
        assert await take(deletes, 1) == [("delete", b"k", b"")]


async def test_a_future_revision_delivers_nothing_earlier(cluster: LocalCluster) -> None:
    kv = cluster.client.kv
    async with kv.watch("k", revision=await kv.put("k", "0") + 3) as watch:
        await asyncio.gather(*[kv.put("k", str(number)) for number in range(1, 5)])
        assert [value for _, _, value in await take(watch, 2)] == [b"3", b"4"]


async def test_a_watch_from_the_compacted_revision_fails(cluster: LocalCluster) -> None:
    kv = cluster.client.kv
    compacted = await kv.put("k", "1")
    await kv.put("k", "2")
    await kv.compact(compacted)
    with pytest.raises(RevisionError, match="read the keys again"):
        await anext(kv.watch("k", revision=compacted))
    async with kv.watch("k", revision=compacted + 1) as watch:
        assert await take(watch, 1) == [("put", b"k", b"2")]


async def test_a_watch_resumes_on_a_new_stream(cluster: LocalCluster) -> None:
    kv = cluster.client.kv
    async with kv.watch("k") as watch:
        for number in range(6):
            if number % 2 == 0:
                break_streams(cluster)
            await kv.put("k", str(number))
            await cluster.advance(0.1 * (number % 3))
        assert [int(value) for _, _, value in await take(watch, 6)] == [0, 1, 2, 3, 4, 5]


async def test_progress_keeps_a_quiet_watch_ahead_of_compaction(cluster: LocalCluster) -> None:
    kv = cluster.client.kv
    async with kv.watch("quiet", progress=True) as watch:
        revision = await kv.put("other", "")
        assert await anext(watch) == WatchEvent("progress", revision)
        await kv.compact(revision)
        break_streams(cluster)
        await kv.put("quiet", "v")
        assert await take(watch, 1) == [("put", b"quiet", b"v")]


async def test_an_unread_watch_pauses_without_holding_up_others(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watching, "MAX_UNREAD_BYTES", 2_000)
    kv = cluster.client.kv
    async with kv.watch("k") as slow, kv.watch("k") as fast:
        for number in range(30):
            await kv.put("k", str(number))
            assert int((await anext(fast)).value) == number
        assert slow._subscription.unread_bytes < 3_000
        assert [int(value) for _, _, value in await take(slow, 30)] == list(range(30))


async def test_fragments_are_joined(cluster: LocalCluster) -> None:
    kv = cluster.client.kv
    async with kv.watch("", prefix=True) as watch:
        await kv.txn([], [Put(f"k{number}", bytes(300_000)) for number in range(3)])
        assert [len(one.value) for one in await watch.next_batch()] == [300_000] * 3


async def test_leaving_a_loop_ends_its_watch(cluster: LocalCluster) -> None:
    kv = cluster.client.kv
    async for event in kv.watch("k", revision=await kv.put("k", "v")):
        assert event.value == b"v"
        break
    await cluster.advance(1)
    assert (service_of(cluster).hub.count, service_of(cluster).streams) == (0, set())


async def test_closing_the_client_ends_its_watches(cluster: LocalCluster) -> None:
    async with Client() as client:
        watch = client.kv.watch("k")
        await watch.start()
    with pytest.raises(ClientClosedError):
        await anext(watch)


async def test_refusals_leave_other_watches_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hub, "MAX_WATCHERS", 4)
    async with LocalCluster() as cluster, cluster.client.kv.watch("k") as watch:
        kv = cluster.client.kv
        with pytest.raises(InvalidArgumentError, match="range_end must be greater"):
            await kv.watch("b", "a").start()
        with pytest.raises(InvalidArgumentError, match="4096"):
            await kv.watch("k" * 5_000).start()
        async with kv.watch("second"):
            with pytest.raises(ResourceExhaustedError, match="too many watchers"):
                await kv.watch("third").start()
        await kv.put("k", "v")
        assert await take(watch, 1) == [("put", b"k", b"v")]


@pytest.mark.parametrize(
    "options",
    [{"key": ""}, {"revision": -1}, {"only": "PUT"}, {"range_end": "z", "prefix": True}],
)
async def test_bad_arguments(options: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=next(iter(options))):
        Client("127.0.0.1:1").kv.watch(**{"key": "k", **options})


async def test_the_blocking_client(cluster: LocalCluster) -> None:
    def block() -> list[str]:
        with SyncClient() as client, client.kv.watch("k") as watch:
            assert watch.next_batch(timeout_s=1) == []
            with client.leases.hold(5_000) as lease:
                client.kv.put("k", "v", lease=lease.id)
            return [next(watch).type, next(watch).type]

    assert await asyncio.to_thread(block) == ["put", "delete"]
