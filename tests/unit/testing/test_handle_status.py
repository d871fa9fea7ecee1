"""A handle's `status()` answers for as long as its `result()` does."""

from functools import partial

import pytest

from agentnode import Agent, Retry
from coord.client import NotFoundError, TaskState, WorkflowState

agent = Agent()


@agent.task(retry=Retry(1))
async def share(people: int) -> int:
    return 12 // people


@agent.workflow()
def split(people: int):
    return share.node(people)


@pytest.mark.parametrize(("people", "state"), [(3, TaskState.COMPLETED), (0, TaskState.DEAD)])
async def test_a_purged_task_has_the_state_in_which_it_ended(cluster, people, state):
    cluster.work(agent)
    handle = await share.options(retention_ms=1_000).submit(people)
    await cluster.advance(minutes=1)
    with pytest.raises(NotFoundError):
        await cluster.client.tasks.get(handle.task_id)
    assert await handle.status() is state


async def test_a_handle_that_was_found_by_its_key_answers_too(cluster):
    cluster.work(agent)
    await share.options(idempotency_key="order-1").submit(3)
    await cluster.advance(minutes=15)
    assert await (await share.find("order-1")).status() is TaskState.COMPLETED


async def test_a_replaced_task_has_the_state_of_its_purged_successor(cluster):
    cluster.work(agent)
    burst = share.options(debounce_ms=1_000, concurrency_key="bill")
    first, _ = await burst.submit(2), await burst.submit(3)
    await cluster.advance(minutes=15)
    assert (await first.status(), await first.result()) == (TaskState.COMPLETED, 4)


async def test_without_a_history_only_a_handle_that_has_the_result_answers(cluster):
    cluster.work(agent)
    await cluster.client.history.configure(enabled=False)
    read, unread = await share.submit(3), await share.submit(3)
    await read.result()
    await cluster.advance(minutes=15)
    assert await read.status() is TaskState.COMPLETED
    with pytest.raises(NotFoundError, match="retention_ms"):
        await unread.status()


async def test_a_purged_workflow_keeps_its_state_even_if_its_id_is_reused(cluster):
    cluster.work(agent)
    start = partial(split.start, id="bill", retention_ms=10_000)
    first = await start(3)
    await cluster.advance(minutes=1)
    assert await first.status() is WorkflowState.COMPLETED
    second = await start(0)
    await cluster.advance(1)
    assert await second.status() is WorkflowState.FAILED
    assert (await first.status(), await first.result()) == (WorkflowState.COMPLETED, 4)
