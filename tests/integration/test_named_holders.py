"""The cleanup after one call of a named holder must not take away the grant of another call."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest

from coord.client import Client, LockGrant, UnavailableError
from coord.replication.port import Role
from tests.support.rpc import LocalNode, local_node
from tests.support.virtual_time import on_virtual_time

pytestmark = on_virtual_time

Take = Callable[..., Any]
TAKE: dict[str, Take] = {
    "exclusive": lambda client, **more: client.locks.acquire("x", holder="me", **more),
    "semaphore": lambda client, **more: client.semaphores.acquire("x", 1, holder="me", **more),
}
every_kind = pytest.mark.parametrize("take", TAKE.values(), ids=TAKE)


@pytest.fixture
async def node() -> AsyncIterator[LocalNode]:
    async with local_node() as node:
        yield node


@pytest.fixture
async def client(node: LocalNode) -> AsyncIterator[Client]:
    async with Client(node.address, session_ttl_ms=600_000) as client:
        await client.open_session()
        yield client


async def is_kept(client: Client, grant: LockGrant, seconds: float = 3) -> bool:
    await asyncio.sleep(seconds)
    await client.kv.put("k", "v", fence=grant.fence)
    return not grant.lost.is_set()


async def cancel_soon(call: Any) -> None:
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0):
            await call


@every_kind
async def test_a_retry_after_a_cancellation_keeps_its_grant(client: Client, take: Take) -> None:
    await cancel_soon(take(client))
    assert await is_kept(client, await take(client))


@every_kind
async def test_a_retry_after_an_outage_keeps_its_grant(
    node: LocalNode, client: Client, take: Take
) -> None:
    node.replicator.set_role(Role.FOLLOWER)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(take(client), 2)
    with pytest.raises(UnavailableError, match="earlier attempt"):
        await take(client, wait_ms=0, timeout_ms=500)
    node.replicator.set_role(Role.LEADER)
    assert await is_kept(client, await take(client))


@every_kind
async def test_a_cancelled_repetition_leaves_the_grant_alone(client: Client, take: Take) -> None:
    grant = await take(client)
    await cancel_soon(take(client))
    assert await is_kept(client, grant)


@every_kind
@pytest.mark.parametrize("cancel_both", [False, True])
async def test_the_last_of_two_calls_decides(client: Client, take: Take, cancel_both: bool) -> None:
    calls = [asyncio.ensure_future(take(client)) for _ in range(2)]
    await asyncio.sleep(0)
    for call in calls[: 1 + cancel_both]:
        call.cancel()
    if cancel_both:
        await asyncio.sleep(1)
        assert (await client.locks.get("x"), await client.semaphores.get("x")) == (None, None)
    else:
        assert await is_kept(client, await calls[1])


async def test_a_lock_that_was_given_up_can_be_taken_again(client: Client) -> None:
    first = await TAKE["exclusive"](client)
    first.lost.set()
    second = await TAKE["exclusive"](client)
    assert await is_kept(client, second)
    assert second.fencing_token > first.fencing_token


async def test_a_lock_that_is_given_up_during_a_repetition_stays_held(client: Client) -> None:
    first = await TAKE["exclusive"](client)
    second = asyncio.ensure_future(TAKE["exclusive"](client))
    await asyncio.sleep(0)
    first.lost.set()
    assert await is_kept(client, await second)


async def test_a_grant_that_expired_unnoticed_does_not_end_its_renewal(client: Client) -> None:
    """The process was paused: the clock says that the grant is lost, but no timer has run."""
    first = await TAKE["exclusive"](client)
    first.lost.told = True
    second = await TAKE["exclusive"](client)
    first.lost.set()
    assert await is_kept(client, second)
