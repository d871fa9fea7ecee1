"""Error classes, budgets of retries and queues that pause themselves, through client and node."""

from __future__ import annotations

from coord.client import Client, ErrorClass, OnExhausted, TaskState
from coord.core.base.levels import HIGHEST_LEVEL
from tests.support.rpc import local_node
from tests.support.waiting import eventually


async def test_a_task_that_is_given_up_pauses_its_queue() -> None:
    async with local_node() as node, Client(node.address, timeout_ms=5_000) as client:
        await eventually(lambda: node.server.state_machine.state.level == HIGHEST_LEVEL)
        await client.queues.configure("q", retries_per_minute=600)
        sent = await client.tasks.submit("q", max_attempts=1, on_exhausted=OnExhausted.PAUSE)
        (task,) = await client.tasks.claim(["q"])
        await client.tasks.fail(
            task, "429", error_class=ErrorClass.OVERLOAD, retry_after_ms=0, retryable=False
        )
        (task,) = await client.tasks.claim(["q"], wait_ms=5_000)
        assert (await client.tasks.get(sent.task_id)).overloads == 1
        failed = await client.tasks.fail(task, "no money", error_class=ErrorClass.TRANSIENT)
        assert failed.state is TaskState.READY
        queue = await client.queues.get("q")
        assert (queue.paused, queue.paused_by_task_id) == (True, sent.task_id)
        assert queue.retries_per_minute == 600
        assert "no money" in (await client.tasks.explain(sent.task_id)).summary
        await client.queues.resume("q")
        assert (await client.queues.get("q")).paused_by_task_id == ""
        (task,) = await client.tasks.claim(["q"])
        assert (task.task_id, task.attempt) == (sent.task_id, 1)
