"""Durable subscriptions, through the client."""

from __future__ import annotations

import asyncio
from collections import Counter
from contextlib import aclosing
from typing import Any

import pytest

from coord.client import (
    Client,
    ClientClosedError,
    Delivery,
    InvalidArgumentError,
    NewMessage,
    NotFoundError,
    StaleFencingTokenError,
    SubscriptionInfo,
    session,
)
from coord.client.topics.consumer import Consumer
from coord.node.rpc.services.context import Backend
from coord.testing import LocalCluster
from tests.support.blobs import checked_state


async def prepare(cluster: LocalCluster, keys: str, **settings: Any) -> None:
    """Subscribe "s" to "t", and publish a message for each key; "-" is none."""
    await cluster.client.topics.subscribe("t", "s", **settings)
    await cluster.client.topics.publish_many([NewMessage("t", b"", key.strip("-")) for key in keys])


async def fetch(cluster: LocalCluster, wait_ms: int | None = 0) -> list[Delivery]:
    return await cluster.client.topics.fetch("t", "s", 100, wait_ms=wait_ms)


async def info(cluster: LocalCluster) -> SubscriptionInfo:
    checked_state(cluster)
    return (await cluster.client.topics.get("t")).subscriptions[0]


def offsets(deliveries: list[Any]) -> list[int]:
    return [one.offset for one in deliveries]


