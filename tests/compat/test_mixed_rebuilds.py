"""Nodes lose their disks during a rolling upgrade from the last release that admits nobody."""

from __future__ import annotations

import asyncio
import shutil

import pytest

from coord.client import Client
from tests.support.faults import endpoints, equal_digests, lead
from tests.support.old_build import NEW, RELEASES

pytestmark = pytest.mark.slow


async def test_either_release_is_rebuilt_under_a_leader_of_the_other(start, releases):
    old = releases[RELEASES["0.8.0"]]
    nodes = await asyncio.to_thread(start, old, False, 3)
    cluster = nodes.cluster

    async def rebuild(node_id, build):
        await asyncio.to_thread(cluster.kill, node_id)
        shutil.rmtree(cluster.data_directory(node_id))
        await asyncio.to_thread(nodes.start, node_id, build)
        await lead(cluster, node_id)  # only a voter can

    async with Client(endpoints(cluster)) as client:
        await client.kv.put("order", "paid")
        await rebuild("n1", NEW)  # under an old leader
        await rebuild("n2", old)  # under n1
        await rebuild("n3", NEW)  # under n2, with a voter of each release
        await asyncio.to_thread(nodes.change, "n1", old)  # a rollback reads what n1 has stored
        await lead(cluster, "n1")
        assert (await client.kv.get("order")).value == b"paid"
    await equal_digests(cluster)
