"""What a task's journal shows that its state does not: signals that the handler has not read, and
a workspace whose path has changed."""

from __future__ import annotations

from collections import Counter

from coord.common.findings import Move, unread_text
from coord.core.journal.queries import journal_of
from coord.core.journal.state import EntryState, Journal, JournalTables
from coord.core.state import State
from coord.core.tasks.records import Task


def journal_findings(state: State, task: Task) -> list[tuple[str, str]]:
    """Return reasons with their sentences. An unfinished task may still read its signals."""
    tables = journal_of(state)
    if (journal := tables.journals.get(task.serial)) is None:
        return []
    found = []
    if task.finished and (said := unread_text(_unread(tables, task, journal))):
        found.append(("UNREAD_SIGNAL", said))
    for move in Move:
        if number := journal.steps.get(move.key):
            worker = tables.entries[task.serial, number].worker
            found.append(("WORKSPACE_MOVED", move.text(worker)))
    return found


def _unread(tables: JournalTables, task: Task, journal: Journal) -> dict[str, int]:
    buffered = {} if journal.signals is None else journal.signals.unread
    counts = Counter({name: len(numbers) for name, numbers in buffered.items()})
    if name := _woken_by(tables, task, journal):
        counts[name] += 1
    return counts


def _woken_by(tables: JournalTables, task: Task, journal: Journal) -> str:
    """Return the signal that has woken the task, if no worker has claimed it since. The cluster
    ends the wait as the signal arrives, so it does not count as buffered."""
    number, last = next(reversed(journal.waits.values()), 0), task.last_attempt
    if number < 2 or last is None:
        return ""
    signal, end = tables.entries[task.serial, number - 1], tables.entries[task.serial, number]
    is_unclaimed = end.token == task.token and end.attempt > task.attempt
    has_woken = signal.state == EntryState.TAKEN and signal.wall_ms >= last.ended_wall_ms
    return end.signal if is_unclaimed and has_woken and signal.signal == end.signal else ""
