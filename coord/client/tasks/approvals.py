"""The requests about the approvals of tasks: those of deciders, and those of handlers."""

from __future__ import annotations

import asyncio
import json
from dataclasses import fields
from typing import Any, Final, Protocol

from coord.client.approval_types import TaskApproval
from coord.client.blobs.large_values import upload_value
from coord.client.context import ClientContext
from coord.client.journal import Journal, call_message, recorded_entry
from coord.client.journal_types import JournalCall, JournalEntry
from coord.client.mailboxes.calls import write
from coord.client.tasks.convert import task_from
from coord.client.tasks.methods import GET_TASK
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import DeadlineError, FailedPreconditionError
from coord.client.transport.retry import end_of_wait
from coord.client.transport.stale import Stale
from coord.pb import wait_pb2 as pb
from coord.pb.common_pb2 import RequestHeader
from coord.pb.task_pb2 import GetTaskRequest

APPROVAL_SIGNAL: Final = "$approval:"
"""Followed by `ID:NAME`, this is the signal that carries the decision on a request."""

BYTES_MARK: Final = b"\0"
"""Precedes content that is not JSON."""

_FIRST_PAUSE_MS: Final = 20
_LONGEST_PAUSE_MS: Final = 1_000

_SERVICE = "/coord.v1.Waits/"
REQUEST = ClientMethod(
    _SERVICE + "RequestApproval", pb.RequestApprovalRequest, pb.RequestApprovalResponse
)
WITHDRAW = ClientMethod(
    _SERVICE + "WithdrawApproval", pb.WithdrawApprovalRequest, pb.WithdrawApprovalResponse
)
DECIDE = ClientMethod(
    _SERVICE + "DecideApproval", pb.DecideApprovalRequest, pb.DecideApprovalResponse
)
LIST = ClientMethod(
    _SERVICE + "ListApprovals",
    pb.ListTaskApprovalsRequest,
    pb.ListTaskApprovalsResponse,
    alone=True,
)


async def list_pending(
    core: ClientContext, limit: int | None, stale: Stale | None, timeout_ms: int | None, **only: Any
) -> list[TaskApproval]:
    """See `Tasks.approvals`."""
    if limit is not None and limit < 1:
        raise ValueError(f"limit must be at least 1, or None for all, not {limit}")
    deadline, request = core.deadline(timeout_ms), pb.ListTaskApprovalsRequest(**only)
    if stale is not None:
        stale.begin()
    found: list[TaskApproval] = []
    while True:
        request.limit = 1_000 if limit is None else min(limit - len(found), 1_000)
        reply = await core.ask(LIST, request, deadline, stale)
        found += map(_approval_from, reply.pending)
        if not reply.next_revision or len(found) == limit:
            return found
        request.next_revision, request.next_entry = reply.next_revision, reply.next_entry


def _approval_from(message: pb.TaskApproval) -> TaskApproval:
    values = {one.name: getattr(message, one.name) for one in fields(TaskApproval)}
    values["roles"] = tuple(message.roles)
    return TaskApproval(**values)


async def await_pending(
    core: ClientContext, task_id: str, name: str, wait_ms: int | None, timeout_ms: int | None
) -> TaskApproval:
    """See `Tasks.wait_for_approval`."""
    end, pause_ms = end_of_wait(wait_ms), _FIRST_PAUSE_MS
    get = GetTaskRequest(task_id=task_id, omit_payload=True, accept_pointers=True)
    while True:
        for one in reversed(await list_pending(core, None, None, timeout_ms, task_id=task_id)):
            if one.name == name:
                return one
        task = task_from((await core.read(GET_TASK, get, timeout_ms)).task)
        if task.finished:
            text = f"task {task_id} is {task.state}, so it will not request approval {name!r}"
            raise FailedPreconditionError(text, "TASK_FINISHED")
        left_ms = pause_ms if end is None else end.remaining_ms
        if left_ms <= 0:
            text = f"task {task_id} did not request approval {name!r} in time"
            raise DeadlineError(text, "DEADLINE_EXCEEDED", retryable=True)
        await asyncio.sleep(min(pause_ms, left_ms) / 1_000)
        pause_ms = min(2 * pause_ms, _LONGEST_PAUSE_MS)


async def stored_content(journal: Journal, approval: TaskApproval, **options: Any) -> JournalEntry:
    """Return the entry of a request. `options` are those of `Journal.read`."""
    task_id, name = approval.task_id, approval.name
    for entry in await journal.read(task_id, after=approval.entry - 1, limit=1, **options):
        # After a restart, the same number belongs to another entry.
        if entry.signal == f"{APPROVAL_SIGNAL}{approval.request_id}:{name}":
            return entry
    raise FailedPreconditionError(
        f"task {task_id} has discarded this request for approval {name!r}: reload the list",
        "APPROVAL_NOT_PENDING",
    )


async def read_content(core: ClientContext, approval: TaskApproval, timeout_ms: int | None) -> Any:
    """See `Tasks.approval_content`."""
    data = (await stored_content(Journal(core), approval, timeout_ms=timeout_ms)).outcome
    return data[1:] if data.startswith(BYTES_MARK) else json.loads(data or b"null")


async def send_decision(core: ClientContext, timeout_ms: int | None, **decision: Any) -> int:
    """See `Tasks.decide`."""
    return int((await write(core, DECIDE, timeout_ms, **decision)).request_id)


class _Client(Protocol):
    _core: ClientContext


class ApprovalCalls:
    """The commands of the worker that holds a task."""

    def __init__(self, client: _Client) -> None:
        self._core = client._core

    async def request(self, call: JournalCall, content: bytes, **terms: Any) -> JournalEntry:
        """Record a request. `terms` are fields of coord.v1.RequestApprovalRequest."""
        core = self._core
        content = await upload_value(core, content, None, task_id=call.task_id)

        def build(header: RequestHeader) -> pb.RequestApprovalRequest:
            return pb.RequestApprovalRequest(
                header=header, call=call_message(call), content=content, **terms
            )

        return await recorded_entry(core, call, (await core.write(REQUEST, build, None)).recorded)

    async def withdraw(self, call: JournalCall, *, reopen: bool) -> None:
        """Withdraw the request that a call has recorded, or reopen it."""
        await write(self._core, WITHDRAW, None, call=call_message(call), reopen=reopen)
