"""A connection breaks for the client while the node's end stays open. What the client waits for
must reach its new connection."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from chaos.testbed.proxy import Door, Links
from chaos.testbed.socket_owner import CLIENTS
from coord.client import Client
from coord.client.tasks.work_link import WorkLink
from coord.node.rpc.services.context import Backend
from coord.node.runtime.repeats import Repeats
from tests.support.chaos_clusters import running
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = pytest.mark.integration
SOON_S = 3  # less than any poll or lease here


@pytest.fixture
def parked(monkeypatch):
    """The paths of the calls that have begun to wait."""
    paths, original = [], Backend.parked

    def note(self, call):
        paths.append(call.path.rpartition("/")[2])
        return original(self, call)

    monkeypatch.setattr(Backend, "parked", note)
    return paths


@asynccontextmanager
async def clients(**options):
    """Yield a direct client, one behind a proxy, and a function that breaks its connections."""
    links = Links()
    async with local_node(**options) as node:
        door = Door(links, "node", int(node.address.rpartition(":")[2]), lambda *_: CLIENTS)
        address = f"127.0.0.1:{await door.open()}"
        try:
            async with Client(node.address) as direct, Client(address) as remote:
                yield direct, remote, links.between(CLIENTS, "node").half_open
        finally:
            await door.close()


async def takes_tasks_after(disturb, direct, remote):
    connections = []
    async with remote.tasks.work(
        ["q"], slots=8, lease_ttl_ms=30_000, on_connected=lambda: connections.append(1)
    ) as work:
        tasks = aiter(work)
        await direct.tasks.submit("q")
        await anext(tasks)
        before = len(connections)
        await disturb()
        await eventually(lambda: len(connections) > before and not work._link._recovering, 20)
        for _ in range(6):
            submitted = await direct.tasks.submit("q")
            claim = await asyncio.wait_for(anext(tasks), SOON_S)
            assert (claim.task_id, claim.attempt) == (submitted.task_id, 1)


@pytest.mark.slow
@pytest.mark.parametrize("disabled", ["nothing", "worker", "node"])
async def test_new_tasks_reach_the_new_stream(disabled, monkeypatch, parked):
    """The safeguard of either side is enough."""

    async def never(*_):
        return False

    if disabled == "worker":
        monkeypatch.setattr(WorkLink, "_revoke", never)
    if disabled == "node":
        monkeypatch.setattr(Repeats, "enter", lambda *_: False)
    async with clients() as (direct, remote, cut):

        async def disturb():
            await eventually(lambda: parked.count("Claim") >= 2)
            cut()

        await takes_tasks_after(disturb, direct, remote)


@pytest.mark.slow
async def test_a_dead_stream_that_follows_a_new_leader_takes_nothing(tmp_path):
    async with (
        running(tmp_path) as cluster,
        Client(cluster.endpoints) as direct,
        Client(cluster.endpoints) as remote,
    ):

        async def disturb():
            # The old leader hears nothing more from the worker, and forwards its claims.
            leader = await cluster.leader()
            cluster.links.between(CLIENTS, leader).half_open()
            other = next(one for one in cluster.node_ids if one != leader)
            await direct.cluster.transfer_leader(other)

        await takes_tasks_after(disturb, direct, remote)


async def wait_across_a_break(wait, rival, method, parked, cut):
    """Start a wait, and another caller's behind it. Return both once the first was repeated."""
    waits = []
    for start in wait, rival:
        count = parked.count(method)
        waits.append(asyncio.ensure_future(start()))
        await eventually(lambda count=count: parked.count(method) > count)
    count = parked.count(method)
    cut()
    await eventually(lambda: parked.count(method) > count)
    return waits


async def one_is_served(waits):
    done, _ = await asyncio.wait(waits, timeout=SOON_S, return_when=asyncio.FIRST_COMPLETED)
    for wait in waits:
        wait.cancel()
    await asyncio.gather(*waits, return_exceptions=True)
    (served,) = done
    return served.result()


async def test_a_task_reaches_a_live_claim(parked):
    async with clients() as (direct, remote, cut):
        claims = [lambda c=c: c.tasks.claim(["q"], wait_ms=20_000) for c in (remote, direct)]
        waits = await wait_across_a_break(*claims, "Claim", parked, cut)
        submitted = await direct.tasks.submit("q")
        assert [one.task_id for one in await one_is_served(waits)] == [submitted.task_id]


async def test_a_message_reaches_a_live_fetch(parked):
    async with clients() as (direct, remote, cut):
        await direct.topics.create("t")
        await direct.topics.subscribe("t", "s")
        fetches = [lambda c=c: c.topics.fetch("t", "s", wait_ms=20_000) for c in (remote, direct)]
        waits = await wait_across_a_break(*fetches, "Fetch", parked, cut)
        await direct.topics.publish("t", b"news")
        assert len(await one_is_served(waits)) == 1


async def test_a_message_reaches_a_live_receiver_of_a_mailbox(parked):
    async with clients() as (direct, remote, cut):
        await direct.mailboxes.send("box", b"first")
        await direct.mailboxes.receive("box")
        receives = [lambda c=c: c.mailboxes.receive("box") for c in (remote, direct)]
        waits = await wait_across_a_break(*receives, "Fetch", parked, cut)
        await direct.mailboxes.send("box", b"news")
        assert await one_is_served(waits) is not None


async def test_a_slot_of_a_limit_reaches_a_live_call(parked):
    async with clients() as (direct, remote, cut):
        await direct.limits.set("api", slots=1)
        held = {}
        for name, client in (("holder", direct), ("first", remote), ("second", direct)):
            await direct.tasks.submit("q")
            (held[name],) = await client.tasks.claim(["q"])
        assert await direct.limits.take(held["holder"], "api", use=1, wait_ms=0)
        waits = await wait_across_a_break(
            lambda: remote.limits.take(held["first"], "api", use=1, wait_ms=20_000),
            lambda: direct.limits.take(held["second"], "api", use=1, wait_ms=20_000),
            "TakeLimit",
            parked,
            cut,
        )
        await direct.tasks.complete(held["holder"], b"")
        assert await one_is_served(waits)


@pytest.mark.parametrize("gives_up", [False, True])
async def test_a_lock_reaches_a_live_waiter(parked, gives_up):
    async with clients() as (direct, remote, cut):
        grant = await direct.locks.acquire("l")
        acquires = [lambda c=c: c.locks.acquire("l", wait_ms=20_000) for c in (remote, direct)]
        waits = await wait_across_a_break(*acquires, "Acquire", parked, cut)
        if gives_up:
            waits[0].cancel()
            await asyncio.gather(waits.pop(0), return_exceptions=True)
        await direct.locks.release(grant)
        assert (await one_is_served(waits)).fencing_token > grant.fencing_token
