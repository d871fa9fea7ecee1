"""Tasks and queues."""

from __future__ import annotations

import asyncio
import builtins
import uuid
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing
from functools import partial
from typing import Unpack
from weakref import WeakSet, WeakValueDictionary

from coord.client.blobs.large_values import has_pointers, still_there, whole_task, whole_tasks
from coord.client.bulk.filters import combined, listing_fields, search_request
from coord.client.bulk.types import TaskFilter
from coord.client.context import ClientContext
from coord.client.durations import Duration, enum_number, to_ms
from coord.client.family_types import Parent
from coord.client.journal_types import RunChange
from coord.client.mailboxes.calls import write
from coord.client.name_lists import name_list
from coord.client.output_types import OutputChunk, OutputEvent
from coord.client.paging import Pager
from coord.client.task_spec import TaskOptions, TaskSpec
from coord.client.tasks import loading, resolving
from coord.client.tasks.approvals import TaskApprovals
from coord.client.tasks.batching import Batcher
from coord.client.tasks.claims import ClaimLine, ClaimTerms
from coord.client.tasks.convert import (
    blockers,
    lead_from,
    parent_message,
    relatives_in,
    result_of,
    size_of,
    spec_message,
    submit_groups,
    task_from,
    task_message,
    with_parking,
)
from coord.client.tasks.following import Following
from coord.client.tasks.held import HeldTasks
from coord.client.tasks.methods import CANCEL_TASK, FIND_TASK, GET_TASK, SIGNAL
from coord.client.tasks.queues import TaskPriorities
from coord.client.tasks.replaced import LatestTasks
from coord.client.tasks.tracing import Item, split_traces, traced_send, with_trace
from coord.client.tasks.waiting import Ends, Waiting
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import (
    CoordError,
    DeadlineError,
    PermissionDeniedError,
)
from coord.client.transport.retry import Deadline
from coord.client.transport.stale import Stale
from coord.client.types import (
    ClaimedTask,
    EndingTask,
    LostTask,
    SubmittedTask,
    Task,
    TaskExplanation,
    TaskHandle,
    TaskPage,
    TaskState,
    takes_task_options,
)
from coord.client.unkeyed import ReportsUnkeyed
from coord.client.values import data_of
from coord.common.released_messages import as_free_text
from coord.common.tracing.active import active_tracer
from coord.pb import common_pb2, journal_pb2, wait_pb2
from coord.pb import task_pb2 as pb
from coord.pb.common_pb2 import TraceContext
lazy from coord.client.tasks.recovery.retrying import RETRY_TASK, StepRetry
lazy from coord.client.tasks.work import MAX_SLOTS, Work
lazy from coord.client.tasks.work_link import WorkTerms

_SERVICE = "/coord.v1.Tasks/"
SUBMIT = ClientMethod(
    _SERVICE + "Submit", pb.SubmitRequest, pb.SubmitResponse, compressible=("tasks", "payload")
)
LIST_TASKS = ClientMethod(_SERVICE + "List", pb.ListTasksRequest, pb.ListTasksResponse, bulky=True)
EXPLAIN = ClientMethod(_SERVICE + "Explain", pb.ExplainTaskRequest, pb.ExplainTaskResponse)
REDRIVE = ClientMethod("/coord.v1.Tasks/Redrive", pb.RedriveRequest, pb.RedriveResponse)
FORK_TASK = ClientMethod(
    "/coord.v1.Journal/Fork", journal_pb2.ForkTaskRequest, journal_pb2.ForkTaskResponse
)

_Submits = Batcher[Item, SubmittedTask]


