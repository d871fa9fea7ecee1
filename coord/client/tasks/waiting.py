"""Waiting for any number of tasks: for all of them, or for each in the order in which they end. The
client asks for some at a time, and reads those that were purged from the history."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Collection, Sequence

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.history.outcomes import purged_tasks, with_successor
from coord.client.tasks.convert import task_from
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import (
    CoordError,
    DeadlineError,
    InvalidArgumentError,
)
from coord.client.transport.retry import Deadline, end_of_wait
from coord.client.transport.shared_waits import WAIT_TASK
from coord.client.types import Task
from coord.common import clock
from coord.common.pointers import is_pointer
from coord.pb import task_pb2 as pb

WAIT_TASKS = ClientMethod(
    "/coord.v1.Tasks/Wait", pb.WaitTasksRequest, pb.WaitTasksResponse, bulky=True
)

_Method = ClientMethod[pb.WaitTasksRequest, pb.WaitTasksResponse]
WAIT_CHUNK = 500  # task ids per call
_HARDLY_ANY_MS = 100
_ENOUGH_TO_ANSWER_MS = 1_000
# A node looks at every task that it is asked for, so the client asks more rarely for more tasks.
_TASKS_A_SECOND = 20_000
_LONGEST_PAUSE_S = 2.0


class Waiting:
    """One wait. `deadline` is the end of the waiting. It does not bound the calls that fetch what
    is left then; the client's time-out bounds each of those."""

    def __init__(self, core: ClientContext, omit_payload: bool, deadline: Deadline) -> None:
        self._core = core
        self._omit_payload = omit_payload
        self._deadline = deadline
        self._answered = False

    async def run(self, task_ids: Sequence[str]) -> list[Task]:
        """Return the tasks when they have ended, or as they are when the time is over. Raises
        NotFoundError."""
        if len(task_ids) == 1:
            with self._core.waits:
                return await self._shared(task_ids[0]) or await self._chunk(task_ids)
        found: list[Task] = []
        for start in range(0, len(task_ids), WAIT_CHUNK):
            found += await self._chunk(task_ids[start : start + WAIT_CHUNK])
        return found

    async def _shared(self, task_id: str) -> list[Task]:
        """Return the task if a shared poll finds it finished."""
        core, wait_s = self._core, self._deadline.remaining_s
        if wait_s * 1_000 <= clock.poll_ms() + core.timeout_ms:
            return []  # a shared poll would not notice an outage before the deadline
        try:
            found = await core.waits.finished(task_id, self._omit_payload, wait_s, core.timeout_ms)
        except CoordError:
            return []  # this wait outlasts an outage until its own deadline
        self._answered = self._is_over
        return [] if found is None else [await with_successor(core, task_from(found))]

    async def _chunk(self, task_ids: Sequence[str]) -> list[Task]:
        while True:
            try:
                reply = await self._ask(task_ids)
            except InvalidArgumentError as error:
                if error.reason != "MESSAGE_TOO_LARGE" or len(task_ids) < 2:
                    raise
                self._answered = True
                half = len(task_ids) // 2  # together they do not fit in one answer
                return await self._chunk(task_ids[:half]) + await self._chunk(task_ids[half:])
            self._answered = True
            if reply.unknown_task_ids:
                purged = await purged_tasks(self._core, reply.unknown_task_ids)
                rest = [one.task_id for one in reply.tasks]
                return purged + (await self._chunk(rest) if rest else [])
            if reply.all_done or self._is_over:
                return [await with_successor(self._core, task_from(one)) for one in reply.tasks]

    async def _ask(self, task_ids: Sequence[str]) -> pb.WaitTasksResponse:
        if self._is_over and self._answered:
            return await self._fetch(task_ids)
        try:
            # The reply must have time to travel before the call's own deadline.
            left_ms = self._deadline.remaining_ms
            wait_ms = min(clock.poll_ms(), max(0, left_ms * 9 // 10 - 50))
            if not self._answered and left_ms - wait_ms < _ENOUGH_TO_ANSWER_MS:
                wait_ms = 0  # or a first answer that is a little late would look like none
            return await self._call(task_ids, wait_ms, self._deadline)
        except CoordError as error:
            # The cluster answers. There was only no time left to hear of these tasks.
            if not (self._answered and self._is_over and error.retryable):
                raise
        return await self._fetch(task_ids)

    async def _fetch(self, task_ids: Sequence[str]) -> pb.WaitTasksResponse:
        return await self._call(task_ids, 0, Deadline(self._core.timeout_ms))

    async def _call(
        self, task_ids: Sequence[str], wait_ms: int, deadline: Deadline
    ) -> pb.WaitTasksResponse:
        request = pb.WaitTasksRequest(
            task_ids=task_ids,
            wait_ms=wait_ms,
            omit_payload=self._omit_payload,
            accept_pointers=True,
        )
        method = _method(task_ids)
        return await self._core.caller.call(method, request, deadline, wait_ms=wait_ms)

    @property
    def _is_over(self) -> bool:
        return self._deadline.remaining_ms < _HARDLY_ANY_MS


class Ends:
    """The ends of some tasks, in their order. `wait_ms` bounds the wait for all of them (None: any
    time), and `timeout_ms` the time in which a node must answer."""

    def __init__(
        self,
        core: ClientContext,
        omit_payload: bool,
        wait_ms: int | None,
        timeout_ms: Duration | None,
    ) -> None:
        self._core = core
        self._omit_payload = omit_payload
        self._deadline = end_of_wait(wait_ms)
        self._timeout_ms = timeout_ms

    async def run(
        self, task_ids: Sequence[str], then: Callable[[Task], str] = lambda _: ""
    ) -> AsyncGenerator[Task]:
        """Yield each task when it has ended. `then` may name another task to wait for after it.
        Raises NotFoundError, and DeadlineError."""
        left = {*task_ids}
        if len(left) == 1:  # the usual case, which needs no asyncio task
            while True:
                with self._core.waits:
                    (task,) = await self._next(left)
                yield task
                if not (later := then(task)):
                    return
                left = {later}
        chunks = [{*task_ids[at : at + WAIT_CHUNK]} for at in range(0, len(task_ids), WAIT_CHUNK)]
        calls = {asyncio.ensure_future(self._next(chunk)): chunk for chunk in chunks}
        try:
            while calls:
                answered, _ = await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
                for call in answered:
                    chunk = calls.pop(call)
                    for task in call.result():
                        chunk.discard(task.task_id)
                        left.discard(task.task_id)
                        if (later := then(task)) and later not in left:
                            chunk.add(later)
                            left.add(later)
                        yield task
                    if chunk:
                        pause_s = min(len(left) / _TASKS_A_SECOND, _LONGEST_PAUSE_S)
                        calls[asyncio.ensure_future(self._next(chunk, pause_s))] = chunk
        finally:
            for call in calls:
                call.cancel()
            await asyncio.gather(*calls, return_exceptions=True)

    async def _next(self, task_ids: set[str], pause_s: float = 0) -> list[Task]:
        """Return those of the tasks that have ended, once there are any."""
        if pause_s:
            await asyncio.sleep(pause_s)
        core = self._core
        timeout_ms = core.timeout_or_default(self._timeout_ms)
        while True:
            core.check_usable()
            if len(task_ids) == 1:
                wait_s = None if self._deadline is None else self._deadline.remaining_s
                (task_id,) = task_ids
                found = await core.waits.finished(task_id, self._omit_payload, wait_s, timeout_ms)
                if found is not None:
                    return [await with_successor(core, task_from(found))]
            request = pb.WaitTasksRequest(
                task_ids=task_ids,
                omit_payload=self._omit_payload,
                until_any=True,
                accept_pointers=True,
            )
            reply = await core.polls.poll(_method(task_ids), request, self._deadline, timeout_ms)
            ended = await purged_tasks(core, reply.unknown_task_ids)
            ended.sort(key=lambda task: task.mod_revision)
            tasks = map(task_from, reply.tasks)
            ended += [await with_successor(core, task) for task in tasks if task.finished]
            if ended:
                return ended
            if not request.wait_ms:
                more = f" and {len(task_ids) - 1} more" if len(task_ids) > 1 else ""
                message = f"timed out waiting for tasks to finish: {min(task_ids)}{more}"
                raise DeadlineError(message, "DEADLINE_EXCEEDED", retryable=True)


async def completed_results(
    core: ClientContext, task_ids: Sequence[str], wait_ms: int = 0
) -> dict[str, bytes]:
    """Return the results of those tasks that have completed after a brief `wait_ms`. Results that
    need a download are left out, and very recent ones may be."""
    request = pb.WaitTasksRequest(
        task_ids=task_ids, wait_ms=wait_ms, only_results=True, accept_pointers=True
    )
    try:
        reply = await core.caller.call(_method(task_ids), request, core.deadline(None), wait_ms=0)
    except InvalidArgumentError as error:
        if error.reason != "MESSAGE_TOO_LARGE" or len(task_ids) < 2:
            raise
        half = len(task_ids) // 2
        first = await completed_results(core, task_ids[:half])
        return first | await completed_results(core, task_ids[half:])
    tasks = [one for one in reply.tasks if one.state == pb.TASK_STATE_COMPLETED]
    return {one.task_id: one.result for one in tasks if not is_pointer(one.result)}


def _method(task_ids: Collection[str]) -> _Method:
    return WAIT_TASK if len(task_ids) == 1 else WAIT_TASKS
