"""A task that has ended while its workflow was paused is not affected by that pause any more."""

import pytest

from agentnode import Agent, Context, Node, Results
from coord.client import TaskState, WorkflowFailedError

pytestmark = pytest.mark.slow


async def last_task(cluster) -> str:
    await cluster.advance(1)
    return (await cluster.client.tasks.list("default"))[-1].task_id


async def test_a_task_that_was_cancelled_during_a_pause_does_not_run(cluster):
    agent, client, paid = Agent(), cluster.client, []

    @agent.task()
    async def pay(order: str) -> None:
        paid.append(order)

    @agent.workflow()
    def payouts() -> Node[Results[None]]:
        return pay.map(["tea", "jam"], tolerate=0.5)

    run = await payouts.start(id="payouts")
    await client.workflows.pause("payouts")
    cancelled = await last_task(cluster)
    await client.tasks.cancel(cancelled)
    await client.workflows.resume("payouts")
    cluster.work(agent)
    await cluster.advance(10)
    assert paid == ["tea"]
    assert (await client.tasks.get(cancelled)).state is TaskState.CANCELLED
    await run.result(timeout_ms=1_000)


async def test_a_task_of_a_workflow_that_timed_out_during_a_pause_can_wait_again(cluster):
    agent, client = Agent(), cluster.client

    @agent.task()
    async def review(ctx: Context, order: str) -> str:
        await ctx.sleep(10_000)
        return await ctx.wait("approval")

    @agent.workflow(deadline=60_000)
    def reviewed() -> Node[str]:
        return review.node("tea")

    cluster.work(agent)
    run = await reviewed.start(id="reviewed")
    task_id = await last_task(cluster)
    await client.workflows.pause("reviewed")  # the sleep ends during the pause
    with pytest.raises(WorkflowFailedError):
        await run.result()
    await client.workflows.redrive("reviewed")
    await cluster.advance(10)
    await client.tasks.signal(task_id, "approval", "yes")
    assert await run.result(timeout_ms=5_000) == "yes"
