"""The signal that tells a parent that a called child has ended.

It bypasses the limits on unread signals and on the journal, because a parent that missed it would
wait forever. There is at most one unread signal for each child, however often that is retried."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.journal.state import Entry, EntryState, JournalTables, add_entry, signal_outcome
from coord.core.tasks.states import COMPLETED, SUSPENDED
from coord.core.tasks.suspension import resume


def signal_parent(ctx: Context, tables: JournalTables, serial: int, name: str) -> None:
    """Add the signal to the journal of a parent, and resume the parent if it waits for it. A dead
    or cancelled parent gets the signal too, because it can be retried."""
    tasks, journal = tables.tasks, tables.journals.get(serial)
    parent = tasks.tasks.get(serial)
    if parent is None or parent.state is COMPLETED:
        return
    if journal is not None and journal.signals is not None and name in journal.signals.unread:
        return
    parent = tasks.tasks.edit(serial)
    wait = parent.wait if parent.state is SUSPENDED and not parent.parked else None
    if wait is not None and (not wait.key or name in wait.names):
        resume(ctx, tasks, tasks.queues.edit(parent.queue), parent)
        parent.wait = None
    revision = ctx.next_revision()
    if not parent.finished:  # finished tasks are ordered by the revision of their end
        parent.mod_revision = revision
    state, outcome = int(EntryState.SIGNAL), signal_outcome(name, b"")
    add_entry(tables, parent, Entry(f"{name}@{revision}", state, outcome, 0, 0, "", ctx.wall_ms))
