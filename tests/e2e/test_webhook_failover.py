"""Webhooks while a real cluster loses its leader, and then its quorum."""

import asyncio
import json

import pytest

from agentnode import Agent
from coord.client import Client
from coord.integrations.webhooks import webhook_app
from tests.support.waiting import eventually
from tests.support.webhooks import SECRET, deliver

pytestmark = [pytest.mark.integration, pytest.mark.slow]


async def test_each_acknowledged_event_has_one_task(default_cluster):
    cluster, agent, acknowledged = default_cluster, Agent(), []

    @agent.task()
    async def note(event: int) -> None: ...

    app = webhook_app(note, name="notes", provider="github", secret=SECRET)

    async def as_a_provider(number):
        async with asyncio.timeout(60):
            while (response := await deliver(app, number, str(number))).status_code == 503:
                assert response.headers["retry-after"]
                await asyncio.sleep(0.1)
        assert response.status_code == 200, response.text
        return response.json()["status"]

    async def send(numbers):
        for number in numbers:
            await as_a_provider(number)
            acknowledged.append(number)

    async with Client(cluster.endpoints, namespace="webhooks") as client, agent.connect(client):
        killed = await asyncio.to_thread(cluster.wait_for_leader)
        sending = asyncio.gather(*[send(range(first, 200, 4)) for first in range(4)])
        await eventually(lambda: len(acknowledged) >= 20, timeout_s=60)
        cluster.kill(killed)  # blocks the loop, so that requests stay in flight
        await sending

        leader = await asyncio.to_thread(cluster.wait_for_leader)
        (follower,) = set(cluster.node_ids) - {leader, killed}
        cluster.kill(follower)
        assert (await deliver(app, 200, "200")).status_code == 503

        await asyncio.to_thread(cluster.up)
        await as_a_provider(200)
        assert set(await asyncio.gather(*map(as_a_provider, range(201)))) == {"duplicate"}
        listed = await client.tasks.list("default", limit=1_000)
        tasks = await asyncio.gather(*[client.tasks.get(one.task_id) for one in listed])
        assert sorted(json.loads(one.spec.payload) for one in tasks) == list(range(201))
