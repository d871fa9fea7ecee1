"""Full workers and awaited results survive the loss of a crowded cluster's leader, with workers
of the last release and of this build."""

import asyncio
import json
from contextlib import AsyncExitStack

import pytest

from coord.client import Client, TaskSpec, TaskState
from coord.client.session import OPEN_SESSION
from coord.client.transport.retry import Deadline
from tests.support.any_agent import agent_of, lines_of
from tests.support.faults import endpoints, running_cluster
from tests.support.old_build import NEW
from tests.support.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.long]

SLOTS = 16
LONGER_THAN_A_LEASE_S = 20


async def finished(client, task_id):
    (task,) = [one async for one in client.tasks.as_completed([task_id])]
    return task


async def check_leader_loss(cluster, builds, fault, file):
    file.touch()
    specs = [TaskSpec("orders", json.dumps(str(file)).encode(), type="hold")] * SLOTS * len(builds)
    async with Client(endpoints(cluster), timeout_ms=30_000) as client, AsyncExitStack() as stack:
        call = client._core.caller.call
        crowd = [OPEN_SESSION.request(ttl_ms=300_000, nonce=b"%d" % one) for one in range(600)]
        await asyncio.gather(*(call(OPEN_SESSION, one, Deadline(30_000)) for one in crowd))
        await client._discovery.look_around()
        for number, build in enumerate(builds):
            agent = stack.enter_context(agent_of(build))
            await stack.enter_async_context(agent.working(endpoints(cluster), f"agent-{number}"))
        tasks = await client.tasks.submit_many(specs)
        results = asyncio.gather(*(finished(client, one.task_id) for one in tasks))
        await eventually(lambda: len(lines_of(file)) == len(specs), 90)
        await asyncio.to_thread(lambda: fault(cluster.wait_for_leader()))
        await asyncio.sleep(LONGER_THAN_A_LEASE_S)
        assert len(lines_of(file)) == len(specs)
        file.unlink()
        done = await asyncio.wait_for(results, 30)
        assert {(one.state, one.lost_leases) for one in done} == {(TaskState.COMPLETED, 0)}
        return client._discovery.crowding


@pytest.mark.parametrize("fault", ["kill", "pause", "stop"])
async def test_workers_survive_the_loss_of_the_leader(old, tmp_path, fault):
    with running_cluster(tmp_path / "cluster") as cluster:
        builds, file = [old, NEW], tmp_path / "starts"
        assert await check_leader_loss(cluster, builds, getattr(cluster, fault), file) > 1
