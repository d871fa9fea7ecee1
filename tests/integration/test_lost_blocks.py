"""A block that has lost its grant raises at its end, and a party that gave up does not count."""

import asyncio
import contextlib

import pytest

from agentnode import Agent, Context, Retry
from coord.client import Client, StaleFencingTokenError, TaskFailedError
from coord.client.sync import Client as BlockingClient
from coord.replication.port import Role
from coord.testing import LocalCluster
from tests.integration.test_primitives import fail_over
from tests.support.rpc import local_node
from tests.support.strict import claiming_as_last_release
from tests.support.virtual_time import on_virtual_time

BLOCKS = {
    "lock": lambda client: client.locks.lock("x"),
    "several": lambda client: client.locks.lock_all(["w", "x", "y"]),
    "semaphore": lambda client: client.semaphores.hold("x", 1),
    "election": lambda client: client.elections.lead("x"),
}


@contextlib.asynccontextmanager
async def two_clients():
    async with local_node() as node, Client(node.address) as one, Client(node.address) as other:
        yield node, one, other


async def take_away(other, held):
    grant = held.grants["x"] if hasattr(held, "grants") else held
    await other.locks.release_by_token("x", grant.fencing_token)


@on_virtual_time
@pytest.mark.parametrize("is_notified", [False, True])
@pytest.mark.parametrize("kind", BLOCKS)
async def test_a_loss_that_nobody_has_looked_for_raises(kind, is_notified):
    async with two_clients() as (_, client, other):
        async with BLOCKS[kind](client):
            await asyncio.sleep(60)

        async def lose():
            async with BLOCKS[kind](client) as held:
                await take_away(other, held)
                if is_notified:
                    await asyncio.sleep(1)

        with pytest.raises(StaleFencingTokenError, match="'x' was lost before its block ended"):
            await lose()
        assert not await other.locks.list()


@on_virtual_time
@pytest.mark.parametrize("kind", BLOCKS)
async def test_code_that_looks_at_lost_handles_the_loss_itself(kind):
    async with two_clients() as (_, client, other):
        async with BLOCKS[kind](client) as held:
            await take_away(other, held)
            await held.lost.wait()
        async with BLOCKS[kind](client) as held:
            assert not held.lost.is_set()
            await take_away(other, held)


@on_virtual_time
async def test_an_outage_that_outlasts_the_session_is_a_loss():
    async with two_clients() as (node, client, _):
        with pytest.raises(StaleFencingTokenError, match="was lost"):
            async with client.locks.lock("x", ttl_ms=3_000):
                await fail_over(node, 60)


@on_virtual_time
async def test_what_is_not_reported_as_a_loss():
    async with two_clients() as (_, client, other):
        async with client.locks.lock("x") as grant:
            await client.locks.release(grant)
        async with client.groups.member("x") as grant:  # a membership excludes nobody
            await take_away(other, grant)

        async def fail(grant):
            await take_away(other, grant)
            raise KeyError

        with pytest.raises(KeyError):
            async with client.locks.lock("x") as grant:
                await fail(grant)


async def test_the_blocking_client():
    def lose(address, *, looks):
        with BlockingClient(address) as client, client.locks.lock("x") as grant:
            client.locks.release_by_token("x", grant.fencing_token)
            return looks and grant.lost.wait(10)

    async with local_node() as node:
        assert await asyncio.to_thread(lose, node.address, looks=True)
        with pytest.raises(StaleFencingTokenError, match="was lost"):
            await asyncio.to_thread(lose, node.address, looks=False)


async def test_a_step_fails_unless_its_run_is_spared():
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def sell(ctx: Context) -> str:
        async def update() -> str:
            async with ctx.client.locks.lock("x") as grant:
                await take_away(ctx.client, grant)
            return "sold"

        return await ctx.step(update)

    with claiming_as_last_release():
        async with LocalCluster() as cluster:
            cluster.work(agent)
            assert await (await sell.submit()).result() == "sold"
    async with LocalCluster() as cluster:
        cluster.work(agent)
        with pytest.raises(TaskFailedError, match="'x' was lost"):
            await (await sell.submit()).result()


async def gives_up(client):
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.7):
            await client.barriers.wait("b", parties=2)


@on_virtual_time
async def test_a_party_that_gave_up_does_not_let_the_next_one_pass():
    async with two_clients() as (_, one, other):
        for client in one, one, other, one:
            await gives_up(client)
        passes = await asyncio.gather(*[one.barriers.wait("b", parties=2) for _ in range(2)])
        assert sorted(each.index for each in passes) == [0, 1]


@on_virtual_time
async def test_a_party_that_gave_up_in_an_outage_leaves_before_the_next_arrives():
    async with two_clients() as (node, client, _):
        first = asyncio.ensure_future(gives_up(client))
        await asyncio.sleep(0.5)
        node.replicator.set_role(Role.FOLLOWER)
        await first
        await asyncio.sleep(3)
        node.replicator.set_role(Role.LEADER)
        for _ in range(5):
            await gives_up(client)
