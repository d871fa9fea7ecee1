"""Publishing to topics and reading them by offset, through the client."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator
from datetime import timedelta
from typing import Any

import pytest

from coord.client import (
    Client,
    CoordError,
    FailedPreconditionError,
    InvalidArgumentError,
    NewMessage,
    NotFoundError,
    OffsetError,
    PermissionDeniedError,
    ResourceExhaustedError,
    Rule,
)
from coord.client.topics.methods import READ_TOPIC
from coord.common.pointers import MAX_INLINE_BYTES, pointer_to
from coord.core.topics.state import topic_tables
from coord.node.runtime import state_quota
from coord.testing import LocalCluster
from tests.support.blobs import assert_no_blobs, checked_state


async def offsets(cluster: LocalCluster, topic: str = "t") -> list[int]:
    return [one.offset for one in (await cluster.client.topics.read(topic)).messages]


async def collect(messages: AsyncIterator[Any], into: list[int]) -> None:
    async for message in messages:
        into.append(message.offset)  # noqa: PERF401 - the test looks while it runs


async def test_concurrent_messages_keep_their_order_and_their_fields() -> None:
    async with LocalCluster() as cluster:
        topics, long = cluster.client.topics, b"long " * 2_000
        published = await asyncio.gather(
            topics.publish("t", {"n": 1}, key="k", message_id="m", headers={"from": "ann"}),
            topics.publish("t", long),
            topics.publish("t", b""),
        )
        assert [one.offset for one in published] == [1, 2, 3]
        first, second, third = (await topics.read("t")).messages
        assert (first.json(), first.key, first.message_id) == ({"n": 1}, "k", "m")
        assert first.headers == {"from": "ann"}
        assert first.published_unix_ms == cluster.now.timestamp() * 1_000
        assert (second.value, third.value) == (long, b"")
        assert checked_state(cluster).ctx.refs.size == len(long)
        page = await topics.read("t", 2, limit=1, omit_values=True)
        assert (page.next_offset, page.more) == (3, True)
        assert (page.messages[0].value, page.messages[0].size_bytes) == (b"", len(long))


async def test_a_message_id_is_remembered_for_its_window_whatever_the_retention() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await topics.create("t", max_messages=1, dedupe_ms=timedelta(minutes=1))
        once = NewMessage("t", b"a", message_id="m", expected_offset=0)
        assert await topics.publish_many([once, once]) == [(1, False), (1, True)]
        await topics.publish("t", b"b")
        await cluster.advance(59)
        assert await topics.publish_many([once]) == [(1, True)]
        with pytest.raises(FailedPreconditionError, match="different value or key"):
            await topics.publish("t", b"other", message_id="m")
        await cluster.advance(1)
        assert await topics.publish("t", b"a", message_id="m") == (3, False)


async def test_one_of_two_writers_with_the_same_expected_offset_wins() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        won, lost, plain = await asyncio.gather(
            topics.publish("t", b"a", expected_offset=0),
            topics.publish("t", b"b", expected_offset=0),
            topics.publish("t", b"c"),
            return_exceptions=True,
        )
        assert (won, plain) == ((1, False), (2, False))
        assert isinstance(lost, FailedPreconditionError)
        assert (lost.reason, lost.metadata["last_offset"]) == ("OFFSET_MISMATCH", "1")
        with pytest.raises(FailedPreconditionError):
            await topics.publish_many([NewMessage("u", 1), NewMessage("t", 2, expected_offset=1)])
        assert [one.name for one in await topics.list()] == ["t"]


async def test_retention_by_count_size_and_age() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await topics.create("t", max_messages=4, max_age_ms=60_000)
        await topics.publish_many([NewMessage("t", bytes(10))] * 5)
        assert await offsets(cluster) == [2, 3, 4, 5]
        assert not await topics.create("t", max_bytes=25)
        assert await offsets(cluster) == [4, 5]
        with pytest.raises(InvalidArgumentError, match="retains only 25") as raised:
            await topics.publish("t", bytes(26))
        assert raised.value.reason == "TOO_LARGE"
        await cluster.advance(30)
        await topics.publish("t", b"")
        await cluster.advance(30)
        assert await offsets(cluster) == [6]
        await cluster.advance(30)
        info = await topics.get("t")
        assert (info.first_offset, info.last_offset, info.messages, info.size_bytes) == (0, 6, 0, 0)


async def test_a_full_topic_can_reject_instead_and_an_unused_one_can_expire() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await topics.create(
            "t",
            max_messages=1,
            reject_when_full=True,
            drop_acknowledged=True,
            expire_after_ms=9_000,
        )
        await topics.subscribe("t", "s")
        await topics.publish("t", b"a")
        with pytest.raises(ResourceExhaustedError, match="1 of 1 messages"):
            await topics.publish("t", b"b")
        await topics.ack(await topics.fetch("t", "s"))
        await cluster.advance(8)
        await topics.publish("t", b"b")
        await cluster.advance(8)
        assert await offsets(cluster) == [2]
        await cluster.advance(1)
        with pytest.raises(NotFoundError):
            await topics.publish("t", b"c", create=False)


async def test_a_reader_behind_the_retention_or_beyond_the_end_gets_an_error() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await topics.create("t", max_messages=2)
        await topics.publish("t", b"a")
        slow = topics.follow("t")
        assert (await anext(slow)).offset == 1
        await topics.publish_many([NewMessage("t", b"b")] * 3)
        with pytest.raises(OffsetError, match="retention has removed offset 2") as caught:
            await anext(slow)
        assert caught.value.first_offset == 3
        with pytest.raises(OffsetError):
            await topics.subscribe("t", "s", offset=2)
        assert (await topics.read("t", 5)).messages == []
        with pytest.raises(OffsetError, match="beyond the end"):
            await topics.read("t", 6)


async def test_a_follower_logs_nothing_while_idle_and_outlasts_an_outage() -> None:
    async with LocalCluster() as cluster:
        topics, seen = cluster.client.topics, list[int]()
        await topics.publish("t", b"old")
        following = asyncio.create_task(collect(topics.follow("t", from_end=True), seen))
        revision = checked_state(cluster).revision
        await cluster.advance(100)
        assert checked_state(cluster).revision == revision
        await cluster.lose_leader(15)
        await topics.publish("t", b"new")
        await cluster.advance(2)
        await topics.publish("t", b"newer")
        await cluster.settle()
        assert seen == [2, 3]
        await topics.delete("t")
        with pytest.raises(NotFoundError, match="deleted while it was being read"):
            await following


async def test_a_reader_does_not_mistake_a_recreated_topic_for_the_old_one() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await topics.publish("t", b"old")
        page = await topics.read("t")
        assert [await topics.delete("t"), await topics.delete("t")] == [True, False]
        await topics.publish_many([NewMessage("t", b"new")] * 2)
        with pytest.raises(NotFoundError, match="was deleted"):
            await topics.read("t", page.next_offset, topic_id=page.topic_id)
        assert await offsets(cluster) == [1, 2]
        began = cluster.now
        assert (await topics.read("t", 3, wait_ms=5_000)).messages == []
        assert round((cluster.now - began).total_seconds()) == 5


async def test_a_large_value_lives_as_long_as_its_message_or_dead_letter() -> None:
    large = random.Random(1).randbytes(MAX_INLINE_BYTES + 1)
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await topics.create("t", max_messages=1)
        await topics.subscribe("t", "s")
        await topics.publish("t", large)
        assert (await topics.get("t")).size_bytes == len(large)
        assert (await topics.read("t")).messages[0].value == large
        with pytest.raises(FailedPreconditionError, match="more than 1 MiB"):
            await cluster.client._core.read(READ_TOPIC, READ_TOPIC.request(topic="t"), None)
        (delivery,) = await topics.fetch("t", "s")
        assert delivery.value == large
        await topics.reject(delivery)
        await topics.publish("t", b"small")
        await cluster.advance(minutes=11)
        checked_state(cluster)
        assert (await topics.dead_letters("t", "s"))[0].value == large
        await topics.discard_dead_letters("t", "s")
        await cluster.advance(1)
        assert_no_blobs(cluster)
        with pytest.raises(NotFoundError, match="upload"):
            await topics.publish("t", pointer_to(b"d" * 32, 5))


async def test_listings_come_in_pages_and_namespaces_are_separate() -> None:
    async with LocalCluster() as cluster, Client(namespace="team") as team:
        topics = cluster.client.topics
        await topics.publish_many([NewMessage(name, b"") for name in ("a", "b/1", "b/2", "c")])
        await team.topics.create("b/3")
        assert [one.name for one in await topics.list("b/")] == ["b/1", "b/2"]
        assert [one.name for one in await topics.list(limit=2, after="a")] == ["b/1", "b/2"]
        assert [one.name for one in await team.topics.list()] == ["b/3"]
        await cluster.client.cluster.set_namespace_quota("team", limit_bytes=1 << 20)
        await team.topics.publish("b/3", bytes(600_000))
        with pytest.raises(ResourceExhaustedError, match="team"):
            await team.topics.publish("b/3", bytes(600_000))


async def test_a_full_cluster_rejects_messages_but_lets_consumers_free_space() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await topics.create("t", drop_acknowledged=True)
        await topics.subscribe("t", "s")
        await cluster.client.cluster.set_disk_quota(1 << 20)
        await topics.publish("t", bytes(1 << 20))
        with pytest.raises(ResourceExhaustedError):
            await topics.publish("t", b"more")
        assert not await topics.subscribe("t", "s")
        await topics.ack(await topics.fetch("t", "s"))
        assert await topics.publish("t", b"more") == (2, False)


async def test_a_restarted_consumer_drains_its_topic_when_the_reserve_is_used_up(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(state_quota, "MIN_RESERVE_BYTES", 0)
    async with LocalCluster() as cluster:
        await cluster.client.topics.subscribe("t", "s")
        await cluster.client.topics.publish_many(
            [NewMessage("t", bytes([n]) * 700_000) for n in (1, 2)]
        )
        await cluster.client.cluster.set_disk_quota(1 << 20)
        assert (await cluster.client.cluster.quota()).usage[1].exhausted
        async with Client() as restarted:
            topics = restarted.topics
            for new in (topics.create("other"), topics.subscribe("t", "other")):
                with pytest.raises(ResourceExhaustedError):
                    await new
            assert not await topics.create("t", drop_acknowledged=True)
            assert not await topics.subscribe("t", "s", max_pending=9)
            await topics.ack(await topics.fetch("t", "s", 9))
            assert await topics.publish("t", b"more") == (3, False)


async def test_rights_apply_to_each_topic_and_each_caller() -> None:
    async with LocalCluster(roles=["worker"]) as cluster:
        auth = cluster.client.auth
        await auth.put_role("sender", Rule.parse("submit,read topic:mine"))
        await auth.put_user("ann", ["sender"])
        async with Client(token=(await auth.create_token("ann")).text) as ann:
            assert await ann.topics.create("mine", max_messages=5)
            assert not await ann.topics.create("mine", max_messages=5)
            with pytest.raises(PermissionDeniedError):
                await ann.topics.create("mine", max_messages=1)
            denied, allowed = await asyncio.gather(
                ann.topics.publish("other", 1),
                ann.topics.publish("mine", 1),
                return_exceptions=True,
            )
            assert (type(denied), allowed) == (PermissionDeniedError, (1, False))
            waiting = asyncio.create_task(ann.topics.read("mine", 2, wait_ms=None))
            await cluster.settle()
            await auth.put_role("sender", [])
            await cluster.client.topics.publish("mine", b"secret")
            with pytest.raises(PermissionDeniedError):
                await waiting


async def test_bad_input_names_its_cause_and_stores_nothing() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        for call, cause in (
            (topics.publish("", 1), "topic must not be empty"),
            (topics.publish("t", 1, key="a\n"), "key must not contain control"),
            (topics.publish("t", 1, headers={"h": "x" * 257}), "header value"),
            (topics.publish_many([NewMessage("t", 1)] * 1_001), "at most 1000"),
            (topics.subscribe("t", "s", ack_wait_ms=0), "ack_wait_ms is 0"),
            (topics.subscribe("t", "s", offset=1, from_end=True), "not both"),
            (topics.subscribe("t", "s", offset=2), "beyond the end"),
            (topics.read("t"), "topic 't' does not exist"),
            (topics.fetch("t", "s", 0), "max_messages"),
        ):
            with pytest.raises((CoordError, ValueError), match=cause):
                await call
        assert not topic_tables(checked_state(cluster)).size
