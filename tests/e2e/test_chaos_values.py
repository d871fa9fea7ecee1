"""Nemeses of the value store, on real nodes: each strikes, and no value is lost or misread."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from chaos.nemeses.values import ValueCrash, ValueDamage
from chaos.run.settle import equal_digests
from chaos.workloads.tasks import padded
from tests.support.chaos_clusters import make, running, writes
from tests.support.faults import STEADY

pytestmark = [pytest.mark.integration, pytest.mark.long, pytest.mark.timeout(600)]


async def test_values_survive_every_fault_of_their_store(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("chaos.nemeses.values.DIES_WITHIN_S", 120)  # includes the node's start
    settings = {**STEADY, **ValueCrash.settings}
    async with running(tmp_path / "cluster", steered=True, settings=settings) as cluster:
        payloads: list[bytes] = []

        async def add_values() -> None:
            assert await writes(cluster)
            async with cluster.client("values") as client:
                for _ in range(10):
                    payloads.append(padded(f"p{len(payloads)}"))
                    await client.tasks.submit("kept", payloads[-1])

        async def check() -> None:
            digests, complaint = await equal_digests(cluster)
            assert (len(digests), complaint) == (3, "")
            async with cluster.client("values") as client:
                listed = await client.tasks.list("kept", limit=1_000)
            assert [task.payload for task in listed] == payloads

        await add_values()
        for variant in ValueCrash.variants:
            nemesis = make("value-crash", variant, cluster)
            await nemesis.begin()
            assert nemesis.victims is not None
            (victim,) = nemesis.victims
            before = len(cluster.hardware.notes(victim))
            await add_values()
            await nemesis.last(4.0)
            async with asyncio.timeout(120):  # a busy node may collect its garbage later
                while variant == "gc" and len(cluster.hardware.notes(victim)) == before:
                    await nemesis.last(1.0)
            await nemesis.end()
            assert len(cluster.hardware.notes(victim)) > before, variant
            await check()
        for variant in ValueDamage.variants:
            await make("value-damage", variant, cluster).begin()
            await check()
        assert "values_missing" in cluster.log_path(cluster.node_ids[-1]).read_text()
        cluster.note_unexpected_ends(0)
        assert cluster.unexpected_ends == []
