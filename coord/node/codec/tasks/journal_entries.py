"""Entries of journals, and what a task is handed over with, as their messages."""

from __future__ import annotations

from typing import Any, Final

from coord.core.base.values import Read, size_of
from coord.core.journal.calls import JournalCall
from coord.core.journal.queries import MAX_TAIL_BYTES, entry_of, handover, journal_of
from coord.core.journal.state import Entry
from coord.core.locks.of_runs import tokens_of
from coord.core.state import State
from coord.core.tasks.queues.exclusion import key_lost_at
from coord.core.tasks.records import LastAttempt, Task, serial_of
from coord.node.codec.lookup import Lookup
from coord.pb import journal_pb2 as pb

MAX_HANDOVERS_BYTES: Final = 524_288
"""The room for the journals of all tasks in one response to a claim."""


def entry_message(
    number: int, entry: Entry, read: Read, *, omit_outcome: bool = False, keep_input: bool = False
) -> pb.JournalEntry:
    """Return an entry as a message."""
    state: Any = entry.state
    message = pb.JournalEntry(
        number=number,
        state=state,
        key=entry.key,
        outcome=b"" if omit_outcome else read(entry.outcome),
        outcome_bytes=size_of(entry.outcome),
        fencing_token=entry.token,
        attempt=entry.attempt,
        worker=entry.worker,
        written_unix_ms=entry.wall_ms,
        signal=entry.signal,
        detail=entry.detail,
        marks=entry.marks,
    )
    if entry.input:
        message.input_bytes, message.duration_ms = size_of(entry.input), entry.duration_ms
        if keep_input or not omit_outcome:
            message.input = read(entry.input)
    return message


def call_in(request: Any) -> JournalCall | None:
    """Return the `call` of a request, if it has one."""
    if not request.HasField("call"):
        return None
    return JournalCall(request.call.task_id, request.call.fencing_token, request.call.key)


def recorded_message(call: JournalCall, number: int, lookup: Lookup) -> pb.JournalEntry | None:
    """Return the entry of a call, or None if its task has been purged or restarted since."""
    entry = entry_of(lookup.state, serial_of(call.task_id), number)
    if entry is None or entry.key != call.key:
        return None
    return entry_message(number, entry, lookup.read)


def handover_message(
    state: State, task: Task, last: LastAttempt, room: int, read: Read
) -> pb.Handover:
    """Return what earlier holders have left. `room`: the bytes that are left for journals. The next
    holder reads what does not fit."""
    found = handover(state, task, last, min(room, MAX_TAIL_BYTES))
    entries, serial, tables = journal_of(state).entries, task.serial, state.task_tables
    wait = task.wait if task.wait is not None and task.wait.key else None
    return pb.Handover(
        wait_key=wait.key if wait else "",
        wait_deadline_ms=wait.ends_at_ms if wait else 0,
        locks=[
            pb.LockBlock(block=block, fencing_token=token)
            for block, token in tokens_of(state.lock_tables, serial).items()
        ],
        key_lost_at=key_lost_at(tables, serial) if tables.released_keys.size else 0,
        worker=found.last.worker,
        attempt=found.last.attempt,
        reason=found.reason,
        ended_unix_ms=found.last.ended_wall_ms,
        journal_length=found.length,
        journal=[entry_message(number, entries[serial, number], read) for number in found.tail],
        open_effects=[
            entry_message(number, entries[serial, number], read) for number in found.open_effects
        ],
    )
