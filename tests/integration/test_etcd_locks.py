"""etcd's Lock and Election services, and etcdctl's own recipes for both."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import grpc
import pytest

from coord.core.base.levels import HIGHEST_LEVEL
from coord.pb import etcd_election_pb2 as election_pb
from coord.pb import etcd_lock_pb2 as lock_pb
from coord.pb import etcd_rpc_pb2 as pb
from coord.pb.etcd_election_pb2_grpc import ElectionStub
from coord.pb.etcd_lock_pb2_grpc import LockStub
from coord.pb.etcd_rpc_pb2_grpc import KVStub, LeaseStub
from coord.security.channels import aio_channel
from tests.support.etcd import ETCD, etcd_server
from tests.support.founded_cluster import founded_cluster
from tests.support.rpc import WithMetadata, local_node
from tests.support.secured import secured_node
from tests.support.virtual_time import on_virtual_time
from tests.support.waiting import eventually

needs_etcdctl = pytest.mark.skipif(not shutil.which("etcdctl"), reason="etcdctl is not installed")


class Etcd:
    """The stubs of a server that has the leases 1 to 4 and 0xAB."""

    def __init__(self, channel: Any) -> None:
        self.kv, self.leases = KVStub(channel), LeaseStub(channel)
        self.locks, self._channel = LockStub(channel), channel

    @property
    def elections(self) -> Any:
        """Not available on virtual time, whose channel has no server streams."""
        return ElectionStub(self._channel)

    async def grant(self) -> Etcd:
        for lease in (1, 2, 3, 4, 0xAB):
            await self.leases.LeaseGrant(pb.LeaseGrantRequest(ID=lease, TTL=600))
        return self

    def lock(self, lease: int) -> Any:
        return self.locks.Lock(lock_pb.LockRequest(name=b"x", lease=lease))

    def campaign(self, lease: int, value: bytes) -> Any:
        request = election_pb.CampaignRequest(name=b"x", lease=lease, value=value)
        return self.elections.Campaign(request)

    async def has(self, *keys: bytes) -> None:
        """Wait until exactly these keys exist."""
        request = pb.RangeRequest(key=b"x/", range_end=b"x0")
        async with asyncio.timeout(20):
            found = None
            while found != keys:
                await asyncio.sleep(0.005)
                found = tuple(one.key for one in (await self.kv.Range(request)).kvs)


async def error_of(call: Any) -> tuple[str, str]:
    with pytest.raises(grpc.aio.AioRpcError) as caught:
        await call
    return caught.value.code().name, caught.value.details() or ""


@pytest.fixture(
    params=[
        "coord",
        pytest.param(
            "etcd", marks=[pytest.mark.long, pytest.mark.skipif(not ETCD, reason="no etcd")]
        ),
    ]
)
async def etcd(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Etcd]:
    """A node, or the real etcd, which must pass the same tests."""
    if request.param == "coord":
        async with local_node() as node:
            yield await Etcd(node.stubs.channel).grant()
        return
    with etcd_server(tmp_path) as address:
        async with aio_channel(address) as channel:
            yield await Etcd(channel).grant()


async def test_a_lock_passes_on_in_order_and_skips_who_has_left(etcd: Etcd) -> None:
    assert (await etcd.lock(0xAB)).key == (await etcd.lock(0xAB)).key == b"x/ab"
    gone = etcd.lock(3)
    await etcd.has(b"x/3", b"x/ab")
    second = etcd.lock(2)
    await etcd.has(b"x/2", b"x/3", b"x/ab")
    third = etcd.lock(1)
    await etcd.has(b"x/1", b"x/2", b"x/3", b"x/ab")
    gone.cancel()
    await etcd.has(b"x/1", b"x/2", b"x/ab")
    assert not second.done()
    await etcd.locks.Unlock(lock_pb.UnlockRequest(key=b"x/ab"))
    assert (await second).key == b"x/2"
    assert not third.done()
    await etcd.leases.LeaseRevoke(pb.LeaseRevokeRequest(ID=2))
    assert (await third).key == b"x/1"


async def test_a_lock_without_a_lease_gets_one(etcd: Etcd) -> None:
    (held,) = (await etcd.kv.Range(pb.RangeRequest(key=(await etcd.lock(0)).key))).kvs
    lease = await etcd.leases.LeaseTimeToLive(pb.LeaseTimeToLiveRequest(ID=held.lease))
    assert lease.grantedTTL == 60
    assert (await error_of(etcd.lock(99)))[1] == "etcdserver: requested lease not found"


async def test_an_election(etcd: Etcd) -> None:
    stub, name = etcd.elections, election_pb.LeaderRequest(name=b"x")
    assert await error_of(stub.Leader(name)) == ("UNKNOWN", "election: no leader")
    observer = stub.Observe(name)
    first = (await etcd.campaign(1, b"one")).leader
    seen = (await observer.read()).kv
    assert (first.name, first.key, first.lease) == (b"x", b"x/1", 1)
    assert (seen.key, seen.value, seen.create_revision) == (b"x/1", b"one", first.rev)
    second = etcd.campaign(2, b"two")
    await etcd.has(b"x/1", b"x/2")
    await stub.Proclaim(election_pb.ProclaimRequest(leader=first, value=b"ready"))
    assert (await observer.read()).kv.value == (await stub.Leader(name)).kv.value == b"ready"
    assert (await etcd.campaign(1, b"again")).leader == first
    assert (await observer.read()).kv.value == b"again"
    await stub.Resign(election_pb.ResignRequest(leader=first))
    assert (await second).leader.rev > first.rev
    assert (await observer.read()).kv.value == b"two"
    late = stub.Proclaim(election_pb.ProclaimRequest(leader=first, value=b"late"))
    assert await error_of(late) == ("UNKNOWN", "election: not leader")
    await stub.Resign(election_pb.ResignRequest(leader=first))
    missing = stub.Resign(election_pb.ResignRequest())
    assert await error_of(missing) == ("UNKNOWN", '"leader" field must be provided')
    observer.cancel()


async def test_a_waiter_whose_lease_ends_never_gets_the_lock() -> None:
    async with local_node() as node:
        etcd = await Etcd(node.stubs.channel).grant()
        await etcd.lock(1)
        waiter = etcd.lock(2)
        await etcd.has(b"x/1", b"x/2")
        await etcd.leases.LeaseRevoke(pb.LeaseRevokeRequest(ID=2))
        assert await error_of(waiter) == ("UNKNOWN", "mutex: session is expired")


@on_virtual_time
async def test_a_waiter_whose_lease_is_overdue_never_gets_the_lock() -> None:
    """Both leases expire together, but a log entry has room for the end of only one."""
    async with local_node() as node:
        await eventually(lambda: node.server.backend.state.level == HIGHEST_LEVEL)
        etcd = Etcd(node.stubs.channel)
        ctx = node.server.backend.state.ctx
        ctx.limits = replace(ctx.limits, max_expiries_per_batch=1)
        grants = [pb.LeaseGrantRequest(ID=lease, TTL=5) for lease in range(1, 10)]
        await asyncio.gather(*[etcd.leases.LeaseGrant(one) for one in grants])
        await etcd.lock(1)
        assert await error_of(etcd.lock(9)) == ("UNKNOWN", "mutex: session is expired")


@on_virtual_time
@pytest.mark.parametrize("turns", range(4))
async def test_a_cancelled_call_leaves_the_lock_to_its_retry(turns: int) -> None:
    async with local_node() as node:
        await eventually(lambda: node.server.backend.state.level == HIGHEST_LEVEL)
        etcd = await Etcd(node.stubs.channel).grant()
        await etcd.lock(1)
        first = asyncio.ensure_future(etcd.lock(2))
        await etcd.has(b"x/1", b"x/2")
        retry = asyncio.ensure_future(etcd.lock(2))
        await asyncio.sleep(0.1)
        unlock = asyncio.ensure_future(etcd.locks.Unlock(lock_pb.UnlockRequest(key=b"x/1")))
        for _ in range(turns):
            await asyncio.sleep(0)
        first.cancel()
        await unlock
        assert (await retry).key == b"x/2"
        await asyncio.sleep(0.1)
        await etcd.has(b"x/2")


async def test_a_name_is_not_blocked_by_keys_that_merely_begin_with_it(etcd: Etcd) -> None:
    await etcd.kv.Put(pb.PutRequest(key=b"xyz"))
    assert (await etcd.campaign(1, b"one")).leader.key == b"x/1"


async def test_an_observer_hears_nothing_after_its_right_is_revoked() -> None:
    async with secured_node() as node:
        admin = await Etcd(WithMetadata(node.channel, *node.admin.metadata)).grant()
        ann = Etcd(WithMetadata(node.channel, *(await node.person("ann", "reader")).metadata))
        await admin.campaign(1, b"one")
        observer = ann.elections.Observe(election_pb.LeaderRequest(name=b"x"))
        assert (await observer.read()).kv.value == b"one"
        denied = ("PERMISSION_DENIED", "etcdserver: permission denied")
        assert await error_of(ann.lock(2)) == denied
        await node.put_user("ann")
        await admin.campaign(1, b"secret")
        assert await error_of(observer.read()) == denied


@pytest.mark.slow
@needs_etcdctl
async def test_etcdctl_locks_and_elects_over_tls(tmp_path: Path) -> None:
    async with founded_cluster(tmp_path) as cluster, contextlib.AsyncExitStack() as stack:
        client, password = cluster.client, "correct horse battery"
        await client.auth.put_user("ann", roles=["worker"], password=password)
        roots = cluster.files.directory / "authority/ca.crt"

        async def end(process: asyncio.subprocess.Process) -> None:
            if process.returncode is None:
                process.kill()
            await process.wait()

        async def start(*arguments: str) -> Any:
            process = await asyncio.create_subprocess_exec(
                *("etcdctl", f"--endpoints=https://{client.endpoints[0]}", f"--cacert={roots}"),
                *("--dial-timeout=20s", "--command-timeout=20s", f"--user=ann:{password}"),
                *arguments,
                stdout=asyncio.subprocess.PIPE,
            )
            stack.push_async_callback(end, process)
            return process

        async def queued(prefix: str) -> None:
            async with asyncio.timeout(30):
                while len(await client.kv.get_prefix(prefix)) < 2:  # noqa: ASYNC110
                    await asyncio.sleep(0.02)

        async def value(process: Any) -> bytes:
            assert (await process.stdout.readline()).startswith(b"e/")
            return bytes(await process.stdout.readline())

        holder = await start("lock", "l")
        assert (await holder.stdout.readline()).startswith(b"l/")
        waiter = await start("lock", "l", "echo", "mine")
        await queued("l/")
        holder.terminate()
        assert ((await waiter.communicate())[0], waiter.returncode) == (b"mine\n", 0)

        first, listener = await start("elect", "e", "one"), await start("elect", "-l", "e")
        assert await value(first) == await value(listener) == b"one\n"
        second = await start("elect", "e", "two")
        await queued("e/")
        first.terminate()
        assert await value(second) == await value(listener) == b"two\n"
