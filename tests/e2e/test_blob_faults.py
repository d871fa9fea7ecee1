"""Blobs and large values on real nodes and workers, while these are killed."""

from __future__ import annotations

import asyncio
import json
import random
import signal
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coord.client import Client
from coord.common.pointers import CHUNK_BYTES
from coord.localcluster import LocalCluster
from tests.support.agent_processes import agent
from tests.support.faults import endpoints
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]

HANDLERS = """
import asyncio
from pathlib import Path
from agentnode import Agent, Context

agent = Agent(queue="large")


async def shout(text: str) -> str:
    with Path("ran").open("a") as file:
        file.write("step\\n")
    return text.upper()


@agent.task()
async def convert(ctx: Context, text: str) -> str:
    converted = await ctx.step(shout, text)
    if not Path("recorded").exists():
        Path("recorded").touch()
        await asyncio.Event().wait()
    return converted
"""


@pytest.mark.slow
async def test_transfers_continue_when_the_leader_is_killed(cluster: LocalCluster) -> None:
    data = random.Random(1).randbytes(12 * CHUNK_BYTES)

    async def kill_leader() -> str:
        leader = await asyncio.to_thread(cluster.wait_for_leader)
        await asyncio.to_thread(cluster.kill, leader)
        return leader

    async def pieces() -> AsyncIterator[bytes]:
        yield data[: 3 * CHUNK_BYTES]
        killed.append(await kill_leader())
        yield data[3 * CHUNK_BYTES :]

    killed: list[str] = []
    async with Client(endpoints(cluster), timeout_ms=60_000) as client:
        await client.blobs.put("survivor", pieces())
        await asyncio.to_thread(cluster.start, killed[0])
        chunks = client.blobs.stream("survivor")
        first = await anext(chunks)
        await kill_leader()
        assert first + b"".join([chunk async for chunk in chunks]) == data


@pytest.mark.long
async def test_a_task_with_50_mb_replays_after_its_worker_is_killed(
    cluster: LocalCluster, tmp_path: Path
) -> None:
    (tmp_path / "handlers.py").write_text(HANDLERS)
    text = random.Random(1).randbytes(25_000_000).hex()
    run = ("run", "handlers:agent", "--endpoints", endpoints(cluster), "--lease-ttl-ms", "3000")
    async with Client(endpoints(cluster), timeout_ms=60_000) as client:
        pointer = await client.blobs.upload_value(json.dumps(text).encode(), queue="large")
        task_id = (await client.tasks.submit("large", pointer, type="convert")).task_id
        async with agent(tmp_path, *run) as worker:
            await eventually((tmp_path / "recorded").exists, 120)
            worker.signal(signal.SIGKILL)
        async with agent(tmp_path, *run):
            is_equal = json.loads(await client.tasks.result(task_id, 120_000)) == text.upper()
        assert is_equal
        assert (await client.tasks.get(task_id, omit_large=True)).lost_leases == 1
    assert (tmp_path / "ran").read_text() == "step\n"
