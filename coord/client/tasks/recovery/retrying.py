"""Retries that reach beyond one request: from a step, and of a parent's child."""

from __future__ import annotations

import json
import re
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.files.commits import is_commit
from coord.client.journal import Journal
from coord.client.journal_types import JournalEntry, RunChange
from coord.client.mailboxes.calls import write
from coord.client.tasks.recovery import rewinding
from coord.client.tasks.resolving import RESOLVE, change_in
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import (
    CoordError,
    FailedPreconditionError,
    InvalidArgumentError,
    NotFoundError,
)
from coord.client.types import Task, TaskState
from coord.client.workflow_types import Workflow, WorkflowState
from coord.client.workflows.recovery import after_cleanup
from coord.client.workflows.workflows import Workflows
from coord.common.advice import cited
from coord.pb import journal_pb2, task_pb2

RETRY_TASK = ClientMethod(
    "/coord.v1.Tasks/Retry", task_pb2.RetryTaskRequest, task_pb2.RetryTaskResponse
)
RETRY_CHILD = ClientMethod(
    "/coord.v1.Journal/RetryChild", journal_pb2.RetryChildRequest, journal_pb2.RetryChildResponse
)

_FAILED: Final = (TaskState.DEAD, TaskState.CANCELLED)
_RESUMABLE: Final = (WorkflowState.FAILED, WorkflowState.TIMED_OUT)
_CHILD_WORKFLOW: Final = re.compile(r"(t\d+)-[0-9a-f]{32}")  # begins with the ID of its parent


async def retry_child(
    core: ClientContext, lease: tuple[str, int], child_id: str, *, handled: bool, cancelled: bool
) -> bool:
    """Report the failure of a child for the holder of its parent, and return whether the child runs
    again: see coord.v1.RetryChildRequest."""
    fields = {"child_id": child_id, "handled": handled, "cancelled": cancelled}
    send = partial(write, core, RETRY_CHILD, None, task_id=lease[0], fencing_token=lease[1])
    return bool((await after_cleanup(Workflows(core), partial(send, **fields), None)).retried)


def has_commitments(change: RunChange) -> bool:
    """Return whether a change concerns more than steps, so that a person must confirm it."""
    return bool(change.passes or change.signals or any(one.signal for one in change.discards))


def is_resumable(flow: Workflow) -> bool:
    """Return whether a workflow has failed, or was cancelled with a parent that may have."""
    is_cancelled_child = flow.state is WorkflowState.CANCELLED and bool(flow.parent_id)
    return flow.state in _RESUMABLE or is_cancelled_child


async def check_workflow(workflows: Workflows, task: Task, timeout_ms: Duration | None) -> None:
    """Refuse a task whose workflow has ended for good, before anything is discarded."""
    if not task.workflow_id:
        return
    flow = await workflows.get(task.workflow_id, without_nodes=True, timeout_ms=timeout_ms)
    if flow.state is WorkflowState.COMPLETED or (
        flow.state is WorkflowState.CANCELLED and not flow.parent_id
    ):
        why = f"its workflow is {flow.state}. Use {cited('coord workflow fork', flow.workflow_id)}"
        raise _refusal(task.task_id, "workflow", why)


