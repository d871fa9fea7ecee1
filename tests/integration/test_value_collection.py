"""Garbage collection of values on real nodes, while clients write, read and back up."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from coord.client import NotFoundError
from coord.common.pointers import CHUNK_BYTES
from coord.storage.values import front
from tests.integration.test_backups import Gate
from tests.support.backup_files import restore_into
from tests.support.disk_nodes import DiskNodes
from tests.support.value_machine import QUICK
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]


@pytest.fixture(autouse=True)
def _collect_often(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(front, "ValueLimits", lambda: replace(QUICK, collect_s=0.01))


def content(number: int) -> bytes:
    return Random(number).randbytes(CHUNK_BYTES + 2_000)


async def test_contents_that_come_and_go_are_read_whole_and_freed(tmp_path: Path) -> None:
    async with DiskNodes(tmp_path) as nodes, nodes.client() as client:
        await nodes.serving()

        async def churn(name: str) -> None:
            rng = Random(name)
            for _ in range(12):
                data = content(rng.randrange(4))
                await client.blobs.put(name, data)
                assert await client.blobs.get(name) == data
                assert await client.blobs.delete(name)

        await client.blobs.put("kept", content(0))
        await asyncio.gather(*map(churn, "abc"))
        await nodes.stop()
        await nodes.serving()
        with pytest.raises(NotFoundError):
            await client.blobs.get("a")
        inventory = nodes.nodes["n1"].server.backend.values.inventory
        await eventually(lambda: len(inventory) == 2)
        assert await client.blobs.get("kept") == content(0)


async def test_a_backup_has_the_values_that_are_deleted_while_it_runs(tmp_path: Path) -> None:
    async with DiskNodes(tmp_path) as nodes, nodes.client() as client:
        await nodes.serving()
        backend = nodes.nodes["n1"].server.backend
        await client.blobs.put("old", content(1))
        backend.backups.pace = gate = Gate()
        creating = asyncio.create_task(client.backups.create(tmp_path / "backups"))
        await gate.reached.wait()
        await client.blobs.delete("old")
        inventory = backend.values.inventory
        await eventually(
            lambda: not any(map(inventory.is_in_use, inventory)) and inventory.older_census is None
        )
        gate.opened.set()
        backup = await creating
        await eventually(lambda: not len(inventory))
        await nodes.stop()
        restore_into(nodes, backup.path)
        await nodes.serving()
        assert await client.blobs.get("old") == content(1)
