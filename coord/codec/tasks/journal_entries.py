"""Entries of journals, and what a task is handed over with, as their messages."""

from __future__ import annotations

from typing import Any, Final

from coord.core.journal.queries import MAX_TAIL_BYTES, handover, journal_of
from coord.core.journal.state import Entry, EntryState, signal_in
from coord.core.state import State
from coord.core.tasks.records import LastAttempt, Task
from coord.pb import journal_pb2 as pb

_ABOUT_SIGNALS: Final = frozenset({EntryState.SIGNAL, EntryState.TAKEN, EntryState.WAITED})

MAX_HANDOVERS_BYTES: Final = 524_288
"""The room for the journals of all tasks in one response to a claim."""


def entry_message(number: int, entry: Entry, *, omit_outcome: bool = False) -> pb.JournalEntry:
    """Return an entry as a message."""
    state: Any = entry.state
    outcome, signal = entry.outcome, ""
    if state in _ABOUT_SIGNALS:
        signal, outcome = signal_in(outcome)
    return pb.JournalEntry(
        number=number,
        state=state,
        key=entry.key,
        outcome=b"" if omit_outcome else outcome,
        outcome_bytes=len(outcome),
        fencing_token=entry.token,
        attempt=entry.attempt,
        worker=entry.worker,
        written_unix_ms=entry.wall_ms,
        signal=signal,
    )


def handover_message(state: State, task: Task, last: LastAttempt, room: int) -> pb.Handover:
    """Return what earlier holders have left. `room`: the bytes that are left for journals. The next
    holder reads what does not fit."""
    found = handover(state, task, last, min(room, MAX_TAIL_BYTES))
    entries, serial = journal_of(state).entries, task.serial
    wait = task.wait if state.level >= 8 and task.wait is not None and task.wait.key else None
    return pb.Handover(
        wait_key=wait.key if wait else "",
        wait_deadline_ms=wait.ends_at_ms if wait else 0,
        worker=found.last.worker,
        attempt=found.last.attempt,
        reason=found.reason,
        ended_unix_ms=found.last.ended_wall_ms,
        journal_length=found.length,
        journal=[entry_message(number, entries[serial, number]) for number in found.tail],
        open_effects=[
            entry_message(number, entries[serial, number]) for number in found.open_effects
        ],
    )