class StepRetry:
    """The retry of a task from one of its steps."""

    def __init__(
        self, core: ClientContext, get: Callable[..., Awaitable[Task]], timeout_ms: Duration | None
    ) -> None:
        self._core, self._timeout_ms = core, timeout_ms
        self._get = partial(get, omit_payload=True, omit_large=True, timeout_ms=timeout_ms)
        self._read = partial(Journal(core).read, omit_outcomes=True, timeout_ms=timeout_ms)

    async def preview(self, task_id: str, number: int) -> RunChange:
        """Return what the retry would discard. Its `note` is the revision of the task's end."""
        task = await self._get(task_id, omit_payload=False)  # that would omit its checkpoint too
        if task.state not in _FAILED:
            raise _refusal(task_id, "state", f"it is {task.state}. {_instead(task, number)}")
        entries = await self._read(task_id)
        if any(map(is_commit, entries)):  # their outcomes say which steps belong together
            entries = await self._read(task_id, omit_outcomes=False, omit_large=True)
        entry = next((one for one in entries if one.number == number), None)
        if entry is None or not rewinding.can_retry_from(entry):
            what = "does not exist" if entry is None else "is not a step that can run again"
            raise InvalidArgumentError(
                f"entry {number} of task {task_id} {what}: choose a step from"
                f" {cited('coord task journal', task_id)}",
                "INVALID_ARGUMENT",
            )
        if rewinding.is_before_checkpoint(entry, task.checkpoint):
            raise _refusal(task_id, "checkpoint", _about_checkpoint(number, entries, task))
        note = json.dumps(rewinding.note_for(entry, entries))
        change = change_in(task_id, task.mod_revision, note, entries)
        if rewinding.splits_graph(change.discards, entries):
            why = f"its graph has saved its own state after entry {number}"
            raise _refusal(task_id, "checkpoint", f"{why}. Choose the step begin_graph instead")
        return change

    async def apply(self, task_id: str, start: int | RunChange) -> TaskState:
        """Discard and retry, and then retry the callers that have failed."""
        if not isinstance(start, RunChange):
            start = await self.preview(task_id, start)
            if has_commitments(start):
                why = "approvals, signals, effects or children follow that entry"
                remedy = "Review them with preview_retry, and pass its result as from_entry"
                raise _refusal(task_id, "unreviewed", f"{why}. {remedy}")
        elif start.task_id != task_id:
            text = f"from_entry is a preview of task {start.task_id}, not of {task_id}"
            raise InvalidArgumentError(text, "INVALID_ARGUMENT")
        await check_workflow(Workflows(self._core), await self._get(task_id), self._timeout_ms)
        await write(
            self._core,
            RESOLVE,
            self._timeout_ms,
            task_id=task_id,
            rerun=True,
            discard=[one.number for one in start.discards],
            signals=start.signals,
            foreseen=json.dumps(
                {"reason": start.reason, "passes": [one.number for one in start.passes]}
            ),
            ended_revision=start.note,
        )
        try:
            task = await self._get(task_id)
            await self._retry_callers(task)
            return (await self._get(task_id) if task.workflow_id else task).state
        except CoordError as error:
            error.add_note(
                f"The entries of task {task_id} were discarded. To continue, retry the outermost"
                " task or workflow of its run, without naming an entry."
            )
            raise

    async def _retry_callers(self, task: Task) -> None:
        """Retry the failed workflows and dead parents above a task, from the inside out, so that
        each finds its child running."""
        while True:
            parent_id, signal = task.relatives.parent_task_id, f"$task:{task.task_id}"
            if task.workflow_id:
                outermost = await self._resume(task.workflow_id)
                found = _CHILD_WORKFLOW.match(outermost)
                parent_id, signal = found[1] if found else "", f"$workflow:{outermost}"
            if not parent_id:
                return
            try:
                task = await self._get(parent_id)
            except NotFoundError:
                return
            if task.state is not TaskState.DEAD:
                return
            if all(one.signal != signal for one in await self._read(parent_id)):
                return  # it has only submitted the child
            if not task.workflow_id or await self._asks(task):
                await self._requeue(parent_id)

    async def _asks(self, task: Task) -> bool:
        """Return whether the workflow of a dead task waits for an operator's decision about it."""
        flow = await Workflows(self._core).get(
            task.workflow_id, omit_large=True, timeout_ms=self._timeout_ms
        )
        return any(node.name == task.node and node.asks for node in flow.nodes)

    async def _requeue(self, task_id: str) -> None:
        try:
            await write(self._core, RETRY_TASK, self._timeout_ms, task_id=task_id)
        except FailedPreconditionError as error:
            if error.reason != "TASK_NOT_FINISHED":  # another operator has retried it
                raise

    async def _resume(self, workflow_id: str) -> str:
        """Resume a workflow if it has failed, and return the ID of the outermost one around it."""
        workflows = Workflows(self._core)
        get = partial(workflows.get, without_nodes=True, timeout_ms=self._timeout_ms)
        flow = await get(workflow_id)
        if is_resumable(flow):
            await workflows.redrive(workflow_id, timeout_ms=self._timeout_ms)
        while flow.parent_id:
            flow = await get(flow.parent_id)
        return flow.workflow_id


def _instead(task: Task, number: int) -> str:
    if task.state is TaskState.COMPLETED:
        return f"Use {cited('coord task fork', task.task_id, ('--after', max(0, number - 1)))}"
    if task.parked:
        return f"Use {cited('coord task resolve', task.task_id, ('--rerun', True))}"
    return "Cancel it first, or wait until it is dead"


def _about_checkpoint(number: int, entries: list[JournalEntry], task: Task) -> str:
    """A strict journal does not show which of its steps have used the checkpoint."""
    if all(rewinding.is_before_checkpoint(one, task.checkpoint) for one in entries):
        return "a step could resume from its checkpoint instead of running again. Start a new run"
    return (
        f"entry {number} precedes the checkpoint from which its handler would resume. Choose a"
        " later step, or start a new run"
    )


def _refusal(task_id: str, why: str, text: str) -> FailedPreconditionError:
    return FailedPreconditionError(
        f"task {task_id} cannot be retried from a step: {text}",
        "TASK_NOT_RESOLVABLE",
        metadata={"task_id": task_id, "why": why},
    )
