"""On a real worker, the next holder starts after the child or the cleanup of a dead run."""

import asyncio
import os
import shutil
from pathlib import Path

import pytest

from coord.client import Client, TaskState
from tests.support.agent_processes import agent
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]


async def ledger_of(client, folder, kind):
    tasks, ledger = client.tasks, folder / kind
    first = (await tasks.submit("default", b"true", type=kind)).task_id
    await tasks.wait([first], timeout_ms=60_000)
    assert (await tasks.get(first)).state is TaskState.DEAD
    second = (await tasks.submit("default", b"false", type=kind)).task_id

    async def waits_or_has_run():
        why = await tasks.explain(second)
        return "for at most" in why.summary or why.state is TaskState.COMPLETED

    async with asyncio.timeout(60):
        while not await waits_or_has_run():  # noqa: ASYNC110 - it polls the cluster
            await asyncio.sleep(0.02)
    await eventually(ledger.exists)
    ledger.with_suffix(".go").touch()
    await eventually(lambda: len(ledger.read_text().split()) == 3)
    return ledger.read_text().split()


async def test_the_next_holder_starts_last(tmp_path):
    shutil.copy(Path(__file__).parents[1] / "support/rollout_app.py", tmp_path)
    async with local_node() as node, Client(node.address) as client:
        env = os.environ | {"COORD_ENDPOINTS": client.endpoints[0]}
        async with agent(tmp_path, "run", "rollout_app.py", "--slots=8", env=env):
            found = await asyncio.gather(
                *[ledger_of(client, tmp_path, one) for one in ("lock", "key")]
            )
    assert found == [["start", "end", "next"]] * 2
