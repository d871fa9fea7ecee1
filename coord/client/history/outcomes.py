"""How purged runs ended, read from the history for callers that wait for a result.

The history is not complete, so each function raises NotFoundError unless it is sure to have the
whole and final outcome of the run that the caller means."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from coord.client.context import ClientContext
from coord.client.history.history import History
from coord.client.tasks.convert import task_from
from coord.client.transport.errors import CoordError, NotFoundError, UnauthenticatedError
from coord.client.types import Task, TaskState
from coord.client.workflow_types import Workflow, WorkflowState
from coord.client.workflows.convert import workflow_from
from coord.common.pointers import TOO_LARGE_TO_SHOW
from coord.pb import history_pb2 as pb
from coord.pb import task_pb2

_CONCURRENT_READS: Final = 8
_TOO_LARGE: Final = "its result was too large for the history"
_REMEDY: Final = "To keep results longer, set retention_ms"


class _MissingError(Exception):
    """Why the history cannot supply an outcome."""


class Outcome(NamedTuple):
    """A workflow without its nodes. If it `is_purged`, it comes from the history, and `results` has
    its list of results, unless that was too large."""

    workflow: Workflow
    is_purged: bool = False
    results: list[bytes | None] | None = None

    def with_result(self) -> Workflow:
        """Return the workflow. Raises NotFoundError if the history has not kept its result."""
        if self.is_purged and self.workflow.result == TOO_LARGE_TO_SHOW:
            raise self._too_large()
        return self.workflow

    def all_results(self) -> list[bytes | None]:
        """Return the results of a purged workflow's output node. Raises NotFoundError."""
        workflow = self.with_result()
        if not workflow.has_results:
            has_one = workflow.state is WorkflowState.COMPLETED and not workflow.no_result
            return [workflow.result] if has_one and workflow.output else []
        if self.results is None:
            raise self._too_large()
        return self.results

    def _too_large(self) -> NotFoundError:
        workflow_id = self.workflow.workflow_id
        message = f"workflow {workflow_id!r} was purged, and {_TOO_LARGE}. {_REMEDY}"
        return NotFoundError(message, "WORKFLOW_NOT_FOUND", {"workflow": workflow_id})


async def purged_tasks(core: ClientContext, task_ids: Sequence[str]) -> list[Task]:
    """Return tasks that the cluster no longer has, without their payloads and options."""
    found: list[Task] = []
    for start in range(0, len(task_ids), _CONCURRENT_READS):
        reads = [_purged_task(core, one) for one in task_ids[start : start + _CONCURRENT_READS]]
        for task in await asyncio.gather(*reads, return_exceptions=True):
            if isinstance(task, BaseException):
                raise task
            found.append(task)
    return found


async def with_successor(core: ClientContext, task: Task) -> Task:
    """Return a task with `merged_into` set if a purged task has replaced it. The cluster keeps a
    replaced task longer than its completed successor, but names only successors that it has."""
    is_unclaimed = task.state is TaskState.CANCELLED and not task.attempt
    if task.merged_into or not (is_unclaimed and task.spec.debounce_ms):
        return task
    try:
        reply = await _read(core, pb.GetRunRequest(task_id=task.task_id))
    except _MissingError:
        return task
    is_same_end = reply.run.finished_unix_ms == task.finished_unix_ms
    return replace(task, merged_into=reply.merged_into) if is_same_end else task


async def purged_workflow(
    core: ClientContext, workflow_id: str, error: NotFoundError, create_revision: int = 0
) -> Outcome:
    """Return the newest workflow with an ID, or the one that was created at `create_revision`.
    `error` is how the cluster has reported it missing."""
    request = pb.GetRunRequest(workflow_id=workflow_id, create_revision=create_revision)
    try:
        reply = await _read(core, request)
        if not create_revision or reply.run.state != "completed":
            await _check_latest(core, reply.run)
    except _MissingError as why:
        message = f"{error.message}; {why}. {_REMEDY}"
        raise NotFoundError(message, error.reason, error.metadata) from None
    workflow = workflow_from(reply.workflow)
    workflow = replace(workflow, result=b"" if workflow.has_results else reply.result)
    if not reply.HasField("results"):
        return Outcome(workflow, is_purged=True)
    results = [one.result if one.HasField("result") else None for one in reply.results.results]
    return Outcome(workflow, is_purged=True, results=results)


async def _purged_task(core: ClientContext, task_id: str) -> Task:
    try:
        reply = await _read(core, pb.GetRunRequest(task_id=task_id))
        if reply.run.state != "completed" and not reply.merged_into:
            await _check_latest(core, reply.run)
    except _MissingError as why:
        message = f"not found, or already purged: {task_id}; {why}. {_REMEDY}"
        raise NotFoundError(message, "TASK_NOT_FOUND", {"task_id": task_id}) from None
    run = reply.run
    info = task_pb2.TaskInfo(
        task_id=task_id,
        state=f"TASK_STATE_{run.state.upper()}",
        attempt=run.attempt,
        mod_revision=run.revision,
        result=reply.result,
        last_error=run.error,
        error_cause=reply.error_cause,
        submitted_unix_ms=run.submitted_unix_ms,
        finished_unix_ms=run.finished_unix_ms,
        payload_dropped=True,
        merged_into=reply.merged_into,
    )
    info.spec.queue, info.spec.type = run.queue, run.type
    info.spec.idempotency_key = reply.idempotency_key
    info.spec.labels.update(run.labels)
    return replace(task_from(info), workflow_id=run.workflow_id, node=run.node)


async def _read(core: ClientContext, request: pb.GetRunRequest) -> pb.GetRunResponse:
    request.outcome_only, request.accept_pointers = True, True
    try:
        reply, *rest = await History(core)._pages(request, None, None)
    except CoordError as error:
        raise _missing(error) from None
    for page in rest:
        reply.results.results.extend(page.results.results)
    if request.task_id and reply.result == TOO_LARGE_TO_SHOW:
        raise _MissingError(f"it has completed, but {_TOO_LARGE}")
    return reply


async def _check_latest(core: ClientContext, run: pb.Run) -> None:
    """Raise an error if the history may have missed a retry of the run, or a reuse of its ID."""
    try:
        status = await History(core).status()
    except CoordError as error:
        raise _missing(error) from None
    excluded = run.queue in status.excluded_queues if run.queue else status.excluded_queues
    has_gap = any(gap.to_unix_ms >= run.finished_unix_ms for gap in status.gaps)
    if excluded or has_gap or not status.enabled:
        raise _MissingError(
            f"the history lists it as {run.state}, but may lack a later run with this ID: see "
            "`coord history status`, and read the recorded one with `coord history get`"
        )


def _missing(error: CoordError) -> Exception:
    """An outage says nothing about the run, so its error stays as it is."""
    if error.retryable or isinstance(error, UnauthenticatedError):
        return error
    if isinstance(error, NotFoundError):
        return _MissingError(error.message)
    return _MissingError(f"the history could not be read: {error.message}")
