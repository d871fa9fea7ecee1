"""Tasks.Wait: a call that waits until all named tasks are finished, or the first of them, or until
its timeout.

A call keeps a set of the ids that it still waits for, and each event removes one. So a wait for a
thousand tasks takes a thousand steps, however often it is woken. A follower does the waiting
itself, based on its own log. It asks the leader for the tasks only before and after the wait, when
it has room for the response.

The response is linearizable. The entry that ends the wait usually proves that the state is current,
so only other calls need a read barrier. A call with `only_results` does without one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from typing import Final

from coord.common.following_wait import FollowingWait
from coord.core.base.limits import LIMITS
from coord.core.base.request import EventKind
from coord.core.tasks.queries import TaskInfo, get_task, is_finished, may_be_purged_within
from coord.core.tasks.states import TaskState
from coord.node.codec.errors import UnreadableValueError
from coord.node.rpc.call import Call, Handler
from coord.node.rpc.services.context import Backend
from coord.node.rpc.services.tasks.messages import task_info, task_result
from coord.node.rpc.value_reads import ValueReader
from coord.node.runtime import errors
from coord.node.runtime.watches import Subject, Watch, subject
from coord.pb import task_pb2 as pb

_MAX_BYTES: Final = LIMITS.max_answer_bytes
_BARRIER_S: Final = 1.0  # reserved at the end of a wait, in case it needs a read barrier
_BRIEF_RETENTION_MS: Final = 60_000
_FINISHED: Final[frozenset[int]] = frozenset(
    {TaskState.COMPLETED, TaskState.DEAD, TaskState.CANCELLED}
)


class TaskWaits:
    """The implementation of the Wait method."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def wait(self, call: Call) -> bytes:
        """Return the tasks once enough of them are finished or the time is over."""
        return await self._following(call, partial(self._wait, call))

    async def relay(self, call: Call, forward: Handler) -> bytes:
        """Do the same as `wait` on a follower, which asks the leader with `forward`."""
        return await self._following(call, partial(self._relay, call, forward))

    async def _following(
        self, call: Call, serve: Callable[[pb.WaitTasksRequest], Awaitable[bytes]]
    ) -> bytes:
        """Serve the request. With `follow_replaced`, repeat it for the successors of its tasks."""
        request = call.parse(pb.WaitTasksRequest)
        if not request.follow_replaced:
            return await serve(request)
        request = pb.WaitTasksRequest.FromString(call.raw)  # a copy, since the call may be repeated
        wait, loop = FollowingWait(request), asyncio.get_running_loop()
        until = self._backend.wait_until(call, request.wait_ms)

        async def ask() -> pb.WaitTasksResponse:
            call.settle()
            await asyncio.sleep(0)  # a long chain of successors must not hold up other calls
            return pb.WaitTasksResponse.FromString(await serve(request))

        reply = await wait.run(ask, lambda: max(0, int((until - loop.time()) * 1_000)))
        if (more := wait.repeated_bytes(reply)) and reply.ByteSize() + more > _MAX_BYTES:
            raise errors.response_too_large(_MAX_BYTES, "request fewer tasks at a time")
        shown: pb.WaitTasksResponse = wait.as_requested(reply)
        return shown.SerializeToString()

    async def _wait(self, call: Call, request: pb.WaitTasksRequest) -> bytes:
        task_ids = _task_ids(request)
        backend, most_left = self._backend, _most_left(request, task_ids)
        until = backend.wait_until(call, request.wait_ms)
        with backend.parked(call), backend.watches.watch(_ends_of(task_ids)) as watch:
            proposed = backend.proposer.proposed
            left = self._unfinished(task_ids, call.namespace)
            brief = self._briefly_kept(left) if request.shared else set()
            if brief:
                until = backend.wait_until(call, 0)
            elif len(left) > most_left:
                await self._until_gone(call, left, most_left, watch, until - _BARRIER_S)
                await asyncio.sleep(0)  # the proposer learns of an entry after the watches
            if not (request.only_results or backend.proposer.has_applied_after(proposed)):
                await backend.newest()
            while True:
                left = self._unfinished(task_ids, call.namespace)
                in_time = await self._until_gone(call, left, most_left, watch, until)
                await call.room(_MAX_BYTES)
                reader = ValueReader(backend.values, call)
                response = await reader.build(
                    partial(self._show, call, task_ids, request, reader, in_time, brief)
                )
                if response is not None:
                    return response

    async def _relay(self, call: Call, forward: Handler, request: pb.WaitTasksRequest) -> bytes:
        task_ids = _task_ids(request)
        backend, loop = self._backend, asyncio.get_running_loop()
        until, most_left = backend.wait_until(call, request.wait_ms), _most_left(request, task_ids)
        question = pb.WaitTasksRequest()
        question.CopyFrom(request)
        question.wait_ms = 0
        with backend.parked(call), backend.watches.watch(_ends_of(task_ids)) as watch:
            while True:
                await call.room(_MAX_BYTES)
                answer = await forward(call.with_request(question))
                if loop.time() >= until:
                    return answer
                told = pb.WaitTasksResponse.FromString(answer)
                left = {*task_ids}.difference(told.unknown_task_ids)
                left -= {one.task_id for one in told.tasks if int(one.state) in _FINISHED}
                if len(left) <= most_left or told.unshared_task_ids:
                    return answer
                del answer, told
                call.settle()
                await self._until_gone(call, left, most_left, watch, until)

    async def _until_gone(
        self, call: Call, left: set[str], most_left: int, watch: Watch, until: float
    ) -> bool:
        """Wait until no more than `most_left` of these tasks are left. Return whether that was in
        time."""
        loop = asyncio.get_running_loop()
        while len(left) > most_left:
            if not await watch.wait(until - loop.time()):
                return False
            if watch.everything:
                left &= self._unfinished(left, call.namespace)
            else:
                left.difference_update(watch.names)
        return True

    def _unfinished(self, task_ids: Iterable[str], namespace: str) -> set[str]:
        state = self._backend.state
        return {one for one in task_ids if is_finished(state, one, namespace) is False}

    def _briefly_kept(self, task_ids: Iterable[str]) -> set[str]:
        state = self._backend.state
        return {one for one in task_ids if may_be_purged_within(state, one, _BRIEF_RETENTION_MS)}

    def _show(
        self,
        call: Call,
        task_ids: list[str],
        request: pb.WaitTasksRequest,
        reader: ValueReader,
        in_time: bool,
        brief: set[str],
    ) -> bytes | None:
        """Return the response, or None if tasks were redriven meanwhile and the wait continues."""
        state, now_ms = self._backend.state, self._backend.clock.now_ms()
        namespace = call.namespace
        unfinished = self._unfinished(task_ids, namespace)
        if in_time and len(unfinished) > _most_left(request, task_ids):
            return None
        response = pb.WaitTasksResponse(all_done=not unfinished, shared=request.shared)
        size = 0
        for task_id in task_ids:
            if request.until_any and task_id in unfinished:
                if task_id in brief:
                    response.unshared_task_ids.append(task_id)
                continue
            info = get_task(state, task_id, now_ms, namespace)
            if not isinstance(info, TaskInfo):
                response.unknown_task_ids.append(task_id)
                continue
            try:
                if request.only_results:
                    task = task_result(info, reader)
                else:
                    task = task_info(info, reader, omit_payload=request.omit_payload)
            except UnreadableValueError:
                if not request.shared:
                    raise
                response.unshared_task_ids.append(task_id)
                continue
            size += task.ByteSize()
            if size > _MAX_BYTES:
                if request.until_any and response.tasks:
                    break  # the next call gets the others
                raise errors.response_too_large(_MAX_BYTES, "request fewer tasks at a time")
            response.tasks.append(task)
        return self._backend.show(response)


def _task_ids(request: pb.WaitTasksRequest) -> list[str]:
    task_ids = list(dict.fromkeys(request.task_ids))
    if not 1 <= len(task_ids) <= LIMITS.max_batch_items:
        raise errors.invalid(
            f"task_ids has {len(task_ids)} items; 1 to {LIMITS.max_batch_items} are allowed",
            "task_ids",
        )
    return task_ids


def _most_left(request: pb.WaitTasksRequest, task_ids: list[str]) -> int:
    """Return how many of the tasks may still be unfinished at the end of the wait."""
    return len(task_ids) - 1 if request.until_any else 0


def _ends_of(task_ids: Iterable[str]) -> Iterable[Subject]:
    return (subject(EventKind.TASK_FINISHED, one) for one in task_ids)
