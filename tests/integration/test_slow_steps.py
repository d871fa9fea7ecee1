"""The leader commits steps and results immediately, however long they took to compute."""

import asyncio

import pytest

from coord.client import Client
from coord.client.journal_types import JournalState, JournalWrite
from tests.support.rpc import local_node
from tests.support.virtual_time import on_virtual_time


@pytest.mark.parametrize("duration_ms", [0, 60_000])
@on_virtual_time
async def test_a_busy_leader_delays_no_step_and_no_result(duration_ms):
    async with local_node(hold_back_ms=250) as node, Client(node.address) as client:
        for _ in range(10):
            await client.tasks.submit("jobs", b"")
        tasks = await client.tasks.claim(["jobs"], max_tasks=10)
        await asyncio.sleep(2)
        now = asyncio.get_running_loop().time

        async def finish(number):
            await asyncio.sleep(number * 0.004)
            began, item = now(), JournalWrite(JournalState.STEP, "step", duration_ms=duration_ms)
            await client.journal.write(tasks[number], [item])
            await client.tasks.complete(tasks[number], b"")
            return now() - began

        assert max(await asyncio.gather(*map(finish, range(10)))) == pytest.approx(0, abs=0.001)
