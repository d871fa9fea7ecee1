"""A secured cluster of one node in this process, as `coord init` sets it up."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from coord.client import Client
from coord.node.config import load_config
from coord.node.node import Node
from coord.node.provision.cluster import create
from coord.node.provision.layout import ClusterPlan, NodePlan
from tests.support.ports import free_port


@asynccontextmanager
async def secured_endpoint(folder: Path) -> AsyncIterator[Client]:
    """Yield a client of the administrator. Its first endpoint is the address of the node."""
    plan = ClusterPlan("c", (NodePlan("n1", "127.0.0.1", free_port(), free_port()),))
    files = create(folder, plan)
    node = Node(
        load_config(
            {"shutdown_grace_ms": 100, "bootstrap_wait_ms": 0}, files.configuration_of("n1")
        )
    )
    await node.start()
    try:
        async with Client(credentials=files.credentials) as admin:
            await admin.auth.whoami()
            yield admin
    finally:
        await node.stop()
