"""What every writer of a journal needs: its room, and its next entry."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.journal.records import Entry, Journal
from coord.core.journal.sizes import entry_size
from coord.core.journal.tables import JournalTables
from coord.core.tasks.journals import grow_journal
from coord.core.tasks.records import Task


def check_room(ctx: Context, tables: JournalTables, task: Task, size: int) -> Rejected | None:
    """Return why the journal of a task takes no entry of this size any more, or None."""
    journal, limits = tables.journals.get(task.serial), ctx.limits
    if journal is not None and journal.last >= limits.max_journal_entries:
        return limit_exceeded("entries_of_one_journal", limits.max_journal_entries)
    if task.journal_size + size > limits.max_journal_bytes:
        return limit_exceeded("bytes_of_one_journal", limits.max_journal_bytes)
    return None


def add_entry(tables: JournalTables, task: Task, entry: Entry) -> int:
    """Add an entry to the journal of a task, and return its number."""
    journal = tables.journals.get(task.serial)
    if journal is None:
        journal = Journal()
        tables.journals.put(task.serial, journal)
    number = journal.last + 1
    journal.note(number, entry)
    tables.entries.insert((task.serial, number), entry)
    grow_journal(tables.tasks, task, entry_size(entry.key, entry.outcome))
    return number
