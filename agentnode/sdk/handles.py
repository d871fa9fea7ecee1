"""Handles to submitted tasks."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Sequence
from contextlib import aclosing, contextmanager, suppress
from functools import partial
from typing import Any, Generic, Literal, TypeVar, cast, overload

from agentnode.base.durations import Duration, to_ms
from agentnode.base.values import ValueType
from agentnode.handler.child_handles import ChildHandle, in_order_of_ending
from agentnode.handler.parenthood import check_id, slot_lent
from agentnode.sdk.connections import Connections
from coord.client import (
    Client,
    CoordError,
    DeadlineError,
    OutputChunk,
    OutputEvent,
    Task,
    TaskApproval,
    TaskState,
    TreeEvent,
)
from coord.client.tasks.convert import result_of, with_parking
from coord.client.transport.retry import end_of_wait
from coord.common.terminal.progress import progress_bar

R = TypeVar("R")
H = TypeVar("H", bound="Handle[Any] | ChildHandle[Any]")


class Handle(Generic[R]):
    """A handle to a submitted task. `existed` is true if its idempotency key matched an existing
    task. If a later submit replaces a debounced task, the handle follows its successor, except in
    `info` and `fork`."""

    def __init__(
        self,
        task_id: str,
        connections: Connections,
        result_type: ValueType,
        *,
        existed: bool = False,
    ) -> None:
        self.task_id = task_id
        self.existed = existed
        self._connections = connections
        self._result_type = result_type
        self._end: Task | None = None

    def __repr__(self) -> str:
        return f"Handle({self.task_id!r})"

    async def result(self, *, timeout_ms: Duration | None = None) -> R:
        """Wait for the result and return it, decoded to the function's return annotation. Raises
        TaskFailedError if the task finishes without a result, and DeadlineError if it has not
        finished within `timeout_ms` (default: no limit). If the task has been purged, the result
        comes from the history; NotFoundError says why if it is not there."""
        end = self._end
        if end is None:
            client = await self._connections.client()
            ends = client.tasks._latest.ends([self.task_id], to_ms(timeout_ms))
            try:
                with slot_lent():
                    (end,) = [task async for _, task in ends]
            except DeadlineError as error:
                raise await _with_obstacle(client, self.task_id, error) from error.__cause__
            self._end = end
        if end.state is not TaskState.COMPLETED:
            self._end = None  # somebody may retry the task, so the next call asks again
        result: R = task_result(self._result_type, self.task_id, result_of(end))
        return result

    async def status(self) -> TaskState:
        """Return the state of the task. Like `result`, this also works after a purge."""
        if self._end is not None and self._end.state is TaskState.COMPLETED:
            return TaskState.COMPLETED
        client = await self._connections.client()
        return await client.tasks._latest.state(self.task_id)

    async def info(self) -> Task:
        """Return the task's details, including its progress, worker and last error."""
        client = await self._connections.client()
        return await client.tasks.get(self.task_id, omit_payload=True)

    async def stream(self, *, after: OutputChunk | None = None) -> AsyncGenerator[OutputEvent]:
        """Yield the output that the task emits with `ctx.emit`, followed by an end event. The
        stream starts with the output that the cluster still retains, or after the chunk `after`.
        See `client.tasks.stream` for the events."""
        client = await self._connections.client()
        async with aclosing(client.tasks._latest.stream(self.task_id, after)) as events:
            with slot_lent():
                async for event in events:
                    yield event

    async def stream_tree(self, *, after: str = "") -> AsyncGenerator[TreeEvent]:
        """Yield the output of the task and of all tasks below it, until all have finished. To
        resume, pass the `position` of the last event as `after`. See `client.stream_tree`."""
        client = await self._connections.client()
        async with aclosing(client.stream_tree(self.task_id, after=after)) as events:
            with slot_lent():
                async for event in events:
                    yield event

    async def signal(self, name: str, value: Any = None, *, signal_id: str = "") -> bool:
        """Send a signal, which the task receives with `ctx.wait`. Returns whether the task was
        waiting for it. A repeated signal with the same `signal_id` is ignored."""
        check_id("handle.signal", signal_id)
        client = await self._connections.client()
        return await client.tasks._latest.signal(self.task_id, name, value, signal_id)

    async def wait_for_approval(
        self, name: str, *, timeout_ms: Duration | None = None
    ) -> TaskApproval:
        """Wait until the task calls `ctx.approve` with this name, and return the request. Raises
        FailedPreconditionError if the task finishes first, and DeadlineError after `timeout_ms`."""
        client, limit_ms = await self._connections.client(), to_ms(timeout_ms)
        deadline = end_of_wait(limit_ms)

        async def wait(task_id: str) -> TaskApproval:
            wait_ms = limit_ms
            if deadline is not None and task_id != self.task_id:
                wait_ms = deadline.remaining_ms
            return await client.tasks.wait_for_approval(task_id, name, wait_ms=wait_ms)

        with slot_lent():
            return await client.tasks._latest.call(self.task_id, wait)

    async def decide(
        self,
        name: str,
        approve: bool = True,
        *,
        request_id: int = 0,
        by: str = "",
        reason: str = "",
    ) -> int:
        """Approve or reject a pending call of `ctx.approve`, as `client.tasks.decide` does. The
        call fails if the task has not asked yet; see `wait_for_approval`."""
        client = await self._connections.client()
        send = partial(
            client.tasks.decide,
            name=name,
            approve=approve,
            request_id=request_id,
            by=by,
            reason=reason,
        )
        return await client.tasks._latest.call(self.task_id, send)

    async def fork(self, *, after: int, idempotency_key: str = "") -> Handle[R]:
        """Submit a copy of the task that keeps the first `after` journal entries, and return its
        handle. The steps and side effects in those entries are not repeated."""
        check_id("handle.fork", idempotency_key)
        client = await self._connections.client()
        task = await client.tasks.fork(self.task_id, after=after, idempotency_key=idempotency_key)
        return Handle(task.task_id, self._connections, self._result_type, existed=task.existed)

    async def set_priority(self, priority: int) -> TaskState:
        """Change the priority of the unfinished task, and return its state. Higher values run
        first."""
        client = await self._connections.client()
        send = partial(client.tasks.set_priority, priority=priority)
        return await client.tasks._latest.call(self.task_id, send)

    async def pause(self) -> TaskState:
        """Pause the task and its descendants, and return its state. Running steps finish, and
        nothing new starts until `resume`."""
        client = await self._connections.client()
        return await client.tasks._latest.call(self.task_id, client.tasks.pause)

    async def resume(self) -> TaskState:
        """End the task's pause, if it has one, and return its state."""
        client = await self._connections.client()
        return await client.tasks._latest.resume(self.task_id, client.tasks.resume)

    async def cancel(self, reason: str = "") -> TaskState:
        """Cancel the task and return its state. If its handler is running, it is cancelled too."""
        client = await self._connections.client()
        return await client.tasks._latest.cancel(self.task_id, reason)


