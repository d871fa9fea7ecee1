"""Readers of running tasks while leaders are killed: they get every chunk, once and in order."""

from __future__ import annotations

import asyncio

import pytest

from coord.client import Client, OutputChunk, OutputEnd, OutputEvent, TaskSpec, TaskState
from coord.localcluster import LocalCluster
from tests.support.faults import endpoints
from tests.support.waiting import eventually

pytestmark = pytest.mark.integration
QUEUE = "task-output"
TASKS = 10
BETWEEN = 10  # chunks of each task
PERIOD_S = 0.02


@pytest.mark.slow
@pytest.mark.parametrize("kills", [1, pytest.param(2, marks=pytest.mark.long)])
async def test_killed_leaders_leave_no_gap_in_what_workers_keep(
    cluster: LocalCluster, kills: int
) -> None:
    logs: dict[str, list[OutputEvent]] = {}
    emitted = 0

    async def follow(client: Client, task_id: str) -> None:
        log = logs[task_id] = []
        async for event in client.tasks.stream(task_id, timeout_ms=60_000):
            log.append(event)  # noqa: PERF401 - the test looks at it meanwhile

    def everybody_has(count: int) -> bool:
        return all(len(log) >= count for log in logs.values())

    addresses = endpoints(cluster)
    async with (
        Client(addresses, timeout_ms=60_000) as agent,
        Client(addresses, timeout_ms=60_000) as reader,
        agent.tasks.work([QUEUE], slots=TASKS, lease_ttl_ms=600_000) as work,
    ):
        await agent.tasks.submit_many([TaskSpec(QUEUE)] * TASKS)
        tasks = [await anext(work) for _ in range(TASKS)]
        reading = [asyncio.create_task(follow(reader, task.task_id)) for task in tasks]
        stopping = asyncio.Event()

        async def emit() -> None:
            nonlocal emitted
            while not stopping.is_set():
                emitted += 1
                for task in tasks:
                    work.emit(task, emitted)
                await asyncio.sleep(PERIOD_S)

        emitting = asyncio.create_task(emit())
        for _ in range(kills):
            await eventually(lambda before=emitted: everybody_has(before + BETWEEN), 60)  # type: ignore[misc]
            leader = await asyncio.to_thread(cluster.wait_for_leader)
            await asyncio.to_thread(cluster.kill, leader)
            await eventually(lambda before=emitted: everybody_has(before + BETWEEN), 60)  # type: ignore[misc]
            await asyncio.to_thread(cluster.start, leader)
        stopping.set()
        await emitting
        await asyncio.gather(*(work.complete(task) for task in tasks))
        await asyncio.gather(*reading)
    expected = [*range(1, emitted + 1), OutputEnd(TaskState.COMPLETED, "")]
    for log in logs.values():
        assert [one.value if isinstance(one, OutputChunk) else one for one in log] == expected
