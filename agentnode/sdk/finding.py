"""Looks up a task by its idempotency key. In a handler, the answer is recorded as a step."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from contextlib import suppress
from typing import Any

from agentnode.handler.context import TaskContext
from agentnode.handler.current import current_context
from agentnode.handler.parenthood import in_handler
from agentnode.replay.execution.scope import current_step
from agentnode.sdk.connections import Connections
from coord.client import Client, NotFoundError
from coord.client.history.outcomes import purged_tasks
from coord.client.tasks.methods import FIND_TASK


async def find_task(connections: Connections, types: Collection[str], queue: str, key: str) -> str:
    """Return the ID of the task that has this key and one of these types, or ""."""
    if not isinstance(key, str):
        raise TypeError(f"an idempotency key is a string, not {type(key).__name__}")
    ctx, loop = current_context(), asyncio.get_running_loop()

    async def look_up() -> str:
        return await _look_up(await connections.client(), types, queue, key)

    if ctx is None or not in_handler() or current_step() is not None:
        return await look_up()

    # A plain handler's step blocks this loop, and with it a client that the handler has opened.
    is_blocked = isinstance(ctx, TaskContext) and loop in connections._clients
    known = await look_up() if is_blocked else None

    def find(*_: str) -> Any:
        if isinstance(ctx, TaskContext):
            return ctx._on_loop(look_up()) if known is None else known
        return look_up()

    step: Any = ctx.step(find, queue, key)
    if not isinstance(ctx, TaskContext) and loop is not ctx.loop:
        step = asyncio.wrap_future(asyncio.run_coroutine_threadsafe(step, ctx.loop))
    return str(step if isinstance(ctx, TaskContext) else await step)


async def _look_up(client: Client, types: Collection[str], queue: str, key: str) -> str:
    request = FIND_TASK.request(queue=queue, idempotency_key=key)
    found = await client._core.read(FIND_TASK, request, None)
    if found.task_id and not found.type:
        with suppress(NotFoundError):
            found.type = (await purged_tasks(client._core, [found.task_id]))[0].spec.type
    return found.task_id if found.type in ("", *types) else ""
