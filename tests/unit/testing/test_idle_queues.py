"""What an application sees of a queue that the cluster has dropped."""

import asyncio
from datetime import timedelta

import pytest

from coord.client import NotFoundError, ObjectCount, TaskSpec
from coord.testing import LocalCluster

pytestmark = pytest.mark.slow


async def test_whatever_names_a_dropped_queue_still_works():
    async with LocalCluster() as cluster:
        client = cluster.client
        quota = await client.cluster.set_idle_queue_retention(timedelta(hours=1))
        assert quota.idle_queue_retention_ms == 3_600_000
        task_id = (await client.tasks.submit("old", b"x")).task_id
        await client.tasks.complete((await client.tasks.claim(["old"]))[0], b"done")
        await client.schedules.put("later", task=TaskSpec("old", b"due"), every_ms=43_200_000)
        await asyncio.gather(*[client.queues.configure(f"q{number}") for number in range(1_000)])
        waiting = asyncio.ensure_future(client.tasks.claim(["old"], wait_ms=86_400_000))

        await cluster.advance(hours=2)

        assert ObjectCount("queues", 1_000, 100_000) in (await client.cluster.quota()).counts
        with pytest.raises(NotFoundError):
            await client.queues.get("old")
        assert [run.id for run in (await client.history.list(queue="old")).runs] == [task_id]
        assert [task.payload for task in await waiting] == [b"due"]
        assert (await client.queues.get("old")).submitted_total == 1