@pytest.fixture
def logged(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """The number of requests that went to the log, by their kind."""
    counts: Counter[str] = Counter()
    submit = Backend.submit

    def counting(self: Backend, kind: Any, *args: Any, **kwargs: Any) -> Any:
        counts[kind.name] += 1
        return submit(self, kind, *args, **kwargs)

    monkeypatch.setattr(Backend, "submit", counting)
    return counts


async def test_each_subscription_has_its_own_position_and_lag() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await prepare(cluster, "---")
        await topics.subscribe("t", "tail", from_end=True)
        await topics.subscribe("t", "third", offset=3)
        first, second = await topics.fetch("t", "s", 2)
        await topics.ack(second)
        await topics.ack(second)
        await cluster.advance(5)
        seen = await info(cluster)
        assert (seen.lag, seen.lag_ms, seen.in_flight, seen.acknowledged) == (2, 5_000, 1, 1)
        assert [one.lag for one in (await topics.get("t")).subscriptions] == [2, 0, 1]
        assert not await topics.subscribe("t", "s", offset=1, max_deliveries=9)
        assert offsets(await topics.fetch("t", "s", 9, ack=[first])) == [3]
        with pytest.raises(InvalidArgumentError, match="cannot be changed"):
            await topics.subscribe("t", "s", ordered=True)
        with pytest.raises(ValueError, match="for another"):
            await topics.fetch("t", "tail", ack=[first])


async def test_backoff_applies_to_a_nack_and_a_poison_message_becomes_a_dead_letter() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await prepare(cluster, "-", max_deliveries=4, backoff_ms=2_000, max_backoff_ms=5_000)
        began, seconds = cluster.now, []
        for attempt in range(1, 5):
            (delivery,) = await fetch(cluster, None)
            seconds.append(round((cluster.now - began).total_seconds()))
            assert delivery.attempt == attempt
            await topics.nack(delivery, f"failure {attempt}" + "é" * 1_000)
        assert seconds == [0, 2, 6, 11]
        assert await fetch(cluster, 60_000) == []
        (dead,) = await topics.dead_letters("t", "s")
        assert (dead.offset, dead.attempts, dead.error[:9]) == (1, 4, "failure 4")
        seen = await info(cluster)
        assert (seen.lag, seen.dead_letters, seen.redelivered) == (0, 1, 3)
        waiting = asyncio.create_task(fetch(cluster, None))
        await cluster.settle()
        assert await topics.redrive("t", "s") == 1
        assert (await waiting)[0].attempt == 1


async def test_the_messages_of_a_consumer_that_dies_go_to_another() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await prepare(cluster, "--")
        async with Client() as doomed:
            lost, late = await doomed.topics.fetch("t", "s", 2)
        await cluster.advance(30)
        assert (await info(cluster)).pending == 2, "removing a consumer loses nothing"
        await topics.ack(late)  # in time, because nobody else has it yet
        (again,) = await fetch(cluster, None)
        assert (again.offset, again.attempt) == (1, 2)
        for stale in (topics.ack(lost), topics.nack(lost), topics.extend(lost)):
            with pytest.raises(StaleFencingTokenError, match="message 1 of topic 't'"):
                await stale
        assert (await info(cluster)).in_flight == 1


async def test_a_message_that_kills_its_consumer_takes_no_other_along() -> None:
    async with LocalCluster() as cluster:
        await prepare(cluster, "---", max_deliveries=2)
        while batch := await fetch(cluster, 60_000):
            if 2 not in offsets(batch):
                await cluster.client.topics.ack(batch)
        (dead,) = await cluster.client.topics.dead_letters("t", "s")
        assert (dead.offset, dead.error) == (2, "not acknowledged in time")
        assert (await info(cluster)).acknowledged == 2


async def test_extend_release_and_a_delay_of_ones_own() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await prepare(cluster, "---", ack_wait_ms=10_000)
        extended, released, delayed = await fetch(cluster)
        await topics.extend(extended, 100_000)
        await topics.release(released)
        await topics.nack(delayed, delay_ms=50_000)
        (again,) = await fetch(cluster)
        assert (again.offset, again.attempt) == (2, 1)
        await topics.ack(again)
        assert await fetch(cluster, 49_000) == []
        assert offsets(await fetch(cluster, 2_000)) == [3]
        assert (await info(cluster)).in_flight == 2


async def test_messages_with_one_key_are_delivered_in_order_and_block_no_other() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await prepare(cluster, "aaba--", ordered=True)
        first, *others = await fetch(cluster)
        assert offsets([first, *others]) == [1, 3, 5, 6]
        await topics.ack(others)
        await topics.nack(first)
        assert await fetch(cluster) == []
        (first,) = await fetch(cluster, None)
        assert first.offset == 1
        await topics.reject(first)
        (second,) = await fetch(cluster)
        await topics.redrive("t", "s")
        assert (second.offset, await fetch(cluster)) == (2, [])
        (redriven,) = await topics.fetch("t", "s", 9, ack=[second])
        assert offsets([redriven, *await topics.fetch("t", "s", 9, ack=[redriven])]) == [1, 4]


async def test_a_long_run_of_one_key_does_not_hide_the_next_key() -> None:
    async with LocalCluster() as cluster:
        await prepare(cluster, "a" * 450 + "b", ordered=True)
        assert offsets(await cluster.client.topics.fetch("t", "s")) == [1]
        assert offsets(await cluster.client.topics.fetch("t", "s")) == [451]


async def test_max_pending_holds_back_messages_until_one_is_finished() -> None:
    async with LocalCluster() as cluster:
        await prepare(cluster, "----", max_pending=2)
        first, _ = await fetch(cluster)
        waiting = asyncio.create_task(fetch(cluster, None))
        await cluster.advance(1)
        assert not waiting.done()
        await cluster.client.topics.ack(first)
        await cluster.settle()
        assert offsets(waiting.result()) == [3]


async def test_retention_leaves_nothing_pending_but_spares_dead_letters() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await prepare(cluster, "-aa--", ordered=True, dead_letter_ms=100_000)
        dead, removed = await topics.fetch("t", "s", 2)
        await topics.reject(dead)
        await topics.create("t", max_messages=1)
        seen = await info(cluster)
        assert (seen.missed, seen.pending, seen.lag, seen.dead_letters) == (3, 0, 1, 1)
        await topics.ack(removed)
        assert await topics.redrive("t", "s", [1, 2]) == 1
        dead, last = await fetch(cluster)
        assert offsets([dead, last]) == [1, 5]
        await topics.reject(dead)
        await topics.ack(last)
        await cluster.advance(100)
        assert (await info(cluster)).dead_letters == 0


async def test_drop_acknowledged_waits_for_every_subscription() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await topics.create("t", drop_acknowledged=True)
        await prepare(cluster, "--")
        await topics.subscribe("t", "slow")
        await topics.ack(await fetch(cluster))
        await topics.ack((await topics.fetch("t", "slow", 2))[1])
        assert (await topics.get("t")).messages == 2
        await topics.unsubscribe("t", "slow")
        assert ((await topics.get("t")).messages, (await info(cluster)).missed) == (0, 0)


async def test_a_deletion_ends_every_wait_and_old_deliveries_stay_invalid() -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await prepare(cluster, "-")
        (old,) = await fetch(cluster)
        for end in (lambda: topics.unsubscribe("t", "s"), lambda: topics.delete("t")):
            await topics.subscribe("t", "s", from_end=True)
            waiting = [asyncio.create_task(fetch(cluster, None)) for _ in range(3)]
            await cluster.settle()
            await end()
            await cluster.settle()
            assert [type(one.exception()) for one in waiting] == [NotFoundError] * 3
        await prepare(cluster, "-")
        with pytest.raises(StaleFencingTokenError):
            await topics.ack(old)
        assert offsets(await fetch(cluster)) == [1]


async def test_waiting_consumers_log_nothing_and_one_message_wakes_one(
    logged: Counter[str],
) -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await prepare(cluster, "")
        waiting = [asyncio.create_task(topics.fetch("t", "s", wait_ms=None)) for _ in range(12)]
        await cluster.advance(10)
        assert not logged["FETCH_MESSAGES"]
        waiting.pop(0).cancel()
        await cluster.settle()
        await topics.publish("t", b"")
        await cluster.settle()
        assert (sum(one.done() for one in waiting), logged["FETCH_MESSAGES"]) == (1, 1)
        await cluster.lose_leader(1)
        await topics.publish_many([NewMessage("t", b"")] * 10)
        found = await asyncio.gather(*waiting)
        assert sorted(one.offset for (one,) in found) == list(range(1, 12))


async def test_concurrent_callers_share_their_writes(logged: Counter[str]) -> None:
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await prepare(cluster, "")

        async def caller() -> list[Delivery]:
            got: list[Delivery] = []
            for _ in range(3):
                await topics.publish("t", b"")
                got = await topics.fetch("t", "s", wait_ms=None, ack=got)
            return got

        await topics.ack([one for (one,) in await asyncio.gather(*[caller() for _ in range(64)])])
        assert (await info(cluster)).acknowledged == 192
        assert (logged["PUBLISH"], logged["FETCH_MESSAGES"], logged["ACKNOWLEDGE"]) == (3, 3, 1)


async def test_consume_acknowledges_extends_and_gives_back() -> None:
    async with LocalCluster() as cluster:
        topics, seen = cluster.client.topics, list[tuple[int, int]]()
        await prepare(cluster, "-----", ack_wait_ms=3_000)
        async with aclosing(topics.consume("t", "s", prefetch=5)) as deliveries:
            async for delivery in deliveries:
                seen.append((delivery.offset, delivery.attempt))
                if delivery.offset == 1:
                    await cluster.advance(10)
                elif delivery.offset == 2:
                    await topics.reject(delivery)
                elif delivery.offset == 4:
                    break
        assert seen == [(1, 1), (2, 1), (3, 1), (4, 1)]
        state = await info(cluster)
        assert (state.acknowledged, state.dead_letters, state.in_flight) == (2, 1, 0)

        async def finish() -> None:
            async for delivery in topics.consume("t", "s"):
                seen.append((delivery.offset, delivery.attempt))

        consuming = asyncio.create_task(finish())
        await cluster.advance(2)
        await cluster.lose_leader(15)
        await topics.publish("t", b"")
        await cluster.advance(2)
        assert (seen[4:], (await info(cluster)).lag) == ([(5, 1), (4, 2), (6, 1)], 0)
        await topics.delete("t")
        with pytest.raises(NotFoundError):
            await consuming


async def test_a_waiting_fetch_outlasts_many_other_writes_of_its_client(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(session, "WINDOW", 4)
    async with LocalCluster() as cluster:
        await prepare(cluster, "")
        waiting = asyncio.create_task(fetch(cluster, None))
        await cluster.settle()
        for topic in "ooooot":
            await cluster.client.topics.publish(topic, b"")
        assert [(one.offset, one.attempt) for one in await waiting] == [(1, 1)]


async def test_closing_the_client_settles_what_its_loops_hold() -> None:
    async with LocalCluster() as cluster:
        await prepare(cluster, "----")
        async with Client() as client:
            deliveries = client.topics.consume("t", "s", prefetch=4)
            async for delivery in deliveries:
                if delivery.offset == 2:
                    break
        with pytest.raises(ClientClosedError):
            await anext(deliveries)
        seen = await info(cluster)
        assert (seen.acknowledged, seen.in_flight) == (1, 0)
        assert [(one.offset, one.attempt) for one in await fetch(cluster)] == [(3, 1), (4, 1)]


async def test_consume_skips_a_prefetched_message_that_another_consumer_has_taken(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def blocked(self: Consumer) -> None:
        """Extend nothing, like a process that is stopped."""

    monkeypatch.setattr(Consumer, "_keep_extending", blocked)
    async with LocalCluster() as cluster:
        topics = cluster.client.topics
        await prepare(cluster, "-a-a", ordered=True, ack_wait_ms=3_000)
        async with aclosing(topics.consume("t", "s", prefetch=4)) as deliveries:
            assert (await anext(deliveries)).offset == 1
            await cluster.advance(5)
            taken = await topics.fetch("t", "s", 2)
            await topics.ack(taken)
            following = [await anext(deliveries), await anext(deliveries)]
        assert offsets(taken) == [1, 2]
        assert [(one.offset, one.attempt) for one in following] == [(3, 1), (4, 1)]
