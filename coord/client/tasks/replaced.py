"""Calls that reach the task that has replaced a debounced one. This is not public API.

A node resolves the task of a signal or a cancellation within the write. `call` does so for methods
without `follow_replaced`. Reads follow the successors here, because a burst can outlast a poll, a
leader and the retention of its first task."""

from __future__ import annotations

import uuid
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing
from functools import partial
from operator import attrgetter
from typing import Any, Final, TypeVar

from coord.client.blobs.large_values import has_pointers, whole_task, whole_tasks
from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.history.outcomes import purged_tasks, with_successor
from coord.client.output_types import OutputChunk, OutputEnd, OutputEvent
from coord.client.tasks.methods import CANCEL_TASK, SIGNAL
from coord.client.tasks.waiting import Ends, Waiting
from coord.client.transport.errors import (
    FailedPreconditionError,
    NotFoundError,
    PermissionDeniedError,
)
from coord.client.types import Task, TaskState
from coord.client.values import data_of

_T = TypeVar("_T")
_IF_REPLACED: Final = ("TASK_FINISHED", "APPROVAL_NOT_PENDING")


async def wait_latest(
    wait: Callable[[Sequence[str]], Awaitable[list[Task]]], task_ids: Sequence[str]
) -> list[Task]:
    """Call `wait` with these IDs, and again with those of successors until none was replaced."""
    while True:
        tasks = await wait(task_ids)
        if not any(task.merged_into for task in tasks):
            return tasks
        task_ids = [task.merged_into or task.task_id for task in tasks]


class LatestTasks:
    """Like the methods of `Tasks`, but for the task that now runs in the place of the named one."""

    def __init__(
        self,
        core: ClientContext,
        get: Callable[..., Awaitable[Task]],
        stream: Callable[..., AsyncGenerator[OutputEvent]],
    ) -> None:
        self._core, self._get, self._stream = core, get, stream

    async def get(self, task_id: str, *, omit_large: bool = True) -> Task:
        """Return the task, without its payload."""
        while True:
            task = await self._get(task_id, omit_payload=True, omit_large=omit_large)
            if not (task_id := task.merged_into):
                return task

    async def state(self, task_id: str) -> TaskState:
        """Return the state of the task, from the history if it was purged."""
        while True:
            try:
                found = await self._get(task_id, omit_payload=True, omit_large=True)
                task = await with_successor(self._core, found)
            except NotFoundError:
                (task,) = await purged_tasks(self._core, [task_id])
            if not (task_id := task.merged_into):
                return task.state

    async def wait(self, task_id: str, timeout_ms: Duration | None) -> Task:
        """Return the task without its payload, once it has finished or after the timeout."""
        waiting = Waiting(self._core, True, self._core.deadline(timeout_ms))
        return (await whole_tasks(self._core, await wait_latest(waiting.run, [task_id]), None))[0]

    async def ends(
        self, task_ids: Sequence[str], wait_ms: int | None
    ) -> AsyncGenerator[tuple[str, Task]]:
        """Yield each of these distinct IDs with its task, as the tasks finish."""
        asked = {one: [one] for one in task_ids}
        ends = Ends(self._core, True, wait_ms, None).run(task_ids, attrgetter("merged_into"))
        async with aclosing(ends) as tasks:
            async for task in tasks:
                if task.merged_into:
                    asked.setdefault(task.merged_into, []).extend(asked.pop(task.task_id))
                    continue
                whole = await whole_task(self._core, task, None) if has_pointers(task) else task
                for task_id in asked.pop(task.task_id):
                    yield task_id, whole

    async def stream(
        self, task_id: str, after: OutputChunk | tuple[int, int] | None
    ) -> AsyncGenerator[OutputEvent]:
        """Yield the output of the task."""
        if after not in (None, (0, 0)):  # the position may be a successor's
            task_id = await self._successor(task_id) or task_id
        while True:
            async with aclosing(self._stream(task_id, after=after)) as events:
                async for event in events:
                    is_end = isinstance(event, OutputEnd) and event.state is TaskState.CANCELLED
                    if is_end and (task_id := await self._successor(task_id)):
                        break
                    yield event
                else:
                    return

    async def signal(
        self, task_id: str, name: str, value: object, signal_id: str = "", **fields: Any
    ) -> bool:
        """Send a signal, and return whether the task was waiting for it."""
        fields |= {
            "name": name,
            "value": data_of(value),
            "signal_id": signal_id or uuid.uuid4().hex,
        }
        return bool((await self.call(task_id, partial(self._write, SIGNAL, fields))).woken)

    async def cancel(self, task_id: str, reason: str) -> TaskState:
        """Cancel the task. This needs no permission to read it."""
        write = partial(self._write, CANCEL_TASK, {"reason": reason})
        return TaskState((await self.call(task_id, write)).state)

    async def resume(self, task_id: str, send: Callable[[str], Awaitable[TaskState]]) -> TaskState:
        """Like `call`, for a resume, which a replaced task accepts without an error."""
        while True:
            state = await send(task_id)
            if state is not TaskState.CANCELLED or not (task_id := await self._successor(task_id)):
                return state

    async def call(self, task_id: str, send: Callable[[str], Awaitable[_T]]) -> _T:
        """Call `send` with the ID of a task, and with that of its successor if it was replaced."""
        while True:
            try:
                return await send(task_id)
            except FailedPreconditionError as error:
                if error.reason not in _IF_REPLACED:
                    raise
                task_id = error.metadata.get("merged_into") or await self._successor(task_id)
                if not task_id:
                    raise

    async def _write(self, method: Any, fields: dict[str, Any], task_id: str) -> Any:
        request = partial(method.request, task_id=task_id, follow_replaced=True, **fields)
        return await self._core.write(method, lambda header: request(header=header), None)

    async def _successor(self, task_id: str) -> str:
        """Return the ID of the task that runs in this one's place, or "" if none is visible."""
        try:
            found = await self.get(task_id)
        except NotFoundError, PermissionDeniedError:
            return ""
        return "" if found.task_id == task_id else found.task_id