class Tasks(HeldTasks, TaskApprovals, TaskPriorities, ReportsUnkeyed):
    """Submit, claim, complete and inspect tasks. Every method accepts `timeout_ms`, which defaults
    to the client's. Failures raise CoordError, which indicates whether the operation may have taken
    effect."""

    def __init__(self, core: ClientContext) -> None:
        super().__init__(core, core.writer.write)
        self._submits = self._batcher(refuse_infeasible=False)
        self._strict_submits = self._batcher(refuse_infeasible=True)
        # A request names one parent and one version. Its batcher lives as long as a call uses it.
        self._child_submits: WeakValueDictionary[tuple[Parent | None, str, bool], _Submits] = (
            WeakValueDictionary()
        )
        self._claims: dict[ClaimTerms, ClaimLine] = {}
        self._works: WeakSet[Work] = WeakSet()
        self._following = Following(core)
        self._latest = LatestTasks(core, self.get, self.stream)

    @takes_task_options
    async def submit(
        self,
        queue: str,
        payload: bytes = b"",
        *,
        refuse_infeasible: bool = False,
        timeout_ms: Duration | None = None,
        **options: Unpack[TaskOptions],
    ) -> SubmittedTask:
        """Submit a task. See `TaskSpec` for the options.

        By default, a task waits even if no connected worker could ever run it or a limit is too
        small for it. With `refuse_infeasible`, the call raises FailedPreconditionError (INFEASIBLE)
        instead.
        """
        if self._on_unkeyed is not None and not options.get("idempotency_key"):
            self._on_unkeyed("tasks.submit")
        message = task_message(queue, payload, options)
        deadline = self._core.deadline(timeout_ms)
        submits = self._strict_submits if refuse_infeasible else self._submits
        if active_tracer() is None:
            return (await submits.ask((message,), size_of(message), deadline))[0]
        return (await traced_send([message], partial(_send, submits, [message], deadline)))[0]

    async def submit_many(
        self,
        tasks: Sequence[TaskSpec],
        *,
        refuse_infeasible: bool = False,
        parent: Parent | None = None,
        version: str = "",
        timeout_ms: Duration | None = None,
    ) -> builtins.list[SubmittedTask]:
        """Submit several tasks in order. A batch of up to 1,000 tasks, 1,000 labels and keys, and
        4 MiB is accepted atomically. Larger submissions are split into batches; if one fails, the
        earlier batches remain submitted.

        `refuse_infeasible` works as in `submit`. With `parent`, a task that the caller holds, the
        tasks become its children. They are pinned to the submitter's `version`, unless their parent
        or a deployment's shares select another.
        """
        deadline = self._core.deadline(timeout_ms)
        specs = [spec_message(task) for task in tasks]
        if self._on_unkeyed is not None and not all(one.idempotency_key for one in specs):
            self._on_unkeyed("tasks.submit_many")
        submits = self._strict_submits if refuse_infeasible else self._submits
        if parent is not None or version:
            key = parent, version, refuse_infeasible
            if (shared := self._child_submits.get(key)) is None:
                shared = self._child_submits[key] = self._batcher(
                    refuse_infeasible=refuse_infeasible, parent=parent, version=version
                )
            submits = shared
        return await traced_send(specs, partial(_send, submits, specs, deadline)) if specs else []

    async def submit_gang(
        self,
        tasks: Sequence[TaskSpec],
        *,
        refuse_infeasible: bool = False,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[SubmittedTask]:
        """Submit a gang of 2 to 128 tasks, which start together once there is a free slot for each.
        They must share a queue, and may differ only in `payload`, `idempotency_key` and `labels`.

        With `refuse_infeasible`, the call raises FailedPreconditionError (INFEASIBLE) if the
        connected workers have too few slots. Otherwise the gang waits.
        """
        specs = [spec_message(task) for task in tasks]
        if self._on_unkeyed is not None and not all(one.idempotency_key for one in specs):
            self._on_unkeyed("tasks.submit_gang")

        async def send(trace: TraceContext | None) -> builtins.list[SubmittedTask]:
            def build(header: common_pb2.RequestHeader) -> pb.SubmitRequest:
                return pb.SubmitRequest(
                    header=header,
                    tasks=specs,
                    refuse_infeasible=refuse_infeasible,
                    gang=True,
                    traces=() if trace is None else [trace],
                )

            return _submitted(await self._core.write(SUBMIT, build, timeout_ms))

        return await traced_send(specs, send)

    async def claim(
        self,
        queues: Sequence[str],
        *,
        max_tasks: int = 1,
        lease_ttl_ms: Duration = 15_000,
        wait_ms: Duration = 0,
        worker: str = "",
        timeout_ms: Duration | None = None,
    ) -> builtins.list[ClaimedTask]:
        """Lease up to `max_tasks` tasks, waiting up to `wait_ms` for the first one. The result is
        empty if none are available. `timeout_ms` is added to `wait_ms`.

        If the call fails or is cancelled, the client releases any tasks that it already claimed,
        as soon as the cluster can be reached. Raises SessionExpiredError if the session ends during
        the call; the next call opens a new one.
        """
        wait_ms = to_ms(wait_ms)
        self._core.check_usable()
        if isinstance(queues, str):
            raise TypeError("queues must be a list of names, not a single string")
        terms = ClaimTerms(tuple(queues), to_ms(lease_ttl_ms), worker, wait_ms > 0)
        line = self._claims.get(terms) or ClaimLine(terms, self._core, self._claims)
        tasks = await line.claim(max_tasks, wait_ms, self._core.timeout_or_default(timeout_ms))
        if not any(map(loading.has_pointers, tasks)):
            return tasks
        try:
            return await loading.loaded(self._core, self, tasks)
        except asyncio.CancelledError:
            await self._give_back(tasks)
            raise

    def work(
        self,
        queues: Sequence[str],
        *,
        slots: int = 1,
        lease_ttl_ms: Duration = 15_000,
        worker: str = "",
        on_lost: Callable[[LostTask], object] | None = None,
        on_ending: Callable[[EndingTask], object] | None = None,
        on_trouble: Callable[[CoordError], object] | None = None,
        on_connected: Callable[[], object] | None = None,
        on_hold: Callable[[bool], object] | None = None,
        on_pause: Callable[[TaskHandle, bool], object] | None = None,
    ) -> Work:
        """Return a stream that delivers up to `slots` tasks at a time:

            async with client.tasks.work(["emails"], slots=4) as work:
                async for task in work:
                    await work.complete(task, b"...")

        Completing a task and receiving the next takes one round trip. `on_lost` is called as soon
        as a task is cancelled or its lease expires. If the task's workflow is being cancelled,
        `on_ending` is called first. See `Work`.
        """
        self._core.check_usable()
        if isinstance(queues, str):
            raise TypeError("queues must be a list of names, not a single string")
        if not 1 <= slots <= MAX_SLOTS:
            raise ValueError(f"slots must be 1 to {MAX_SLOTS}, not {slots}")
        terms = WorkTerms(tuple(queues), slots, to_ms(lease_ttl_ms), worker)
        work = Work(
            self._core, terms, on_lost, on_ending, on_trouble, on_connected, on_hold, on_pause
        )
        self._works.add(work)
        return work

    async def get(
        self,
        task_id: str,
        *,
        omit_payload: bool = False,
        omit_large: bool = False,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> Task:
        """Return a task. Raises NotFoundError if it does not exist or was purged. With
        `omit_large`, a short note replaces a payload or result of more than 1 MiB."""
        request = pb.GetTaskRequest(
            task_id=task_id, omit_payload=omit_payload, accept_pointers=True
        )
        task = task_from((await self._core.read(GET_TASK, request, timeout_ms, stale=stale)).task)
        if has_pointers(task):
            return await whole_task(self._core, task, timeout_ms, omit=omit_large)
        return task

    async def find(
        self, queue: str, idempotency_key: str, *, timeout_ms: Duration | None = None
    ) -> str | None:
        """Return the ID of the task that was submitted with this key, or None if the key is unknown
        or has expired. The task itself may have been purged; `result` then reads the history."""
        request = pb.FindTaskRequest(queue=queue, idempotency_key=idempotency_key)
        return (await self._core.read(FIND_TASK, request, timeout_ms)).task_id or None

    async def list(
        self,
        queue: str = "",
        states: Sequence[TaskState] = (),
        limit: int | None = None,
        after: str = "",
        *,
        where: TaskFilter | None = None,
        roots: bool = False,
        omit_payload: bool = False,
        omit_large: bool = False,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[Task]:
        """Return up to `limit` tasks in submission order, starting after the task ID `after`. An
        empty filter matches all tasks. `where` takes the filter of a bulk action. With `roots`,
        children and the tasks of workflows are left out. `omit_large` works as in `get`."""
        where = combined(TaskFilter, where, queue=queue, states=_states_in(states))
        request = pb.ListTasksRequest(
            **listing_fields(where),
            roots=roots,
            after_task_id=after,
            omit_payload=omit_payload,
            accept_pointers=True,
        )
        pager, found = Pager(self._core, timeout_ms, limit or None, stale), builtins.list[Task]()
        async for reply in pager.pages(LIST_TASKS, request, "tasks", after_task_id="task_id"):
            page = [task_from(task) for task in reply.tasks]
            if any(map(has_pointers, page)):
                page = await still_there(self._core, page, timeout_ms, omit=omit_large)
                pager.discount(len(reply.tasks) - len(page))
            found += page
        return found

    async def search(
        self,
        queue: str = "",
        states: Sequence[TaskState] = (),
        *,
        where: TaskFilter | None = None,
        type: str = "",  # noqa: A002 - as in TaskSpec
        labels: Mapping[str, str] | None = None,
        error: str = "",
        since_unix_ms: int = 0,
        parked: bool = False,
        release: str = "",
        limit: int = 100,
        before: str = "",
        timeout_ms: Duration | None = None,
    ) -> TaskPage:
        """Return the newest tasks that meet all conditions, without payloads and results. `error`
        is part of the last error, ignoring case, and `since_unix_ms` the earliest submission time.
        `where` takes the filter of a bulk action. A page can be short or empty although the search
        continues. `parked` matches parked tasks and, if `states` has CLAIMED, those that a worker
        is trying again; `error` may then also be part of the reason for parking. `release` matches
        the tasks that may still need a release."""
        where = combined(
            TaskFilter,
            where,
            queue=queue,
            states=_states_in(states),
            type=type,
            labels=labels,
            error=error,
            since_unix_ms=since_unix_ms,
        )
        tried = TaskState.CLAIMED in where.states
        search = pb.TaskSearch(parked=parked, release=release, tried=tried)
        request = search_request(where, search, limit=limit, after_task_id=before)
        reply = await self._core.read(LIST_TASKS, request, timeout_ms)
        return TaskPage(tuple(map(task_from, reply.tasks)), reply.next_task_id)

    async def wait(
        self,
        task_ids: Sequence[str],
        *,
        omit_payload: bool = False,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[Task]:
        """Wait for all of the tasks to finish, and return them in the given order. On timeout, they
        are returned in their current state, so check `finished`. Raises NotFoundError if a task
        does not exist.

        You can pass any number of tasks, and the client requests them in batches. After a timeout
        it still fetches the remaining batches, which takes additional time.
        """
        task_ids = name_list("task_ids", task_ids)
        waiting = Waiting(self._core, omit_payload, self._core.deadline(timeout_ms))
        tasks = await waiting.run(list(dict.fromkeys(task_ids)))
        found = {task.task_id: task for task in await whole_tasks(self._core, tasks, None)}
        return [found[task_id] for task_id in task_ids]

    async def as_completed(
        self,
        task_ids: Sequence[str],
        *,
        wait_ms: Duration | None = None,
        omit_payload: bool = False,
        timeout_ms: Duration | None = None,
    ) -> AsyncGenerator[Task]:
        """Yield the tasks as they finish. Raises DeadlineError if they have not all finished within
        `wait_ms` (default: no limit), and NotFoundError if a task does not exist. `timeout_ms`
        limits how long a node may take to respond."""
        task_ids = name_list("task_ids", task_ids)
        ends = Ends(self._core, omit_payload, to_ms(wait_ms), timeout_ms)
        async with aclosing(ends.run(list(dict.fromkeys(task_ids)))) as tasks:
            async for task in tasks:
                yield await whole_task(self._core, task, timeout_ms) if has_pointers(task) else task

    async def result(self, task_id: str, timeout_ms: Duration | None = None) -> bytes:
        """Wait for a task's result and return it. Raises TaskFailedError if the task is dead or
        cancelled, and DeadlineError on timeout. A debounced task has the result of its burst."""
        task = await self._latest.wait(task_id, timeout_ms)
        if task.finished:
            return result_of(task)
        message = f"timed out waiting for task {task_id} to finish ({task.state.name.lower()})"
        raise DeadlineError(with_parking(message, task), "DEADLINE_EXCEEDED", retryable=True)

    async def stream(
        self,
        task_id: str,
        *,
        after: OutputChunk | tuple[int, int] | None = None,
        timeout_ms: Duration | None = None,
    ) -> AsyncGenerator[OutputEvent]:
        """Yield a task's output as its handler emits it, followed by an OutputEnd:

            async for event in client.tasks.stream(task_id):
                if isinstance(event, OutputChunk):
                    print(event.value, end="")

        The stream starts with the output that the cluster still retains. To resume, pass the last
        chunk or its (fencing_token, number) as `after`. An OutputGap marks missing chunks, and an
        OutputReset invalidates everything before it.

        Raises NotFoundError if the task does not exist, and CoordError if no node can be reached
        for `timeout_ms`.
        """
        self._core.check_usable()
        position = (0, 0)
        if after is not None:
            position = (
                (after.fencing_token, after.number) if isinstance(after, OutputChunk) else after
            )
        limit_ms = self._core.timeout_or_default(timeout_ms)
        async for event in self._following.follow(task_id, position, limit_ms):
            yield event

    async def cancel(
        self, task_id: str, reason: str = "", *, timeout_ms: Duration | None = None
    ) -> TaskState:
        """Cancel a task and return its state. If a worker holds the task, its fencing token becomes
        stale."""

        def build(header: common_pb2.RequestHeader) -> pb.CancelTaskRequest:
            return pb.CancelTaskRequest(header=header, task_id=task_id, reason=as_free_text(reason))

        return TaskState((await self._core.write(CANCEL_TASK, build, timeout_ms)).state)

    async def signal(
        self,
        task_id: str,
        name: str,
        value: object = None,
        *,
        signal_id: str = "",
        timeout_ms: Duration | None = None,
    ) -> bool:
        """Send a signal to a task. Bytes are sent unchanged, and other values as JSON. Returns
        whether the handler was waiting for it in `ctx.wait`; if not, the signal is buffered until
        it does.

        Each signal is delivered once. To make resending safe, for example after a crash, pass a
        unique `signal_id`: duplicates are ignored. Raises FailedPreconditionError if the task has
        finished.
        """
        if self._on_unkeyed is not None and not signal_id:
            self._on_unkeyed("tasks.signal")
        data = data_of(value)
        unique_id = signal_id or uuid.uuid4().hex

        def build(header: common_pb2.RequestHeader) -> wait_pb2.SignalRequest:
            return wait_pb2.SignalRequest(
                header=header, task_id=task_id, name=name, value=data, signal_id=unique_id
            )

        return (await self._core.write(SIGNAL, build, timeout_ms)).woken

    async def retry(
        self,
        task_id: str,
        *,
        from_entry: int | RunChange | None = None,
        timeout_ms: Duration | None = None,
    ) -> TaskState:
        """Requeue a dead or cancelled task with fresh attempts, and return its state. The failed
        children that it still needs run again too, but a dead parent stays dead until you retry it.
        If its mailbox agent has continued without it, it ends as CANCELLED, and its dead letters
        are delivered again.

        `from_entry`, a result of `preview_retry`, first discards a step and what depends on it, and
        also retries the task's failed callers. The step's number is enough if only steps follow."""
        if from_entry is not None:
            return await StepRetry(self._core, self.get, timeout_ms).apply(task_id, from_entry)
        return TaskState((await write(self._core, RETRY_TASK, timeout_ms, task_id=task_id)).state)

    async def preview_retry(
        self, task_id: str, from_entry: int, *, timeout_ms: Duration | None = None
    ) -> RunChange:
        """Return what `retry` would discard from this step of a failed task's journal on."""
        return await StepRetry(self._core, self.get, timeout_ms).preview(task_id, from_entry)

    async def fork(
        self,
        task_id: str,
        *,
        after: int,
        payload: bytes | None = None,
        idempotency_key: str = "",
        timeout_ms: Duration | None = None,
    ) -> SubmittedTask:
        """Submit a copy of a task, in any state, that keeps its first `after` journal entries and
        so does not repeat those steps and effects. `payload` replaces the copy's payload. Raises
        InvalidArgumentError if the task belongs to a workflow or its journal has fewer entries."""

        if self._on_unkeyed is not None and not idempotency_key:
            self._on_unkeyed("tasks.fork")

        async def send(trace: TraceContext | None) -> list[SubmittedTask]:
            def build(header: common_pb2.RequestHeader) -> journal_pb2.ForkTaskRequest:
                return journal_pb2.ForkTaskRequest(
                    header=header,
                    task_id=task_id,
                    after=after,
                    payload=payload,
                    idempotency_key=idempotency_key,
                    trace=trace,
                )

            reply = await self._core.write(FORK_TASK, build, timeout_ms)
            return [SubmittedTask(reply.task_id, reply.revision, reply.existed)]

        return (await traced_send((), send))[0]

    async def preview_resolve(
        self, task_id: str, *, timeout_ms: Duration | None = None
    ) -> RunChange:
        """Return what `resolve` would do with a task, without changing it. Raises
        FailedPreconditionError if the task is not parked, or is parked for its payload."""
        return await resolving.preview(self._core, self.get, task_id, timeout_ms)

    async def resolve(
        self,
        task: str | RunChange,
        *,
        keep: bool = False,
        rerun: bool = False,
        timeout_ms: Duration | None = None,
    ) -> RunChange:
        """Continue a task that a change of code or configuration has parked. With `keep`, changed
        calls get the recorded outcomes. With `rerun`, the handler repeats the steps and approvals
        from the change onward. `task` is an ID or a result of `preview_resolve`. This requires the
        permission to manage its queue. Raises FailedPreconditionError if the task is not parked, is
        parked for its payload, or no longer matches the preview."""
        resolving.check_decision(keep, rerun)
        if not isinstance(task, RunChange):
            task = await self.preview_resolve(task, timeout_ms=timeout_ms)
        await resolving.send_decision(self._core, self.get, task, rerun, timeout_ms)
        return task

    async def redrive(
        self, queue: str, limit: int = 1_000, *, timeout_ms: Duration | None = None
    ) -> int:
        """Requeue up to `limit` dead tasks of a queue, and return how many were requeued."""

        def build(header: common_pb2.RequestHeader) -> pb.RedriveRequest:
            return pb.RedriveRequest(header=header, queue=queue, limit=limit)

        return (await self._core.write(REDRIVE, build, timeout_ms)).redriven

    async def explain(
        self, task_id: str, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> TaskExplanation:
        """Explain why a task is not running."""
        request = pb.ExplainTaskRequest(task_id=task_id)
        reply = await self._core.read(EXPLAIN, request, timeout_ms, stale=stale)
        return TaskExplanation(
            state=TaskState(reply.state),
            summary=reply.summary,
            reasons=tuple(reply.reasons),
            ahead=reply.ahead,
            ready_in_ms=reply.ready_in_ms,
            workers=reply.workers,
            blocked_by=blockers(reply.blocked_by),
            relatives=relatives_in(reply),
            lead=lead_from(reply.lead),
        )

    async def _close(self) -> None:
        await self._following.close()
        await asyncio.gather(*(line.close() for line in self._claims.values()))
        await asyncio.gather(*(work._close() for work in list(self._works)))
        await asyncio.gather(self._submits.close(), self._strict_submits.close())
        await asyncio.gather(*(one.close() for one in self._child_submits.values()))
        await self._core.task_cleanup.close()
        await super()._close()

    def _batcher(
        self, *, refuse_infeasible: bool, parent: Parent | None = None, version: str = ""
    ) -> _Submits:
        async def send(items: Sequence[Item], deadline: Deadline) -> Sequence[SubmittedTask]:
            specs, traces = split_traces(items)

            def build(header: common_pb2.RequestHeader) -> pb.SubmitRequest:
                return pb.SubmitRequest(
                    header=header,
                    tasks=specs,
                    refuse_infeasible=refuse_infeasible,
                    parent=parent_message(parent),
                    version=version,
                    traces=traces,
                )

            return _submitted(await self._core.writer.write(SUBMIT, build, deadline))

        return Batcher(send, of_one=(PermissionDeniedError,))


async def _send(
    submits: _Submits, specs: Sequence[pb.TaskSpec], deadline: Deadline, trace: TraceContext | None
) -> builtins.list[SubmittedTask]:
    done: builtins.list[SubmittedTask] = []
    for group, size_bytes in submit_groups(specs):
        done += await submits.ask(with_trace(group, trace), size_bytes, deadline)
    return done


def _submitted(reply: pb.SubmitResponse) -> builtins.list[SubmittedTask]:
    return [SubmittedTask(task.task_id, task.revision, task.existed) for task in reply.tasks]


def _states_in(states: Sequence[TaskState]) -> list[TaskState]:
    return [TaskState(enum_number("states", one, TaskState)) for one in states]
