"""Reaching the task that has replaced a debounced one. This is not public API."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from typing import TYPE_CHECKING, Final, TypeVar

from coord.client.output_types import OutputChunk, OutputEnd, OutputEvent
from coord.client.transport.errors import (
    FailedPreconditionError,
    NotFoundError,
    PermissionDeniedError,
)
from coord.client.types import Task, TaskState

if TYPE_CHECKING:
    from coord.client.client import Client

_T = TypeVar("_T")
_IF_REPLACED: Final = ("TASK_FINISHED", "APPROVAL_NOT_PENDING")


async def latest(client: Client, task_id: str) -> Task:
    """Return a task, or the one that now runs in its place."""
    while True:
        task = await client.tasks.get(task_id, omit_payload=True, omit_large=True)
        if not task.merged_into:
            return task
        task_id = task.merged_into


async def successor(client: Client, task_id: str) -> str:
    """Return the ID of the task that runs in this one's place, or "" if the caller sees none."""
    try:
        found = await latest(client, task_id)
    except (NotFoundError, PermissionDeniedError):
        return ""
    return "" if found.task_id == task_id else found.task_id


async def call_latest(client: Client, task_id: str, send: Callable[[str], Awaitable[_T]]) -> _T:
    """Call `send` with the ID of a task, and with that of its successor if it was replaced."""
    while True:
        try:
            return await send(task_id)
        except FailedPreconditionError as error:
            if error.reason not in _IF_REPLACED or not (
                task_id := await successor(client, task_id)
            ):
                raise


async def cancel_latest(client: Client, task_id: str, reason: str) -> TaskState:
    """Cancel a task or its successor. The refusal names that, so this needs no right to read."""
    while True:
        try:
            return await client.tasks.cancel(task_id, reason)
        except FailedPreconditionError as error:
            if not (task_id := error.metadata.get("merged_into", "")):
                raise


async def stream_latest(
    client: Client, task_id: str, after: OutputChunk | tuple[int, int] | None
) -> AsyncGenerator[OutputEvent]:
    """Yield the output of a task or its successor."""
    if after not in (None, (0, 0)):  # the position may be a successor's
        task_id = await successor(client, task_id) or task_id
    while True:
        async with aclosing(client.tasks.stream(task_id, after=after)) as events:
            async for event in events:
                is_cancelled = isinstance(event, OutputEnd) and event.state is TaskState.CANCELLED
                if is_cancelled and (task_id := await successor(client, task_id)):
                    break
                yield event
            else:
                return
