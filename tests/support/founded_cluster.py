"""A cluster of one secured node in this process, set up as `coord init` does it, and machines that
can join it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from coord.client import Client
from coord.node.config import load_config
from coord.node.join import Newcomer, join
from coord.node.node import Node
from coord.node.provision.cluster import ClusterFiles, create
from coord.node.provision.layout import ClusterPlan, NodePlan
from tests.support.ports import free_ports


@dataclass
class FoundedCluster:
    """See the module. `client` is the administrator."""

    files: ClusterFiles
    client: Client
    stack: AsyncExitStack
    folder: Path
    _ports: dict[str, list[int]] = field(default_factory=dict)

    async def start(self, configuration: Path) -> Node:
        node = Node(load_config({"shutdown_grace_ms": 100, "bootstrap_wait_ms": 0}, configuration))
        await node.start()
        self.stack.push_async_callback(node.stop)
        return node

    async def join(self, token: str, name: str = "n2", node_id: str = "") -> Path:
        """Let a machine join, and return the configuration that it gets."""
        if name not in self._ports:
            self._ports[name] = free_ports(2)
        listen, peers = (f"127.0.0.1:{port}" for port in self._ports[name])
        newcomer = Newcomer(self.folder / name, node_id, listen, peers)
        return await asyncio.to_thread(join, token, newcomer, 3.0)

    async def token(self, node_id: str = "n2", ttl_ms: int = 60_000) -> str:
        return (await self.client.auth.create_join_token(node_id, ttl_ms=ttl_ms)).text


@asynccontextmanager
async def founded_cluster(
    folder: Path, *, client_certificates: bool = False
) -> AsyncIterator[FoundedCluster]:
    """A cluster whose only node n1 serves."""
    nodes = (NodePlan("n1", "127.0.0.1", *free_ports(2)),)
    plan = ClusterPlan("c", nodes, client_certificates=client_certificates)
    files = create(folder / "cluster", plan)
    async with AsyncExitStack() as stack:
        client = Client(credentials=files.credentials, use_session=False)
        found = FoundedCluster(files, client, stack, folder)
        await found.start(files.configuration_of("n1"))
        await stack.enter_async_context(client)
        yield found
