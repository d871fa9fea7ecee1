"""Waits and signals: requests to commands, replies to responses."""

from __future__ import annotations

from typing import Final

from google.protobuf.message import Message

from coord.core.base.levels import APPROVALS_LEVEL, JOURNALS_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.journal.calls import JournalCall, Recorded
from coord.core.journal.queries import entry_of
from coord.core.tasks.records import serial_of
from coord.core.waits.approvals import (
    MAX_ROLES,
    ApprovalDecided,
    DecideApproval,
    RequestApproval,
    WithdrawApproval,
)
from coord.core.waits.commands import KeptAlive, Signalled, SignalTask, Waited, WaitTask
from coord.node.codec.compressed import Compressible
from coord.node.codec.lookup import Lookup
from coord.node.codec.row import Counted, Kind, row_of
from coord.node.codec.tasks.journal_entries import entry_message, recorded_message
from coord.node.codec.tasks.specs import receipt_in
from coord.pb import wait_pb2 as pb


class WaitKind(Kind):
    """The commands about waits and signals."""

    WAIT_TASK = 110
    SIGNAL_TASK = 111
    REQUEST_APPROVAL = 470
    WITHDRAW_APPROVAL = 471
    DECIDE_APPROVAL = 472


def _wait(m: pb.SuspendRequest) -> WaitTask:
    timeout_ms = m.timeout_ms if m.HasField("timeout_ms") else None
    length = m.journal_length if m.HasField("journal_length") else None
    wait = m.key, tuple(m.signals), timeout_ms, m.keep_concurrency, length
    return WaitTask(m.task_id, m.fencing_token, *wait, m.keep_alive, m.suspend_now)


def _waited(command: WaitTask, reply: Waited | KeptAlive, lookup: Lookup) -> Message:
    if isinstance(reply, KeptAlive):
        return pb.SuspendResponse(
            kept_alive=True, journal_length=reply.journal_length, may_defer_end=reply.may_defer_end
        )
    number = reply.number
    entry = entry_of(lookup.state, serial_of(command.task_id), number) if number else None
    return pb.SuspendResponse(
        ended=None if entry is None else entry_message(number, entry, lookup.read)
    )


def _call(m: pb.RequestApprovalRequest | pb.WithdrawApprovalRequest) -> JournalCall:
    return JournalCall(m.call.task_id, m.call.fencing_token, m.call.key)


def _request(m: pb.RequestApprovalRequest) -> RequestApproval:
    return RequestApproval(m.name, m.content, m.summary, tuple(m.roles), m.timeout_ms, _call(m))


def _requested(command: RequestApproval, reply: Recorded, lookup: Lookup) -> Message:
    return pb.RequestApprovalResponse(recorded=recorded_message(command.call, reply.number, lookup))


def _withdraw(m: pb.WithdrawApprovalRequest) -> WithdrawApproval:
    return WithdrawApproval(m.reopen, _call(m))


ROWS: Final = (
    row_of(
        WaitKind.WAIT_TASK,
        WaitTask,
        _wait,
        _waited,
        level=JOURNALS_LEVEL,
        counted=(Counted("signals", LIMITS.max_waited_signals),),
    ),
    row_of(
        WaitKind.SIGNAL_TASK,
        SignalTask,
        lambda m: SignalTask(
            m.task_id, m.name, m.value, m.signal_id, receipt_in(m), m.follow_replaced, m.expected
        ),
        reply=Signalled,
        level=JOURNALS_LEVEL,
        compressible=Compressible("", "value"),
    ),
    row_of(
        WaitKind.REQUEST_APPROVAL,
        RequestApproval,
        _request,
        _requested,
        level=APPROVALS_LEVEL,
        counted=(Counted("roles", MAX_ROLES),),
    ),
    row_of(WaitKind.WITHDRAW_APPROVAL, WithdrawApproval, _withdraw, level=APPROVALS_LEVEL),
    row_of(WaitKind.DECIDE_APPROVAL, DecideApproval, reply=ApprovalDecided, level=APPROVALS_LEVEL),
)
