"""Waits and signals: requests to commands, replies to responses."""

from __future__ import annotations

from typing import Final

from google.protobuf.message import Message

from coord.codec.compressed import Compressible
from coord.codec.lookup import Lookup
from coord.codec.row import Counted, Kind, row_of
from coord.codec.tasks.journal_entries import entry_message
from coord.core.base.limits import LIMITS
from coord.core.journal.queries import entry_of
from coord.core.tasks.records import serial_of
from coord.core.waits.commands import Signalled, SignalTask, Waited, WaitTask
from coord.pb import wait_pb2 as pb


class WaitKind(Kind):
    """The commands about waits and signals."""

    WAIT_TASK = 110
    SIGNAL_TASK = 111


def _wait(m: pb.SuspendRequest) -> WaitTask:
    timeout_ms = m.timeout_ms if m.HasField("timeout_ms") else None
    length = m.journal_length if m.HasField("journal_length") else None
    return WaitTask(
        m.task_id, m.fencing_token, m.key, tuple(m.signals), timeout_ms, m.keep_concurrency, length
    )


def _waited(command: WaitTask, reply: Waited, lookup: Lookup) -> Message:
    number = reply.number
    entry = entry_of(lookup.state, serial_of(command.task_id), number) if number else None
    return pb.SuspendResponse(
        ended=None if entry is None else entry_message(number, entry, lookup.read)
    )


ROWS: Final = (
    row_of(
        WaitKind.WAIT_TASK,
        WaitTask,
        _wait,
        _waited,
        level=4,
        counted=(Counted("signals", LIMITS.max_waited_signals),),
    ),
    row_of(
        WaitKind.SIGNAL_TASK,
        SignalTask,
        reply=Signalled,
        level=4,
        compressible=Compressible("", "value"),
    ),
)
