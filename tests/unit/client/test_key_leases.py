"""Leases on keys through the client, on the in-memory cluster."""

from __future__ import annotations

from collections.abc import AsyncIterator
from datetime import timedelta

import pytest

from coord.client import FailedPreconditionError, LeaseInfo, NotFoundError
from coord.testing import LocalCluster


@pytest.fixture
async def cluster() -> AsyncIterator[LocalCluster]:
    async with LocalCluster() as cluster:
        yield cluster


async def test_keys_end_with_their_lease(cluster: LocalCluster) -> None:
    client = cluster.client
    lease = await client.leases.grant(timedelta(seconds=9.5))
    await client.kv.put("k", "v", lease=lease.id)
    await cluster.advance(6)
    assert await client.leases.keep_alive(lease.id) == lease.ttl_ms == 10_000
    await cluster.advance(8.5)
    info = await client.leases.get(lease.id, keys=True)
    assert info == LeaseInfo(lease.id, 10_000, 1_000, (b"k",))
    await cluster.advance(1.5)
    assert await client.kv.get("k") is None
    assert await client.leases.get(lease.id) is None
    assert not await client.leases.revoke(lease.id)
    with pytest.raises(NotFoundError):
        await client.leases.keep_alive(lease.id)
    with pytest.raises(NotFoundError):
        await client.kv.put("k", "v", lease=lease.id)


async def test_a_lease_does_not_age_without_a_leader(cluster: LocalCluster) -> None:
    lease = await cluster.client.leases.grant(2_000)
    await cluster.lose_leader(30)
    assert await cluster.client.leases.list() == [lease.id]


async def test_bad_grants(cluster: LocalCluster) -> None:
    leases = cluster.client.leases
    assert (await leases.grant(1, lease_id=7)).ttl_ms == 2_000
    with pytest.raises(FailedPreconditionError, match="already exists"):
        await leases.grant(5_000, lease_id=7)
    with pytest.raises(ValueError, match="positive"):
        await leases.grant(0)


async def test_a_held_lease_lasts_for_its_block(cluster: LocalCluster) -> None:
    client = cluster.client
    async with client.leases.hold(3_000) as lease:
        await client.kv.put("k", "v", lease=lease.id)
        await cluster.advance(20)
        assert not lease.lost.is_set()
        assert await client.kv.get("k")
    assert await client.kv.get("k") is None


async def test_a_holder_learns_of_a_revocation_and_of_an_outage(cluster: LocalCluster) -> None:
    leases = cluster.client.leases
    async with leases.hold(3_000) as revoked, leases.hold(3_000) as cut_off:
        await leases.revoke(revoked.id)
        await cluster.advance(1.1)
        assert (revoked.lost.is_set(), cut_off.lost.is_set()) == (True, False)
        await cluster.lose_leader(3)
        assert cut_off.lost.is_set()


@pytest.mark.parametrize("wrong", [5, True, [1, 2], {}, None])
async def test_only_text_and_bytes_are_stored(cluster: LocalCluster, wrong: object) -> None:
    kv = cluster.client.kv
    await kv.put("k", bytearray(b"v"))
    for key, value in (("k", wrong), (wrong, "v")):
        with pytest.raises(TypeError, match="must be str or bytes"):
            await kv.put(key, value)
    assert (await kv.get("k")).value == b"v"