def task_result(kind: ValueType, task_id: str, data: bytes) -> Any:
    """Return the result of a task as its annotation says."""
    try:
        return kind.read(data)
    except ValueError as error:
        raise ValueError(f"the result of task {task_id} has an unexpected type: {error}") from None


@overload
async def gather(
    *handles: Handle[R] | ChildHandle[R],
    return_exceptions: Literal[False] = False,
    progress: str = "",
) -> list[R]: ...
@overload
async def gather(
    *handles: Handle[R] | ChildHandle[R], return_exceptions: Literal[True], progress: str = ""
) -> list[R | Exception]: ...
async def gather(*handles: Any, return_exceptions: bool = False, progress: str = "") -> list[Any]:
    """Wait for several tasks and return their results in the order of the handles.

    The first failure raises TaskFailedError, and the other tasks keep running. With
    `return_exceptions`, errors are returned in place of results. Set `progress` to a caption to
    show a progress bar in a terminal.
    """
    results: dict[object, Any] = {}
    async with aclosing(as_completed(handles, progress=progress)) as ended:
        async for handle in ended:
            try:
                results[handle] = await handle.result()
            except Exception as error:
                if not return_exceptions:
                    raise
                results[handle] = error
    return [results[handle] for handle in handles]


async def as_completed(
    handles: Iterable[H], *, timeout_ms: Duration | None = None, progress: str = ""
) -> AsyncGenerator[H]:
    """Yield each handle as its task finishes. Raises DeadlineError if the tasks have not all
    finished within `timeout_ms` (default: no limit). Set `progress` to a caption to show a progress
    bar in a terminal."""
    distinct: list[Any] = [*dict.fromkeys(handles)]
    if not distinct:
        return
    are_children = {isinstance(one, ChildHandle) for one in distinct}
    if len(are_children) > 1:
        raise TypeError(
            "handles from ctx.start suspend the task, but handles from submit do not: wait for "
            "each kind separately"
        )
    in_order = in_order_of_ending if True in are_children else _in_order_of_ending
    left = len(distinct)
    with _bar(progress, left) as show:
        async with aclosing(in_order(distinct, to_ms(timeout_ms))) as ended:
            async for handle in ended:
                yield cast("H", handle)
                left -= 1
                show(left)


async def _in_order_of_ending(
    handles: Sequence[Handle[R]], timeout_ms: int | None
) -> AsyncGenerator[Handle[R]]:
    waiting: dict[str, list[Handle[R]]] = {}
    for handle in handles:
        waiting.setdefault(handle.task_id, []).append(handle)
    client = await handles[-1]._connections.client()
    ends = client.tasks._latest.ends([*waiting], timeout_ms)
    async with aclosing(ends) as tasks:
        while waiting:
            with slot_lent():
                task_id, task = await anext(tasks)
            for handle in waiting.pop(task_id):
                handle._end = task
                yield handle


@contextmanager
def _bar(text: str, total: int) -> Iterator[Callable[[int], None]]:
    if not text:
        yield lambda left: None
        return
    with progress_bar(f"{text}: {total} left", total) as show:
        yield lambda left: show(total - left, f"{text}: {left} left")


async def _with_obstacle(client: Client, task_id: str, error: DeadlineError) -> DeadlineError:
    """Return the timeout of a wait, with the reason if the task is parked."""
    with suppress(CoordError):
        task = await client.tasks.get(task_id, omit_payload=True, omit_large=True, timeout_ms=250)
        if task.parked:
            return DeadlineError(with_parking(error.message, task), error.reason, retryable=True)
    return error
