"""Claims. Those for equal terms (queues, lease, worker) share calls, and no task that was handed
out is lost.

Callers wait in line, and one poll at a time asks for as many tasks as the line wants. The tasks go
to the callers in order. If nobody waits for a task any more, because the caller was cancelled or
its time was over when the reply came, the client releases it at once. That gives the task back
without counting the attempt. A poll that nobody waits for is cut short. Its call is cancelled, and
repeated once without waiting, under the same sequence. The cluster may have handed out tasks
already, and it answers a repeat with the same ones. For the same reason, a poll that fails goes to
the background cleanup (`coord.client.tasks.cleanup`).
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Sequence
from typing import NamedTuple

from coord.client.context import ClientContext
from coord.client.journal_types import JOURNAL_FORMAT
from coord.client.session import Session
from coord.client.tasks.batching import let_callers_go_on
from coord.client.tasks.cleanup import is_unanswered
from coord.client.tasks.convert import gang_of, handover_from
from coord.client.tasks.methods import CLAIM
from coord.client.transport.alarm import Alarm
from coord.client.transport.errors import (
    ClientClosedError,
    CoordError,
    OutcomeUnknownError,
    SessionExpiredError,
)
from coord.client.transport.retry import SHARED_CALL_GRACE_S, Deadline, latest
from coord.client.types import ClaimedTask, SparedTask
from coord.common import clock
from coord.common.records import dataclass
from coord.core.base.levels import SPARING_LEVEL
from coord.pb import task_pb2 as pb

MAX_CLAIM_TASKS = 1_000
MIN_POLL_TIMEOUT_MS = 2_000


class ClaimTerms(NamedTuple):
    """The terms of a claim. Claims whose terms are all equal can share a call."""

    queues: tuple[str, ...]
    lease_ttl_ms: int
    worker: str
    waits: bool  # a claim that wants its answer at once never waits behind others


@dataclass(slots=True, eq=False)
class _Waiting:
    max_tasks: int
    waits_until_s: float
    deadline: Deadline
    answer: asyncio.Future[list[ClaimedTask]]
    asked: bool = False  # a call for it is under way, or was


class ClaimLine:
    """The line of callers that wait for tasks on the same terms. It is listed in `lines` for as
    long as it has a caller or a poll."""

    def __init__(
        self, terms: ClaimTerms, core: ClientContext, lines: dict[ClaimTerms, ClaimLine]
    ) -> None:
        self._terms = terms
        self._caller = core.caller
        self._keeper = core.keeper
        self._cleanup = core.task_cleanup
        self._lines = lines
        self._line: dict[_Waiting, None] = {}  # in order of arrival
        self._driver: asyncio.Task[None] | None = None
        self._loop = asyncio.get_running_loop()
        self._alarm = Alarm(self._end_late)
        self._polling: asyncio.Timeout | None = None  # of a call that waits at the cluster

    async def claim(self, max_tasks: int, wait_ms: int, timeout_ms: int) -> list[ClaimedTask]:
        """Return up to `max_tasks` tasks, or none when there was no task within `wait_ms`."""
        deadline = Deadline(wait_ms + timeout_ms)
        until_s = deadline.at_s - timeout_ms / 1_000
        waiting = _Waiting(max_tasks, until_s, deadline, self._loop.create_future())
        self._line[waiting] = None
        if self._driver is None:
            self._lines[self._terms] = self
            self._driver = self._loop.create_task(self._drive())
        self._alarm.ring_by(self._due_s(waiting))
        answer = waiting.answer
        try:
            return await answer
        except asyncio.CancelledError:
            if answer.done() and not answer.cancelled() and not answer.exception():
                self._cleanup.release_tasks(answer.result())
            raise
        finally:
            if waiting in self._line:
                self._leave(waiting)

    def _dismiss(self) -> None:
        closed = ClientClosedError("the client is closed", "CLIENT_CLOSED")
        for waiting in tuple(self._line):
            _fail(waiting, closed)
        self._line.clear()
        self._alarm.cancel()

    async def close(self) -> None:
        self._dismiss()
        if self._driver is not None:
            self._driver.cancel()
            await asyncio.wait({self._driver})

    async def _drive(self) -> None:
        while self._line:
            asked = tuple(self._line)
            for waiting in asked:
                waiting.asked = True
            try:
                tasks = await self._poll(asked)
            except Exception as error:
                if self._caller.is_closed:  # whatever was claimed goes back to its queue
                    self._dismiss()
                for waiting in asked:
                    _fail(waiting, error.copy() if isinstance(error, CoordError) else error)
                    self._leave(waiting)
            else:
                self._hand_out(tasks, asked)
            if self._line:
                await let_callers_go_on()
        del self._lines[self._terms]

    async def _poll(self, asked: Sequence[_Waiting]) -> list[ClaimedTask]:
        """Make one call for all of them, under one sequence however often it is repeated."""
        deadline = latest([waiting.deadline for waiting in asked])
        left_s = min([waiting.waits_until_s for waiting in asked]) - clock.now_s()
        wait_ms = max(0, min(math.ceil(left_s * 1_000), clock.poll_ms()))
        while True:
            session = await self._keeper.get(deadline)
            try:
                return await self._poll_in(session, asked, wait_ms, deadline)
            except SessionExpiredError:
                self._keeper.lost(session)
            except OutcomeUnknownError as error:
                if "session_ended" not in error.metadata:
                    raise  # otherwise, what it may have claimed is back in its queue
                self._keeper.lost(session)

    async def _poll_in(
        self, session: Session, asked: Sequence[_Waiting], wait_ms: int, deadline: Deadline
    ) -> list[ClaimedTask]:
        request = pb.ClaimRequest(
            queues=self._terms.queues,
            max_tasks=min(sum([w.max_tasks for w in asked]), MAX_CLAIM_TASKS),
            lease_ttl_ms=self._terms.lease_ttl_ms,
            wait_ms=wait_ms,
            worker=self._terms.worker,
            journal_format=JOURNAL_FORMAT,
        )
        ticket = await session.begin(deadline, patient=wait_ms > 0)
        request.header.CopyFrom(ticket.header())
        asked_at_s = clock.now_s()
        try:
            reply = await self._call_while_wanted(request, deadline)
        except BaseException as error:
            if isinstance(error, CoordError) and is_unanswered(error):
                self._cleanup.undo_claim(ticket, request)
            else:
                ticket.settle()
            raise
        ticket.settle()
        return [
            claimed_task(task, session.session_id, asked_at_s, reply.header.cluster_id)
            for task in reply.tasks
        ]

    async def _call_while_wanted(
        self, request: pb.ClaimRequest, deadline: Deadline
    ) -> pb.ClaimResponse:
        if request.wait_ms and self._line:
            try:
                async with asyncio.timeout(None) as self._polling:
                    return await self._call(request, deadline)
            except TimeoutError:
                deadline = Deadline(max(deadline.remaining_ms, MIN_POLL_TIMEOUT_MS))
            finally:
                self._polling = None
        request.wait_ms = 0
        return await self._call(request, deadline)

    async def _call(self, request: pb.ClaimRequest, deadline: Deadline) -> pb.ClaimResponse:
        try:
            return await self._caller.call(CLAIM, request, deadline, wait_ms=request.wait_ms)
        except CoordError as error:
            if error.reason == "SEQUENCE_FORGOTTEN":
                return pb.ClaimResponse()  # other calls needed its sequence: poll again
            raise

    def _hand_out(self, tasks: list[ClaimedTask], asked: Sequence[_Waiting]) -> None:
        served = set(asked)
        begin = 0
        for waiting in tuple(self._line):
            own = tasks[begin : begin + waiting.max_tasks]
            begin += len(own)
            if own or (waiting in served and self._has_waited(waiting)):
                if not waiting.answer.done():
                    waiting.answer.set_result(own)
                else:
                    self._cleanup.release_tasks(own)
                self._leave(waiting)
        self._cleanup.release_tasks(tasks[begin:])

    def _leave(self, waiting: _Waiting) -> None:
        """Take a caller out of the line. After the last one, cut the poll short."""
        self._line.pop(waiting, None)
        if not self._line:
            self._alarm.cancel()
            if self._polling is not None and not self._polling.expired():
                self._polling.reschedule(self._loop.time())

    def _has_waited(self, waiting: _Waiting) -> bool:
        return not self._terms.waits or waiting.waits_until_s <= clock.now_s()

    def _due_s(self, waiting: _Waiting) -> float:
        """Return when a caller is told that there is nothing. If a call is made for it, it waits
        for the answer. Without one it got no task, and neither did those before it in the line."""
        if waiting.asked or not self._terms.waits:
            return waiting.deadline.at_s + SHARED_CALL_GRACE_S
        return waiting.waits_until_s

    def _end_late(self, now_s: float) -> float:
        """Answer the callers whose time is over. Return when that of the next one is."""
        next_s = math.inf
        for waiting in self._line:
            due_s = self._due_s(waiting)
            if due_s > now_s:
                next_s = min(next_s, due_s)
            elif not waiting.answer.done():
                waiting.answer.set_result([])
        return next_s


def claimed_task(
    task: pb.ClaimedTask, session_id: int, claimed_at_s: float, cluster_id: str = ""
) -> ClaimedTask:
    """Return the task in the form that users see."""
    labels, resources, seed = task.labels, task.resources, task.trace_seed
    is_spared = task.is_spared or task.feature_level < SPARING_LEVEL
    return (SparedTask if is_spared else ClaimedTask)(
        task.task_id,
        task.queue,
        task.type,
        task.payload,
        task.fencing_token,
        task.attempt,
        task.max_attempts,
        task.lease_ttl_ms,
        task.checkpoint,
        task.priority,
        dict(labels) if labels else {},
        task.attempt_timeout_ms,
        task.progress_timeout_ms,
        session_id,
        claimed_at_s,
        task.lost_leases,
        dict(resources) if resources else {},
        gang_of(task) if task.HasField("gang") else None,
        handover_from(task.handover) if task.HasField("handover") else None,
        task.workflow if task.HasField("workflow") else None,
        task.payload_form,
        task.feature_level,
        task.cluster_time_ms,
        task.claimed_unix_ms,
        "" if seed else task.trace.traceparent,
        "" if seed else task.trace.tracestate,
        seed,
        task.queued_ms,
        task.submitted_unix_ms,
        task.max_lost_leases,
        cluster_id,
        task.feeds_cache,
        task.baggage,
        task.hedged,
        task.has_hard_budgets,
        task.release,
        task.is_behind,
        task.release_problem,
        task.is_bound,
        task.under_lock,
        task.has_retry_policy,
    )


def _fail(waiting: _Waiting, error: Exception) -> None:
    if not waiting.answer.done():
        waiting.answer.set_exception(error)
        waiting.answer.exception()
