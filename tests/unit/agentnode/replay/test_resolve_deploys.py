"""Parked runs with real workers: rollbacks, mixed fleets, mailboxes and approvals."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from agentnode import Agent, Context, Retry
from tests.support.deployments import check_state, checked_cluster
from tests.support.pages import Shell


async def write(prompt: str) -> str:
    return f"{prompt} draft"


def release(prompt):
    """Return an application whose releases differ only in their configuration."""
    agent, starts = Agent(), []

    @agent.task(retry=Retry(1))
    async def refund(ctx: Context) -> str:
        starts.append(ctx.task_id)
        draft = await ctx.step(write, prompt)
        await ctx.wait("ok")
        return draft

    @agent.task(retry=Retry(1))
    async def reviewed(ctx: Context) -> str:
        return await ctx.approve("send", await ctx.step(write, prompt))

    @agent.mailbox("chat")
    async def chat(ctx: Context) -> None:
        draft = await ctx.step(write, prompt)
        while True:
            message = await ctx.receive(returns=str)
            await ctx.send("out", f"{message}: {draft}")

    return SimpleNamespace(agent=agent, refund=refund, reviewed=reviewed, starts=starts)


async def approved_runs(cluster, app, count):
    async with cluster.work(app.agent, slots=50):
        runs = [await app.refund.submit() for _ in range(count)]
        await cluster.advance(1)
    for run in runs:
        await run.signal("ok")
    app.starts.clear()
    return runs


@pytest.mark.slow
async def test_a_running_worker_with_the_old_configuration_continues():
    old, new = release("old"), release("new")
    async with checked_cluster() as cluster:
        client = cluster.client
        async with cluster.work(old.agent):
            run = await old.refund.submit()
            await cluster.advance(1)
        await approved_runs(cluster, release("other"), 1)
        cluster.work(old.agent)
        await cluster.advance(1)
        (survivor,) = await client.workers.list()
        await client.workers.drain(survivor.session_id)
        cluster.work(new.agent, workers=2)
        await run.signal("ok")
        await cluster.advance(minutes=2)
        assert new.starts.count(run.task_id) == 2
        assert (await client.tasks.explain(run.task_id)).reasons == ("PARKED",)
        await client.workers.resume(survivor.session_id)
        assert await run.result() == "old draft"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("count", "workers"),
    [(5, 10), pytest.param(1_000, 20, marks=[pytest.mark.long, pytest.mark.timeout(900)])],
)
async def test_a_fleet_comes_to_rest_and_one_command_resolves_all(count, workers):
    new = release("new")
    async with checked_cluster() as cluster:
        runs = await approved_runs(cluster, release("old"), count)
        cluster.work(new.agent, workers=workers, slots=50)
        await cluster.advance(65)
        assert len(new.starts) == count * workers
        check_state(cluster)
        await Shell(cluster.client.endpoints).run("coord task resolve --type refund --keep --yes")
        assert {await run.result() for run in runs} == {"old draft"}


async def test_a_rerun_asks_for_approval_again():
    old = release("old")
    async with checked_cluster() as cluster:
        tasks = cluster.client.tasks
        async with cluster.work(old.agent):
            run = await old.reviewed.submit()
            await cluster.advance(1)
        await tasks.decide(run.task_id, "send", approve=True)
        cluster.work(release("new").agent)
        await cluster.advance(1)
        await tasks.resolve(run.task_id, rerun=True)
        check_state(cluster)
        await cluster.advance(1)
        assert not (await tasks.get(run.task_id)).finished
        (request,) = await tasks.approvals()
        await tasks.decide(run.task_id, "send", approve=True, request_id=request.request_id)
        assert await run.result() == "new draft"


async def test_a_parked_agent_keeps_its_messages():
    async with checked_cluster() as cluster:
        client = cluster.client
        async with cluster.work(release("old").agent):
            await client.mailboxes.send("chat/ann", "one")
            await cluster.advance(1)
        cluster.work(release("new").agent)
        await client.mailboxes.send("chat/ann", "two")
        await cluster.advance(1)
        (task,) = (await client.tasks.search(parked=True)).tasks
        assert "blocks mailbox 'chat/ann'" in (await client.tasks.explain(task.task_id)).summary
        await client.tasks.resolve(task.task_id, keep=True)
        sent = [(await client.mailboxes.receive("out")).json() for _ in range(2)]
        assert sent == ["one: old draft", "two: old draft"]
