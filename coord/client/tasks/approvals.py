"""The requests about the approvals of tasks: those of deciders, and those of handlers."""

from __future__ import annotations

import asyncio
import builtins
import json
from dataclasses import fields
from typing import Any, Final, Protocol

from coord.client.approval_types import TaskApproval
from coord.client.blobs.large_values import upload_value
from coord.client.bulk.filters import combined, listing_fields
from coord.client.bulk.types import TaskFilter
from coord.client.context import ClientContext
from coord.client.durations import Duration, to_ms
from coord.client.journal import Journal, call_message, recorded_entry
from coord.client.journal_types import JournalCall, JournalEntry
from coord.client.mailboxes.calls import write
from coord.client.paging import Pager
from coord.client.tasks.convert import task_from
from coord.client.tasks.methods import GET_TASK
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import DeadlineError, FailedPreconditionError
from coord.client.transport.retry import end_of_wait
from coord.client.transport.stale import Stale
from coord.common.durations import backoff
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
DECIDE_TASK = ClientMethod(
    _SERVICE + "DecideApproval", pb.DecideApprovalRequest, pb.DecideApprovalResponse
)
LIST_TASK_APPROVALS = ClientMethod(
    _SERVICE + "ListApprovals",
    pb.ListTaskApprovalsRequest,
    pb.ListTaskApprovalsResponse,
    bulky=True,
)


class TaskApprovals:
    """The methods of `Tasks` that list and decide approvals."""

    _core: ClientContext

    async def approvals(
        self,
        task_id: str = "",
        *,
        where: TaskFilter | None = None,
        type: str = "",  # noqa: A002 - as in TaskSpec
        decidable: bool = False,
        limit: int | None = None,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[TaskApproval]:
        """Return the pending calls of `ctx.approve`, newest task first: those of one task, or of
        all queues that the caller may read. `where` selects tasks as in a bulk action. With
        `decidable`, return only what the caller may decide."""
        if limit is not None and limit < 1:
            raise ValueError(f"limit must be at least 1, or None for all, not {limit}")
        conditions = listing_fields(combined(TaskFilter, where, type=type))
        return await Pager(self._core, timeout_ms, limit, stale).collect(
            LIST_TASK_APPROVALS,
            pb.ListTaskApprovalsRequest(task_id=task_id, decidable=decidable, **conditions),
            "pending",
            _approval_from,
            more="next_revision",
            next_revision="next_revision",
            next_entry="next_entry",
        )

    async def wait_for_approval(
        self,
        task_id: str,
        name: str,
        *,
        wait_ms: Duration | None = None,
        timeout_ms: Duration | None = None,
    ) -> TaskApproval:
        """Poll until a task has a pending request for this approval, and return the oldest. Raises
        FailedPreconditionError if the task finishes first, and DeadlineError after `wait_ms`."""
        end, pause_ms = end_of_wait(to_ms(wait_ms)), _FIRST_PAUSE_MS
        get = GetTaskRequest(task_id=task_id, omit_payload=True, accept_pointers=True)
        while True:
            for one in reversed(await self.approvals(task_id, timeout_ms=timeout_ms)):
                if one.name == name:
                    return one
            task = task_from((await self._core.read(GET_TASK, get, timeout_ms)).task)
            if task.finished:
                text = f"task {task_id} is {task.state}, so it will not request approval {name!r}"
                raise FailedPreconditionError(text, "TASK_FINISHED")
            left_ms = pause_ms if end is None else end.remaining_ms
            if left_ms <= 0:
                text = f"task {task_id} did not request approval {name!r} in time"
                raise DeadlineError(text, "DEADLINE_EXCEEDED", retryable=True)
            await asyncio.sleep(min(pause_ms, left_ms) / 1_000)
            pause_ms = backoff(pause_ms, _LONGEST_PAUSE_MS)

    async def approval_content(
        self, approval: TaskApproval, *, timeout_ms: Duration | None = None
    ) -> Any:
        """Return the whole content of a request for approval, as bytes or plain JSON data."""
        data = (await stored_content(Journal(self._core), approval, timeout_ms=timeout_ms)).outcome
        return data[1:] if data.startswith(BYTES_MARK) else json.loads(data or b"null")

    async def decide(
        self,
        task_id: str,
        name: str,
        *,
        approve: bool,
        request_id: int = 0,
        by: str = "",
        reason: str = "",
        timeout_ms: Duration | None = None,
    ) -> int:
        """Approve or reject a pending call of `ctx.approve`, and return the ID of its request. Pass
        the `request_id` that the person saw. Without it, only the task's first request with this
        name can be decided, and a later one raises InvalidArgumentError. `by` names the person; a
        secured cluster uses the authenticated user.

        Raises FailedPreconditionError if the request is not pending, unless the same person has
        made the same decision. Raises PermissionDeniedError if the user may not decide.
        """
        reply = await write(
            self._core,
            DECIDE_TASK,
            timeout_ms,
            task_id=task_id,
            name=name,
            approve=approve,
            request_id=request_id,
            by=by,
            reason=reason,
        )
        return int(reply.request_id)


def _approval_from(message: pb.TaskApproval) -> TaskApproval:
    values = {one.name: getattr(message, one.name) for one in fields(TaskApproval)}
    values["roles"] = tuple(message.roles)
    return TaskApproval(**values)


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
