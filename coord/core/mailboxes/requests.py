"""The life of a request: it is answered, fails with the task that received it, or expires."""

from __future__ import annotations

import json
from enum import Enum
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import MAILBOX_RECOVERY_LEVEL
from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.sentences import Values
from coord.core.base.values import Value
from coord.core.children.jobs import signal_parent
from coord.core.mailboxes.state import REQUEST_TIMER, MailboxTables, Request, request_size
from coord.core.mailboxes.turns import Receipt
from coord.core.tasks.causes import stored_error_text
from coord.core.tasks.mail import FAILED_REPLY, REPLY
from coord.core.tasks.records import Task
from coord.core.tasks.states import COMPLETED
from coord.core.topics.publishing import REQUEST_ID

_REPLY_KEPT_MS: Final = 60_000  # for a client whose poll is interrupted by a failover
_LATE_REPLY_MS: Final = 14 * 86_400_000  # as long as dead letters and dead tasks stay by default
_REPORTED: Final = "{}"  # replaces a failure once its task has been notified
_MAX_ERROR_BYTES: Final = 512  # it travels in the trailers of a response
_TRACEBACK: Final = '\n  File "'


class MailboxEvent(Enum):
    """The events of mailboxes."""

    REPLIED = 1  # subject: decimal ID of a client's request, which was answered or has failed


def add_request(ctx: Context, tables: MailboxTables, number: int, request: Request) -> None:
    """Store a request until it expires."""
    tables.requests.insert(number, request)
    tables.account(request.mailbox[0], request_size(request))
    ctx.timers.arm(REQUEST_TIMER, number, request.expires_at_ms)


def _remove(ctx: Context, tables: MailboxTables, number: int) -> Request:
    request = tables.requests.remove(number)
    tables.account(request.mailbox[0], -request_size(request))
    ctx.refs.drop(request.mailbox[0], request.reply or b"")
    ctx.timers.disarm(REQUEST_TIMER, number)
    return request


def request_due(ctx: Context, tables: MailboxTables, number: int) -> None:
    """Remove a request that has expired, and notify its task if it has failed. It then stays, so
    that a retry of the task can get the reply of a receiver that has recovered."""
    request = _remove(ctx, tables, number)
    if request.task and request.failure not in ("", _REPORTED):
        signal = f"{FAILED_REPLY}{number}"
        signal_parent(ctx, tables.journals, request.task, signal, request.failure.encode())
        kept = request._replace(failure=_REPORTED, expires_at_ms=ctx.now_ms + _LATE_REPLY_MS)
        add_request(ctx, tables, number, kept)


def _is_open(ctx: Context, request: Request) -> bool:
    return request.reply is None and not request.failure and request.expires_at_ms > ctx.now_ms


def _keep_for_client(ctx: Context, tables: MailboxTables, number: int, ended: Request) -> None:
    until_ms = max(ctx.now_ms + _REPLY_KEPT_MS, ended.repeatable_until_ms)
    add_request(ctx, tables, number, ended._replace(expires_at_ms=until_ms))
    ctx.emit(MailboxEvent.REPLIED, str(number))


def answer(ctx: Context, tables: MailboxTables, mailbox: str, number: int, value: Value) -> bool:
    """Answer a request, and return whether its caller was still waiting."""
    request = tables.requests.get(number)
    if request is None or request.mailbox != ctx.name(mailbox):
        return False
    if request.failure != _REPORTED and not _is_open(ctx, request):
        return False
    _remove(ctx, tables, number)
    ctx.next_revision()
    if not request.task:
        reply = ctx.refs.hold(ctx.namespace, value)
        _keep_for_client(ctx, tables, number, request._replace(reply=reply))
        return True
    signal_parent(ctx, tables.journals, request.task, f"{REPLY}{number}", value)
    task = tables.tasks.tasks.get(request.task)
    if task is None or request.failure:
        return False
    return not task.finished if ctx.level >= MAILBOX_RECOVERY_LEVEL else task.state is not COMPLETED


def fail_request(ctx: Context, tables: MailboxTables, task: Task, receipt: Receipt) -> None:
    """Fail the request in a message of a dead or cancelled task, if it is still open."""
    text = receipt.headers.get(REQUEST_ID, "")
    number = int(text) if text.isascii() and text.isdigit() else 0
    request = tables.requests.get(number)
    if request is None or request.mailbox != (task.queue[0], receipt.mailbox):
        return
    if request.offset not in (0, receipt.offset) or not _is_open(ctx, request):
        return
    failure = {"last_error": short_error(task), "state": task.state.name, "task_id": task.task_id}
    failed = _remove(ctx, tables, number)._replace(failure=json.dumps(failure))
    if request.task:  # the timer resumes it, because another task is in mid-transition now
        add_request(ctx, tables, number, failed._replace(expires_at_ms=ctx.now_ms + 1))
    else:
        _keep_for_client(ctx, tables, number, failed)


def short_error(task: Task) -> str:
    """Return why a task has ended, without the traceback, which senders have no right to read."""
    text = stored_error_text(task).partition(_TRACEBACK)[0]
    return text.encode()[:_MAX_ERROR_BYTES].decode(errors="ignore")


def failure_of(request: Request) -> Rejected | None:
    """Return the error for the caller of a request, if that has failed."""
    if not request.failure:
        return None
    facts = {**json.loads(request.failure), "mailbox": request.mailbox[1]}
    return refuse(Reason.REQUEST_FAILED, *sorted(facts.items()))


def request_failed(values: Values) -> str:
    """Return the text of REQUEST_FAILED."""
    return (
        f"the request to mailbox {values['mailbox']!r} failed, because task {values['task_id']} "
        f"is {values['state'].lower()}: {values['last_error'] or 'no error reported'}"
    )
