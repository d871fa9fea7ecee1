"""`ctx.receive_batch`."""

import asyncio

import pytest

from agentnode import Agent, Context, InvalidMessageError, TaskContext, WaitTimeoutError
from coord.client import NewMessage
from coord.testing import LocalCluster, crash_everywhere
from tests.support.cross_products import sampled

BURST = {"quiet_ms": 10_000, "max_wait_ms": 30_000, "returns": int}


@pytest.fixture
async def cluster():
    async with LocalCluster() as running:
        yield running
        running.check_replays()


def values(batch):
    return [one.value for one in batch]


def forwarder(blocking=False, **changes):
    agent, burst = Agent(), BURST | changes

    async def in_coroutine(ctx: Context) -> None:
        await ctx.send("out", values(await ctx.receive_batch(**burst)))
        await ctx.sleep(1)
        ctx.restart()

    def in_thread(ctx: TaskContext) -> None:
        ctx.send("out", values(ctx.receive_batch(**burst)))
        ctx.sleep(1)
        ctx.restart()

    agent.mailbox("in")(in_thread if blocking else in_coroutine)
    return agent


async def send(cluster, *messages, every_s=7):
    for one in messages:
        await cluster.client.mailboxes.send("in", one)
        await cluster.advance(every_s)


async def forwarded(cluster, wait_ms=200_000):
    found = []
    while message := await cluster.client.mailboxes.receive("out", wait_ms=wait_ms):
        found.append(message.json())
    return found


async def expect_after(cluster, seconds, batch):
    await cluster.advance(seconds - 0.5)
    assert await forwarded(cluster, 0) == []
    await cluster.advance(1)
    assert await forwarded(cluster, 0) == [batch]


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("blocking", [False, True]),
    pytest.mark.parametrize("key", [None, "burst"]),
)
async def test_a_burst_ends_at_the_maximum_wait_or_when_it_is_quiet(cluster, blocking, key):
    cluster.work(forwarder(blocking, key=key))
    await send(cluster, 0, 1, 2, 3)
    await send(cluster, 4, every_s=0)
    await expect_after(cluster, 2, [0, 1, 2, 3, 4])
    await send(cluster, 5, 6)
    await expect_after(cluster, 3, [5, 6])


async def test_an_old_backlog_is_one_batch_without_a_wait(cluster):
    await send(cluster, 1, 2, 3, every_s=60)
    cluster.work(forwarder())
    assert await forwarded(cluster, 2_000) == [[1, 2, 3]]


async def test_new_durations_apply_to_a_burst_in_progress(cluster):
    async with cluster.work(forwarder()):
        await send(cluster, 1, 2, 3)
    cluster.work(forwarder(quiet_ms=1, max_wait_ms=1))
    assert await forwarded(cluster) == [[1, 2, 3]]


async def with_an_invalid_message(cluster):
    cluster.work(forwarder())
    await send(cluster, 1, 2, "x", 3, 4, every_s=1)
    assert [one for batch in await forwarded(cluster) for one in batch] == [1, 2, 3, 4]
    assert len(await cluster.client.mailboxes.dead_letters("in")) == 1


async def with_a_lost_race(cluster, restarts=True):
    agent = Agent()

    @agent.mailbox("in")
    async def racer(ctx: Context, races: bool = True) -> None:
        if races:
            batch = asyncio.create_task(ctx.receive_batch(quiet_ms=900_000))
            await ctx.sleep(5_000)
            batch.cancel()
            if restarts:
                ctx.restart(False)
        await ctx.send("out", [await ctx.receive(), *values(await ctx.receive_batch(**BURST))])
        ctx.restart(False)

    cluster.work(agent)
    await send(cluster, 1, 2, 3, 4, every_s=2)
    assert await forwarded(cluster) == [[1, 2, 3, 4]]


async def with_a_receive_after_a_lost_race(cluster):
    await with_a_lost_race(cluster, restarts=False)


STORIES = [with_an_invalid_message, with_a_lost_race, with_a_receive_after_a_lost_race]


@pytest.mark.slow
@pytest.mark.parametrize("story", STORIES)
async def test_no_message_is_lost_or_reordered(cluster, story):
    await story(cluster)


@pytest.mark.long
@pytest.mark.parametrize("story", STORIES)
async def test_a_crash_anywhere_changes_nothing(story):
    assert await crash_everywhere(story) > 10


async def test_a_handler_can_catch_an_invalid_message_and_the_timeout(cluster):
    agent = Agent()

    @agent.task()
    async def reader(ctx: Context) -> list:
        found = []
        while True:
            try:
                found.append(values(await ctx.receive_batch("in", timeout_ms=60_000, **BURST)))
            except InvalidMessageError:
                found.append("invalid")
            except WaitTimeoutError:
                return found

    cluster.work(agent)
    run = await reader.submit()
    await send(cluster, "x", 1, "y", 2, 3, every_s=1)
    assert await run.result() == ["invalid", [1], "invalid", [2, 3]]


@pytest.mark.long
async def test_a_batch_has_at_most_a_thousand_messages(cluster):
    await send(cluster, 0)
    await cluster.client.topics.publish_many(NewMessage("mailbox/in", n) for n in range(1, 1_001))
    cluster.work(forwarder())
    assert await forwarded(cluster) == [list(range(1_000)), [1_000]]


@pytest.mark.long
async def test_a_thousand_agents_get_their_own_bursts(cluster):
    cluster.work(forwarder(), slots=100)
    for _ in range(3):
        await asyncio.gather(*[cluster.client.mailboxes.send(f"in/{n}", n) for n in range(1_000)])
        await cluster.advance(2)
    assert sorted(await forwarded(cluster)) == [[n] * 3 for n in range(1_000)]
