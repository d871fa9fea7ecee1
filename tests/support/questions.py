"""Answering the questions that an adapter asks with signals."""

from __future__ import annotations

from typing import Any

from coord.client import TaskState
from coord.testing import LocalCluster


async def next_question(cluster: LocalCluster, handle: Any) -> str:
    """Wait until a task waits for an answer, and return the ID of its question."""
    for _ in range(600):
        task = await cluster.client.tasks.get(handle.task_id)
        if task.state is TaskState.SUSPENDED and task.waits_for:
            return task.waits_for[0]
        await cluster.advance(seconds=1)
    raise AssertionError(f"task {handle.task_id} asks nothing: it is {task.state}")


async def answer_next(cluster: LocalCluster, handle: Any, answer: Any) -> None:
    """Answer a task's next question by its ID."""
    await handle.signal(await next_question(cluster, handle), answer)
