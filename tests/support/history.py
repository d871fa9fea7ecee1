"""Runs for the tests of the history."""

from __future__ import annotations

from typing import Any

from coord.client import Client


async def finish(
    client: Client, queue: str = "q", payload: bytes = b"in", *, error: str = "", **options: Any
) -> str:
    """Submit a task and complete it, or with an `error` let it die. Return its ID."""
    await client.tasks.submit(queue, payload, **options)
    (task,) = await client.tasks.claim([queue], worker="w1")
    if error:
        await client.tasks.fail(task, error, retryable=False)
    else:
        await client.tasks.complete(task, payload.upper())
    return task.task_id


async def ids(client: Client, **filters: Any) -> list[str]:
    """Return the IDs that a search finds, oldest first."""
    return [run.id for run in (await client.history.list(**filters)).runs][::-1]
