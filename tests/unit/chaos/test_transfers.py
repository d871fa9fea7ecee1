"""The workload `transfers` and its checker, on the real state machine and SDK."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from agentnode import AsyncTaskContext
from chaos.checkers.result import CheckBounds
from chaos.checkers.transfers import check_transfers
from chaos.handlers.transfers import agent
from chaos.histories.recorder import Recorder
from chaos.workloads.base import Surroundings, WorkloadOptions
from chaos.workloads.transfers import TransfersWorkload
from coord.testing import LocalCluster

pytestmark = pytest.mark.slow


async def judged_transfers():
    workload = TransfersWorkload(WorkloadOptions(rate=120, stuck_after_s=3), seed=0)
    async with LocalCluster() as cluster:
        workers = cluster.work(agent, lease_ttl_ms=1_000)

        def connect(name):
            return contextlib.nullcontext(cluster.client)

        around = Surroundings(connect, Recorder(), asyncio.Event())
        await workload.prepare(around)
        running = asyncio.create_task(workload.run(around))
        await cluster.advance(1)
        workers.kill()
        await cluster.advance(1)
        around.stopping.set()
        await running
        await workload.finish(Surroundings(connect, around.recorder, asyncio.Event()))
    return check_transfers(around.recorder.events, CheckBounds())


async def test_transfers_survive_a_killed_worker():
    result = await judged_transfers()
    assert result.valid is True, result.anomalies
    assert result.facts["approvals"] > 0
    assert result.facts["renewed_tokens"] > 0


async def test_a_lock_that_is_released_early_is_caught(monkeypatch):
    @contextlib.asynccontextmanager
    async def released_early(ctx, name):
        async with lock(ctx, name) as grant:
            pass
        yield grant

    lock = AsyncTaskContext.lock
    monkeypatch.setattr(AsyncTaskContext, "lock", released_early)
    monkeypatch.setattr("chaos.workloads.agents.MAX_ATTEMPTS", 1)  # the ledger rejects each retry
    result = await judged_transfers()
    assert result.valid is False
    assert "block" in result.anomalies[0]
