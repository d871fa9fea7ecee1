"""A cluster with 100 ms between its nodes, each way, and the settings of slow-networks.md."""

from __future__ import annotations

import asyncio
import os
import tomllib
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from chaos.testbed.proxy import Condition, Door, Links
from coord.client import Client
from coord.node.config import ServerConfig
from coord.pb.cluster_pb2 import StatusRequest
from coord.security.credentials import Credentials, save_credentials
from tests.support.doctor import findings_of, has
from tests.support.pages import Page
from tests.support.ports import free_ports
from tests.support.secure_nodes import IDS, SecureCluster
from tests.support.secured import ADMIN
from tests.support.waiting import eventually

FAR = Condition(delay_ms=100, jitter_ms=5, bandwidth=20_000_000 // 8)
PAYLOAD_BYTES = 1_000_000


class DistantCluster(SecureCluster):
    """Nodes whose registered addresses are proxies, for replication and forwarding alike."""

    def __init__(self, folder: Path, **settings: Any) -> None:
        super().__init__(folder, **settings)
        self.links = Links()
        self.ports = {one: free_ports(2) for one in IDS}
        self.credentials = folder / "admin.credentials"
        roots = self.certificates.authority.pem
        save_credentials(self.credentials, Credentials(token=ADMIN.text, roots=roots))

    def config(self, node_id: str) -> ServerConfig:
        listen, peer_listen = (f"127.0.0.1:{port}" for port in self.ports[node_id])
        return (
            super()
            .config(node_id)
            .model_copy(update={"listen": listen, "peer_listen": peer_listen})
        )

    async def open_proxies(self, stack: AsyncExitStack) -> None:
        for member in self.config("n1").members:
            name = member.node_id
            self.links.between("others", name).set(FAR)
            self.links.between(name, "others").set(FAR)
            addresses = (member.client_address, member.peer_address)
            for address, port in zip(addresses, self.ports[name], strict=True):
                door = Door(self.links, name, port, lambda *_: "others")
                await door.open(int(address.rpartition(":")[2]))
                stack.push_async_callback(door.close)

    def views(self) -> set[tuple[int, str | None]]:
        """Return the terms and leaders that the nodes know."""
        statuses = [node.server.replicator.status() for node in self.nodes.values()]
        return {(one.term, one.leader_id) for one in statuses}


@asynccontextmanager
async def distant_cluster(folder: Path) -> AsyncIterator[DistantCluster]:
    settings = tomllib.loads(Page("operations/slow-networks.md").block("election_timeout_ms ="))
    cluster = DistantCluster(folder, **settings)
    async with AsyncExitStack() as stack:
        await cluster.open_proxies(stack)
        stack.push_async_callback(cluster.stop_all)
        for node_id in IDS:
            await cluster.start(node_id)
        await cluster.wait_for_leader()
        await cluster.wait_for_rules()
        yield cluster


async def cycles(client: Client, queue: str, size: int, count: int) -> None:
    for _ in range(count):
        payload = os.urandom(size)
        await client.tasks.submit(queue, payload)
        (task,) = await client.tasks.claim([queue], lease_ttl_ms=120_000)
        assert task.payload == payload
        await client.tasks.complete(task, b"done")


@pytest.mark.slow
@pytest.mark.parametrize(
    "rounds", [pytest.param(1, marks=pytest.mark.slow), pytest.param(8, marks=pytest.mark.long)]
)
async def test_the_leader_stays_under_load(tmp_path: Path, rounds: int) -> None:
    async with distant_cluster(tmp_path) as cluster:
        before, changes = cluster.views(), []
        for node in cluster.nodes.values():
            node.server.replicator.on_role_change(changes.append)
        leader = cluster.nodes[cluster.leader()].config.listen

        # The first call between two nodes has to connect, which takes several round trips.
        async with cluster.stubs(cluster.follower()) as stubs:
            status = await stubs.cluster.Status(StatusRequest())
        assert [one.reachable for one in status.members] == [True] * 3

        async with Client(leader, credentials=cluster.credentials, timeout_ms=90_000) as client:
            await asyncio.gather(
                *(cycles(client, f"large-{n}", PAYLOAD_BYTES, rounds) for n in range(6)),
                *(cycles(client, f"small-{n}", 100, 2 * rounds) for n in range(20)),
            )
        assert (cluster.views(), changes) == (before, [])
        assert cluster.links.between("others", cluster.follower()).passed_bytes > 5 * PAYLOAD_BYTES

        found = await findings_of(leader, credentials=str(cluster.credentials))
        assert has(found, "ok quorum"), found
        assert has(found, "ok clocks"), found
        assert not has(found, "skipped"), found


@pytest.mark.long
async def test_leadership_moves_on_request_and_after_a_failure(tmp_path: Path) -> None:
    async with (
        distant_cluster(tmp_path) as cluster,
        Client(cluster.endpoints, credentials=cluster.credentials) as client,
    ):
        target = cluster.follower()
        assert (await client.cluster.transfer_leader(target)).leader == target
        await cluster.nodes[target].server.replicator.stop()  # without a handover
        failed = cluster.nodes.pop(target)
        try:
            await eventually(lambda: cluster.leader() not in ("", target), what="a new leader")
            await cycles(client, "after", 100, 1)
        finally:
            await failed.stop()
