"""New certificates and new authorities while three nodes serve clients: no call fails."""

from __future__ import annotations

import asyncio
import datetime as dt
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import grpc.aio
import pytest

from coord.client import Client
from coord.client.transport.errors import from_rpc_error
from coord.node import security as node_security
from coord.node.config import load_config
from coord.node.node import Node
from coord.node.provision.cluster import ClusterFiles, create
from coord.node.provision.layout import ClusterPlan, NodePlan
from coord.pb import etcd_rpc_pb2 as etcd
from coord.security.channels import Pem, Security, aio_channel
from coord.security.credentials import Credentials, load_credentials
from coord.security.node_certificates import utc_now
from tests.support.ports import free_port
from tests.support.secured import authorization
from tests.support.waiting import eventually

KEEP = dt.timedelta(seconds=6)
PAUSE_S = 0.05  # between the calls of one caller
# A connection of its own for every call.
OPTIONS = (("grpc.use_local_subchannel_pool", 1),)


class Load:
    """Callers that go on until they are told to stop. The first failure ends the test."""

    def __init__(self, files: ClusterFiles) -> None:
        self.calls = 0
        self._files = files
        self._stopping = False

    async def keep_calling(self, client: Client, key: str) -> None:
        """Write and read over the connections of one client."""
        number = 0
        while not self._stopping:
            number += 1
            await client.kv.put(key, str(number))
            found = await client.kv.get(key)
            assert found is not None
            assert found.value == str(number).encode()
            self.calls += 2
            await asyncio.sleep(PAUSE_S)

    async def keep_connecting(self, node: NodePlan) -> None:
        """Make a new connection for each call, with the credentials as they are then."""
        while not self._stopping:
            await call_once(node, load_credentials(self._files.credentials))
            self.calls += 1
            await asyncio.sleep(PAUSE_S)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Call while the block runs."""
        async with AsyncExitStack() as stack:
            clients = [
                await stack.enter_async_context(Client(credentials=self._files.credentials))
                for _ in range(2)
            ]
            async with asyncio.TaskGroup() as callers:
                for number, client in enumerate(clients):
                    callers.create_task(self.keep_calling(client, f"k{number}"))
                for node in self._files.plan.nodes:
                    callers.create_task(self.keep_connecting(node))
                try:
                    yield
                finally:
                    self._stopping = True


async def call_once(node: NodePlan, shown: Credentials) -> None:
    """Write over a connection of its own. Nothing is repeated."""
    security = Security(Pem(shown.roots, shown.certificate, shown.key))
    async with aio_channel(node.client_address, OPTIONS, security) as channel:
        put = etcd.PutRequest(key=node.node_id.encode(), value=b"v").SerializeToString()
        call = channel.unary_unary("/etcdserverpb.KV/Put")
        await call(put, metadata=(authorization(shown.token),), timeout=10)


@asynccontextmanager
async def cluster(folder: Path, *, client_certificates: bool) -> AsyncIterator[ClusterFiles]:
    plan = ClusterPlan(
        "c",
        tuple(NodePlan(f"n{i}", "127.0.0.1", free_port(), free_port()) for i in (1, 2, 3)),
        client_certificates,
    )
    files = create(folder / "cluster", plan)
    async with AsyncExitStack() as stack:
        for node in plan.nodes:
            started = Node(
                load_config({"shutdown_grace_ms": 100}, files.configuration_of(node.node_id))
            )
            await started.start()
            stack.push_async_callback(started.stop)
        async with Client(credentials=files.credentials) as client:
            await client.kv.put("serving", "")  # the calls of `call_once` are not repeated
        yield files


@pytest.mark.parametrize("client_certificates", [pytest.param(False, marks=pytest.mark.long), True])
@pytest.mark.slow
async def test_everything_is_replaced_under_load(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, client_certificates: bool
) -> None:
    monkeypatch.setattr(node_security, "LOOK_AGAIN_S", 0.2)
    async with cluster(tmp_path, client_certificates=client_certificates) as files:
        load = Load(files)
        async with load.running(), Client(credentials=files.credentials) as observer:

            async def wait_until_used(days: int) -> None:
                """Every node has a certificate that is valid for that long."""
                least = (utc_now() + dt.timedelta(days=days - 1)).timestamp() * 1_000
                async with asyncio.timeout(20):
                    while True:
                        members = (await observer.cluster.status()).members
                        if all(one.certificate_expires_unix_ms > least for one in members):
                            return
                        await asyncio.sleep(PAUSE_S)

            first = load_credentials(files.credentials)
            ClusterFiles(files.directory, files.plan, 500).renew()
            await wait_until_used(500)
            await call_once(files.plan.nodes[0], first)
            ClusterFiles(files.directory, files.plan, 600).replace_authority(KEEP)
            ends_at = utc_now() + KEEP
            await call_once(files.plan.nodes[0], first)
            await wait_until_used(600)
            await eventually(lambda: utc_now() > ends_at, what="the old authority has ended")
            so_far = load.calls
            await eventually(lambda: load.calls > so_far + 50, 20, "calls go on")
            with pytest.raises(grpc.aio.AioRpcError, match="UNAVAILABLE") as refusal:
                await call_once(files.plan.nodes[0], first)
            assert "if the cluster's CA was replaced" in from_rpc_error(refusal.value).message
