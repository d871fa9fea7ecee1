"""What an application sees of a queue that the cluster has dropped."""

import asyncio
import re
from datetime import timedelta

import pytest

from coord.client import LimitBudget, NotFoundError, ObjectCount, TaskSpec
from coord.common.histogram import Histogram
from coord.node.metrics.exporter import Exporter
from coord.node.metrics.families import Node
from coord.node.metrics.groups import Naming
from coord.node.metrics.pacing import Pacer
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


async def test_a_dropped_queue_keeps_its_costs_and_loses_its_metric_series():
    async with LocalCluster() as cluster:
        client, server = cluster.client, cluster._server
        node = Node(server.backend, {}, server.replicator.status(), lambda: True, Histogram())
        exporter = Exporter(node, Naming(["old", "q0"], 10))

        async def queues_with_series():
            text = b"".join(await exporter._collect_groups(Pacer())).decode()
            return set(re.findall(r'queue="(\w+)"', text))

        await client.limits.set("tokens", budget=LimitBudget(1_000))
        await client.tasks.submit("old", b"x", limits={"tokens": 1})
        await client.tasks.complete((await client.tasks.claim(["old"]))[0], charges={"tokens": 700})
        await cluster.advance(days=1)
        await asyncio.gather(*[client.queues.configure(f"q{number}") for number in range(1_000)])
        assert await queues_with_series() == {"old", "q0"}

        await cluster.advance(days=2)

        with pytest.raises(NotFoundError):
            await client.queues.get("old")
        assert await queues_with_series() == {"q0"}
        costs = await client.history.cost(queue="old")
        assert [charge.amount for charge in costs.charges] == [700]
