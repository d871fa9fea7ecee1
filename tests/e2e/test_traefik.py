"""Traefik reads its routes through etcd's API. Skipped where it is not installed (conda-forge)."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from coord.client import Client, Put
from coord.localcluster import LocalCluster, free_base_port
from tests.support.ports import free_port
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(shutil.which("traefik") is None, reason="traefik is not installed"),
]


def is_routed(port: int, name: str) -> bool:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with direct.open(f"http://127.0.0.1:{port}/{name}", timeout=5) as response:
            return bool(response.read() == b"OK")
    except urllib.error.URLError:
        return False


async def add_route(client: Client, name: str, lease: int = 0) -> None:
    router = f"traefik/http/routers/{name}"
    settings = {"rule": f"Path(`/{name}`)", "service": "ping@internal"}
    await client.kv.txn([], [Put(f"{router}/{key}", one, lease) for key, one in settings.items()])


async def test_routes_follow_the_keys_through_leader_kills(tmp_path: Path) -> None:
    cluster, port = LocalCluster(tmp_path / "c", 3, free_base_port(3)), free_port()
    await asyncio.to_thread(cluster.up)
    traefik = await asyncio.create_subprocess_exec(
        *("traefik", "--global.checknewversion=false", "--global.sendanonymoususage=false"),
        *(f"--entrypoints.web.address=127.0.0.1:{port}", "--ping.manualrouting=true"),
        f"--providers.etcd.endpoints={','.join(cluster.endpoints)}",
        "--providers.providersthrottleduration=100ms",
        cwd=tmp_path,
        stdin=subprocess.DEVNULL,
    )
    try:
        async with Client(cluster.endpoints, timeout_ms=30_000) as client:
            await add_route(client, "first")
            await eventually(lambda: is_routed(port, "first"), 60)
            # Traefik's stream is on any one node. Each is killed while it leads.
            for node_id in cluster.node_ids:
                if await asyncio.to_thread(cluster.wait_for_leader) != node_id:
                    await client.cluster.transfer_leader(node_id)
                await asyncio.to_thread(cluster.kill, node_id)
                await add_route(client, node_id)
                await eventually(lambda name=node_id: is_routed(port, name), 60)
                await asyncio.to_thread(cluster.start, node_id)
            async with client.leases.hold(10_000) as lease:
                await add_route(client, "leased", lease.id)
                await eventually(lambda: is_routed(port, "leased"), 60)
            await eventually(lambda: not is_routed(port, "leased"), 60)
            assert is_routed(port, "first")
    finally:
        traefik.kill()
        await traefik.wait()
        await asyncio.to_thread(cluster.down, 0)
