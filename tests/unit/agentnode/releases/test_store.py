"""Workers that store and read one release at the same time."""

import random
from dataclasses import replace

import pytest

from agentnode import Agent
from agentnode.releases.store import Store
from coord.client.blobs import transfer
from coord.common.pointers import CHUNK_BYTES
from tests.support.releases import release_of


@pytest.fixture
def own():
    small = release_of(Agent(), "large")
    packed = random.Random(0).randbytes(3 * CHUNK_BYTES)
    return replace(small, archive=replace(small.archive, packed=packed))


@pytest.mark.parametrize("action", ["save", "load"])
async def test_a_release_is_read_while_other_workers_store_it(cluster, own, action, monkeypatch):
    client, name = cluster.client, own.archive.manifest.name
    await Store(client, own).save()
    (blob,) = await client.blobs.list("coord/releases/")
    stored, read, late_workers = await client.blobs.get(blob.name), client._core.read, [*range(9)]

    async def read_and_replace(method, request, *args, **options):
        reply = await read(method, request, *args, **options)
        if method is transfer.READ_BLOB and request.chunk == 0 and late_workers:
            late_workers.pop()
            await client.blobs.put(blob.name, stored)
        return reply

    monkeypatch.setattr(type(client._core), "read", staticmethod(read_and_replace))
    if action == "save":
        await Store(client, own).save()
    else:
        assert (await Store(client, own).load(name)).packed == own.archive.packed
    assert not late_workers
