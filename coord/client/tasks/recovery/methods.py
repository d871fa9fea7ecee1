"""The requests that let a failed or parked task run again."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.journal_types import RunChange
from coord.client.mailboxes.calls import write
from coord.client.tasks import resolving
from coord.client.tasks.recovery.retrying import RETRY_TASK, StepRetry
from coord.client.tasks.tracing import traced_send
from coord.client.transport.channel import ClientMethod
from coord.client.types import SubmittedTask, Task, TaskState
from coord.pb import common_pb2, journal_pb2
from coord.pb import task_pb2 as pb
from coord.pb.common_pb2 import TraceContext

REDRIVE = ClientMethod("/coord.v1.Tasks/Redrive", pb.RedriveRequest, pb.RedriveResponse)
FORK_TASK = ClientMethod(
    "/coord.v1.Journal/Fork", journal_pb2.ForkTaskRequest, journal_pb2.ForkTaskResponse
)


class TaskRecovery:
    """The methods of `Tasks` that retry, fork and resolve tasks."""

    _core: ClientContext
    get: Callable[..., Awaitable[Task]]

    async def retry(
        self,
        task_id: str,
        *,
        from_entry: int | RunChange | None = None,
        timeout_ms: Duration | None = None,
    ) -> TaskState:
        """Requeue a dead or cancelled task with fresh attempts, and return its state. The failed
        children that it still needs run again too. If its mailbox agent has continued without it,
        it ends as CANCELLED, and its dead letters are delivered again.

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
