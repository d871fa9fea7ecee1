"""`@agent.subscribe`: one task for each message."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context, Retry, TaskContext, key
from coord.client import CoordError, NewMessage, Rate, TaskSpec
from coord.testing import LocalCluster, crash_everywhere
from tests.support.blobs import checked_state


@dataclass
class Order:
    number: int
    customer: str = ""


@pytest.fixture
async def cluster() -> AsyncIterator[LocalCluster]:
    async with LocalCluster(seed=1, roles=["worker", "submitter"]) as running:
        yield running
        running.check_replays()
        checked_state(running)


def recorder(**options: Any) -> tuple[Agent, list[int]]:
    """Return an agent that notes each order, and fails on negative ones."""
    agent, seen = Agent(), list[int]()

    @agent.subscribe("orders", **{"subscription": "bill", **options})
    async def bill(order: Order) -> None:
        await asyncio.sleep(1)
        assert order.number >= 0
        seen.append(order.number)

    return agent, seen


async def publish(cluster: LocalCluster, *numbers: int, key: str = "") -> None:
    messages = [NewMessage("orders", {"number": one}, key) for one in numbers]
    await cluster.client.topics.publish_many(messages)


@pytest.mark.slow
@pytest.mark.parametrize("sample", [8, pytest.param(None, marks=pytest.mark.long)])
async def test_each_message_has_one_task_in_order_wherever_a_worker_crashes(
    sample: int | None,
) -> None:
    async def scenario(cluster: LocalCluster) -> None:
        agent, client = Agent(), cluster.client

        @agent.subscribe("orders", subscription="bill")
        async def bill(ctx: Context, order: Order) -> None:
            if order.number == 1:
                await ctx.sleep(3_600_000)
            await ctx.publish("bills", order.number)

        await publish(cluster, 1, 2, key="ada")
        await publish(cluster, 3, key="bob")
        cluster.work(agent, workers=2)
        await cluster.advance(60)
        await cluster.lose_leader(5)
        await publish(cluster, 4, key="ada")
        await cluster.advance(hours=2)
        assert [one.json() for one in (await client.topics.read("bills")).messages] == [3, 1, 2, 4]
        assert (await client.queues.get("default")).submitted_total == 4

    assert await crash_everywhere(scenario, sample=sample) >= (sample or 21)


async def test_a_dispatch_is_atomic_and_fenced(cluster: LocalCluster) -> None:
    topics, task = cluster.client.topics, TaskSpec("q")
    await topics.subscribe("orders", "s")
    await publish(cluster, 1)
    (expired,) = await topics.fetch("orders", "s")
    (current,) = await topics.fetch("orders", "s", wait_ms=None)
    with pytest.raises(CoordError, match="delivered again"):
        await topics.dispatch([(expired, task)])
    with pytest.raises(CoordError, match="missing"):
        await topics.dispatch([(current, TaskSpec("q", limits={"missing": 1}))])
    await topics.dispatch([(current, task)])
    with pytest.raises(CoordError, match="was acknowledged"):
        await topics.dispatch([(current, task)])
    assert (await cluster.client.queues.get("q")).submitted_total == 1


async def test_invalid_messages_become_dead_letters(cluster: LocalCluster) -> None:
    (agent, seen), topics = recorder(fairness=key("order.customer")), cluster.client.topics
    for value in (b"\xff", {"number": "x"}, {"number": 1, "customer": "c" * 300}):
        await topics.publish("orders", value, key="ada")
    await publish(cluster, 2, key="ada")
    await publish(cluster, 3, key="k" * 256)
    workers = cluster.work(agent)
    await cluster.advance(5)
    assert sorted(seen) == [2, 3]
    dead = await topics.dead_letters("orders", "bill")
    assert [one.offset for one in dead] == [1, 2, 3]
    assert "number" in dead[1].error
    await workers.stop()
    fixed, seen = recorder(name="charge", aliases=["bill"], subscription="bill")
    cluster.work(fixed)
    await topics.redrive("orders", "bill", [3])
    await cluster.advance(5)
    assert seen == [1]


@pytest.mark.parametrize(("strategy", "billed"), [("ordered", [3, 2]), ("ordered_blocking", [3])])
async def test_a_dead_task_blocks_its_key_only_on_request(
    cluster: LocalCluster, strategy: str, billed: list[int]
) -> None:
    agent, seen = recorder(retry=Retry(2), concurrency_strategy=strategy)
    await publish(cluster, -1, 2, key="ada")
    await publish(cluster, 3)
    cluster.work(agent)
    await cluster.advance(60)
    assert seen == billed


async def test_unordered_tasks_follow_their_own_options(cluster: LocalCluster) -> None:
    agent, seen = recorder(ordered=False, concurrency=2, from_end=True, rate=Rate(1_000, 1_000))
    await cluster.client.auth.put_user("worker", ["operator"])  # to create the rate limit
    await publish(cluster, 0)
    cluster.work(agent)
    await cluster.settle()
    await publish(cluster, 1, 2, 3, key="ada")
    await cluster.advance(1.5)
    assert sorted(seen) == [1, 2]


async def test_a_plain_function_gets_a_large_value_and_labels(cluster: LocalCluster) -> None:
    agent, seen, large = Agent(), list[object](), bytes(range(256)) * 5_000

    @agent.subscribe("files", subscription="store")
    def store(ctx: TaskContext, data: bytes) -> None:
        seen.extend([data == large, ctx.labels])

    await cluster.client.topics.publish("files", large, key="a")
    cluster.work(agent)
    await cluster.advance(1)
    assert seen == [True, {"topic": "files", "offset": "1", "message_key": "a"}]


@pytest.mark.slow
async def test_a_backlog_waits_in_its_topic(cluster: LocalCluster) -> None:
    agent, seen = recorder()
    await publish(cluster, *range(700))
    await publish(cluster, *range(700, 1_400))
    cluster.work(agent, slots=1)
    await cluster.advance(5)
    assert (await cluster.client.queues.get("default")).submitted_total == 1_100
    cluster.work(agent, slots=500, name="large")
    await cluster.advance(10)
    assert sorted(seen) == list(range(1_400))


async def test_messages_outlast_a_missing_right_and_a_full_queue(cluster: LocalCluster) -> None:
    (agent, seen), client = recorder(retention_ms=1_000), cluster.client
    await client.auth.put_user("worker", ["worker"])
    await client.queues.configure("default", quota_tasks=3)
    await publish(cluster, *range(10))
    with capture_logs() as logs:
        cluster.work(agent)
        await cluster.advance(100)
    (warning,) = [one for one in logs if one["log_level"] == "warning"]
    assert "submit" in warning["error"]
    await client.auth.put_user("worker", ["worker", "submitter"])
    await cluster.advance(100)
    assert sorted(seen) == list(range(10))


async def test_only_a_new_topic_gets_a_new_subscription(cluster: LocalCluster) -> None:
    (agent, seen), topics = recorder(), cluster.client.topics
    await publish(cluster, 1)
    cluster.work(agent)
    await cluster.advance(5)
    await topics.unsubscribe("orders", "bill")
    await cluster.advance(60)
    await topics.delete("orders")
    await publish(cluster, 2)
    await cluster.advance(60)
    assert seen == [1, 2]


@pytest.mark.parametrize(
    ("options", "advice"),
    [
        ({"concurrency": 3}, "ordered=False"),
        ({"concurrency_strategy": "replace"}, "ordered=False"),
        ({"cache_ms": 5}, "cannot have cache_ms"),
        ({"subscription": "a\n"}, "control characters"),
    ],
)
def test_invalid_options_are_explained(options: dict[str, Any], advice: str) -> None:
    with pytest.raises((TypeError, ValueError), match=advice):
        recorder(**options)


def test_a_subscriber_takes_one_value() -> None:
    for function in (lambda: None, lambda one, other: None):
        with pytest.raises(TypeError, match="must take the message's value"):
            Agent().subscribe("orders", subscription="s")(function)


@pytest.mark.parametrize(("name", "expected"), [("bill", [2]), ("audit", [1, 2])])
async def test_only_the_name_decides_where_a_subscriber_starts(
    cluster: LocalCluster, name: str, expected: list[int]
) -> None:
    first, billed = recorder(queue="shop")
    async with cluster.work(first):
        await publish(cluster, 1, key="a")
        await cluster.advance(30)
    await publish(cluster, 2, key="a")
    second, seen = recorder(queue="other", subscription=name)
    cluster.work(second)
    await cluster.advance(30)
    assert (billed, seen) == ([1], expected)


async def test_expired_deliveries_keep_their_order(cluster: LocalCluster) -> None:
    (agent, seen), topics = recorder(), cluster.client.topics
    async with cluster.work(agent):
        await cluster.advance(1)
    await publish(cluster, 1, 2, 3, key="a")
    assert await topics.fetch("orders", "bill", 10, wait_ms=None)
    await cluster.advance(30)
    cluster.work(agent, workers=3)
    await cluster.advance(10)
    assert seen == [1, 2, 3]
