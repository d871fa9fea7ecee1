"""Runs behave the same after the leader has sealed their journals."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from agentnode import Agent, Context
from coord.core.journal.queries import journal_of
from coord.testing import LocalCluster
from tests.support.deployments import check_state, checked_cluster
from tests.support.pages import Shell

agent, calls = Agent(), []


async def think(size: int) -> str:
    calls.append(size)
    return "x" * size


@agent.task()
async def draft(ctx: Context) -> int:
    texts = [await ctx.step(think, size) for size in (10, 400, 2_000)]
    return len("".join(texts) + await ctx.approve("publish", "y" * 300))


@pytest.fixture
async def cluster() -> AsyncIterator[LocalCluster]:
    calls.clear()
    async with checked_cluster() as running:
        running.work(agent)
        yield running


def sealed(cluster: LocalCluster) -> list[str]:
    check_state(cluster)
    return [f"t{one}" for one in journal_of(cluster._server.state_machine.state).storage.sealed]


async def test_a_run_waits_is_forked_resumes_and_is_purged(cluster: LocalCluster) -> None:
    client, machine = cluster.client, cluster._server.state_machine
    run = await draft.submit()
    await cluster.advance(50)
    journal = await client.journal.read(run.task_id)
    assert sealed(cluster) == []
    await cluster.lose_leader()
    await cluster.advance(90)
    machine.restore(list(iter(machine.begin_snapshot().next_chunk, None)))
    assert await client.journal.read(run.task_id) == journal
    assert [one.task_id for one in await client.tasks.approvals()] == [run.task_id]
    fork = await client.tasks.fork(run.task_id, after=2)
    assert sealed(cluster) == [run.task_id]

    await cluster.advance(90)
    for one in run, fork:
        await Shell(client.endpoints).run(f"coord task approve {one.task_id} publish")
    assert await run.result() == 2_710
    assert calls == [10, 400, 2_000, 2_000]
    await cluster.advance(90)
    assert sealed(cluster) == [run.task_id, fork.task_id]
    await cluster.advance(minutes=10)
    assert (sealed(cluster), machine.state.ctx.refs.count) == ([], 0)


async def test_the_history_has_the_steps_of_a_run_that_ended_sealed(cluster: LocalCluster) -> None:
    client, task_id = cluster.client, (await draft.submit()).task_id
    await cluster.advance(90)
    await client.tasks.cancel(task_id)
    assert sealed(cluster) == [task_id]
    await cluster.advance(minutes=61)
    assert sealed(cluster) == []
    steps = (await client.history.get(task_id)).steps
    assert [step.outcome.count(b"x") for step in steps[:3]] == [10, 400, 2_000]


async def test_nothing_is_sealed_while_the_disk_quota_is_tight(cluster: LocalCluster) -> None:
    client = cluster.client
    await client.cluster.set_disk_quota(1 << 20)
    await client.tasks.submit("other", bytes(800_000))
    run = await draft.submit()
    await cluster.advance(90)
    assert sealed(cluster) == []
    await client.cluster.set_disk_quota(1 << 30)
    await cluster.advance(20)
    assert sealed(cluster) == [run.task_id]
