"""Commands report the work that stays dead or blocked, and why."""

import pytest

from agentnode import Agent, PermanentError, hours
from coord.client import BulkAction, TaskFilter
from tests.support.pages import Shell


@pytest.fixture
def coord(cluster, capsys):
    async def run(words):
        capsys.readouterr()
        out = await Shell(cluster.client.endpoints).run(f"coord {words}")
        return out + capsys.readouterr().err

    return run


async def fail_three_runs(cluster, overlap):
    agent = Agent()

    @agent.schedule(every_ms=hours(1), overlap=overlap, name="digest")
    async def digest() -> None:
        raise PermanentError("the index is down")

    async with cluster.work(agent):
        await cluster.advance(minutes=181)


async def test_a_redrive_reports_runs_that_would_overlap(cluster, coord):
    await fail_three_runs(cluster, "skip")
    assert "2 tasks still dead: a schedule's overlap policy" in await coord("task redrive default")
    assert "2 tasks still dead: would overlap" in await coord("task redrive default")


async def test_a_redrive_reports_tasks_beyond_its_limit(cluster, coord):
    await fail_three_runs(cluster, "allow")
    assert "1 task still dead: only the oldest 2" in await coord("task redrive default --limit 2")
    assert await coord("task redrive default") == "1 task requeued in default\n"


async def test_a_bulk_retry_reports_runs_that_would_overlap(cluster):
    await fail_three_runs(cluster, "skip")
    plan = await cluster.client.bulk.count(BulkAction.RETRY, TaskFilter(queue="default"))
    result = await cluster.client.bulk.run(plan)
    assert (result.changed, result.failed, result.skipped) == (1, 2, 0)
    assert [one.id for one in result.failures] == list(plan.sample[1:])
    assert f"run {plan.sample[0]} of schedule 'digest'" in result.failures[0].message


async def test_a_limit_mentions_its_blocked_keys(coord):
    await coord("limit set tokens --budget 10 --by tenant")
    assert "blocked" not in await coord("limit get tokens")
    await coord("limit set tokens --key bob --budget 0")
    assert "coord limit keys tokens --blocked" in await coord("limit get tokens")
