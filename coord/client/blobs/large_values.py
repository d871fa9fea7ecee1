"""Replaces large values by pointers on the way to the cluster, and pointers by their values on the
way back. See `coord.common.pointers`."""

from __future__ import annotations

from dataclasses import replace

from coord.client.blobs.transfer import Owner, download_whole, upload
from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.journal_types import JournalEntry
from coord.client.tasks.convert import task_from
from coord.client.tasks.methods import GET_TASK
from coord.client.transport.errors import InvalidArgumentError, NotFoundError
from coord.client.types import Task
from coord.client.workflow_types import Workflow
from coord.common.pointers import (
    MARK,
    MAX_INLINE_BYTES,
    MAX_VALUE_BYTES,
    POINTER_BYTES,
    TOO_LARGE_TO_SHOW,
    Pick,
    Pointer,
    is_pointer,
    parse,
    pieces,
)
from coord.pb.task_pb2 import GetTaskRequest
from coord.workflow.arguments import field_of, input_members


def too_large(what: str, size: int) -> str:
    """Return the message for a value above the limit."""
    return (
        f"{what} has {size} bytes, but the limit is 64 MiB: store it with client.blobs.put and pass"
        " its name instead"
    )


async def upload_value(
    core: ClientContext, data: bytes, timeout_ms: Duration | None, **target: str
) -> bytes:
    """Return a value as a request can carry it: itself, or a pointer to its upload."""
    if len(data) <= MAX_INLINE_BYTES:
        return data
    if len(data) > MAX_VALUE_BYTES:
        facts = {"limit": str(MAX_VALUE_BYTES)}
        raise InvalidArgumentError(too_large("the value", len(data)), "TOO_LARGE", facts)
    return (await upload(core, data, timeout_ms, **target)).reply.pointer


async def resolved(
    core: ClientContext, data: bytes, owner: Owner, timeout_ms: Duration | None
) -> bytes:
    """Return a value of a workflow, which may contain any number of pointers and picks."""
    if MARK not in data:
        return data
    found = []
    for piece in pieces(data):
        if isinstance(piece, Pointer):
            found.append(await download_whole(core, piece.name, owner, timeout_ms))
        elif isinstance(piece, Pick):
            text = await resolved(core, piece.text, owner, timeout_ms)
            picked = field_of(text, piece.field) if piece.field else input_members(text)
            found.append(picked or b"null")
        else:
            found.append(piece)
    return b"".join(found)


def has_pointers(task: Task) -> bool:
    """Return whether a task needs `whole_task`."""
    if len(task.result) != POINTER_BYTES and len(task.spec.payload) != POINTER_BYTES:
        return False
    return is_pointer(task.result) or is_pointer(task.spec.payload)


async def whole_task(
    core: ClientContext, task: Task, timeout_ms: Duration | None, *, omit: bool = False
) -> Task:
    """Return a task with its large payload and result, or with notes in their place."""

    async def whole(data: bytes) -> bytes:
        if not is_pointer(data):
            return data
        owner = Owner(task.task_id)
        return TOO_LARGE_TO_SHOW if omit else await resolved(core, data, owner, timeout_ms)

    try:
        payload = await whole(task.spec.payload)
    except NotFoundError:
        # The payload is dropped when the task completes, which may have happened just now.
        request = GetTaskRequest(task_id=task.task_id, accept_pointers=True)
        task = task_from((await core.read(GET_TASK, request, timeout_ms)).task)
        if not task.payload_dropped:
            raise
        payload = task.spec.payload
    return replace(task, spec=replace(task.spec, payload=payload), result=await whole(task.result))


async def whole_tasks(
    core: ClientContext, tasks: list[Task], timeout_ms: Duration | None
) -> list[Task]:
    """Do the same as `whole_task` for several tasks."""
    return [
        await whole_task(core, task, timeout_ms) if has_pointers(task) else task for task in tasks
    ]


async def still_there(
    core: ClientContext, tasks: list[Task], timeout_ms: Duration | None, *, omit: bool
) -> list[Task]:
    """Do the same for the tasks of a listing, without those that have been purged since."""
    found = []
    for task in tasks:
        try:
            found.append(await whole_task(core, task, timeout_ms, omit=omit))
        except NotFoundError as error:
            if error.reason != "TASK_NOT_FOUND":
                raise
    return found


async def whole_workflow(
    core: ClientContext, workflow: Workflow, timeout_ms: Duration | None, *, omit: bool = False
) -> Workflow:
    """Return a workflow with its large input and result, or with notes in their place."""

    async def whole(data: bytes) -> bytes:
        if omit and MARK in data:
            return TOO_LARGE_TO_SHOW
        return await resolved(core, data, Owner(workflow_id=workflow.workflow_id), timeout_ms)

    if MARK not in workflow.input and MARK not in workflow.result:
        return workflow
    return replace(workflow, input=await whole(workflow.input), result=await whole(workflow.result))


async def whole_entry(
    core: ClientContext,
    entry: JournalEntry,
    owner: Owner,
    timeout_ms: Duration | None,
    *,
    omit: bool,
) -> JournalEntry:
    """Return a journal entry whose outcome is a pointer with the value, or a note, instead."""
    outcome = TOO_LARGE_TO_SHOW if omit else await resolved(core, entry.outcome, owner, timeout_ms)
    return entry._replace(outcome=outcome, outcome_bytes=parse(entry.outcome).size)
