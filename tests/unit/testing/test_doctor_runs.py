"""`coord doctor` names the queues whose runs need a person, and its advice lists those runs."""

import re

import pytest

from agentnode import Agent, Context, PermanentError
from coord.testing import LocalCluster
from tests.support.doctor import findings_of, has, report_of
from tests.support.pages import Shell

pytestmark = pytest.mark.slow


async def draft(prompt: str) -> None:
    pass


def release(prompt):
    agent = Agent()

    @agent.task(name="write", queue="reports")
    async def write(ctx: Context) -> None:
        await ctx.step(draft, prompt)
        await ctx.wait("go")

    @agent.task(name="charge", queue="orders")
    async def charge() -> None:
        raise PermanentError("no such customer")

    return agent, write, charge


async def test_dead_and_parked_runs_are_reported_until_they_are_resolved():
    async with LocalCluster() as cluster:
        client, (agent, write, charge) = cluster.client, release("old")
        async with cluster.work(agent):
            parked = await write.submit()
            await cluster.advance(5)
            assert has(await findings_of(client.endpoints[0]), "ok runs")
            dead = await charge.submit()
            await cluster.advance(5)
        cluster.work(release("new")[0])
        await client.tasks.signal(parked.task_id, "go")
        await cluster.advance(5)
        report = await report_of(client.endpoints[0])
        found = [one for one in report["findings"] if one["check"] == "runs"]
        assert [(one["status"], one["message"]) for one in found] == [
            ("warning", "queue 'reports' has 1 parked task"),
            ("warning", "queue 'orders' has 1 dead task"),
        ]
        for one, run in zip(found, [parked, dead], strict=True):
            command = re.findall("`(.+?)`", one["advice"])[0]
            assert run.task_id in (await Shell(client.endpoints).run(command)).split()
        await parked.cancel()
        assert "parked task" not in str(await findings_of(client.endpoints[0]))


async def test_a_topic_with_many_subscriptions_is_named():
    async with LocalCluster() as cluster:
        for name, count in ("quiet", 1), ("news", 80):
            await cluster.client.topics.create(name)
            for number in range(count):
                await cluster.client.topics.subscribe(name, f"reader-{number}")
        found = await findings_of(cluster.client.endpoints[0])
        assert "80 of at most 100; topic 'news' has 80" in str(found)
