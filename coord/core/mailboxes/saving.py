"""The state of an agent between two instances.

An instance holds its state in its journal, so a turn writes nothing here. The state moves to the
mailbox when the instance dies or is cancelled, and from there to the next instance."""

from __future__ import annotations

from coord.common.journal_keys import RESTART_KEY
from coord.common.pointers import is_pointer
from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.blobs.attaching import OUTCOME, names_in
from coord.core.blobs.store import Blob
from coord.core.journal.state import Entry, EntryState, add_entry
from coord.core.mailboxes.state import MailboxTables, SavedState
from coord.core.mailboxes.turns import content_of, state_entry
from coord.core.tasks.records import LastAttempt, Task, task_id_of


def save_state(ctx: Context, tables: MailboxTables, name: Name, task: Task) -> None:
    """Keep the state of an instance that is ending, if it has one."""
    entry = state_entry(tables, task)
    if entry is None:
        return
    drop_state(ctx, tables, name)
    value, content = ctx.refs.hold(name[0], entry.outcome), content_of(tables, task, entry)
    saved = SavedState(value, content, entry.detail, entry.token, task.serial)
    tables.saved.insert(name, saved)
    tables.count_saved(name[0], saved, 1)


def restore_state(ctx: Context, tables: MailboxTables, name: Name, serial: int) -> None:
    """Move the saved state, if any, to a new instance, as if that had just restarted."""
    saved = tables.saved.get(name)
    if saved is None:
        return
    task, step = tables.tasks.tasks.edit(serial), int(EntryState.STEP)
    for blob in names_in(saved.value) if is_pointer(saved.value) else []:
        tables.tasks.blobs.put_owned((serial, blob), Blob(saved.content, ctx.wall_ms, OUTCOME))
    entry = Entry(RESTART_KEY, step, saved.value, saved.version, 0, "", ctx.wall_ms)
    entry.detail = saved.detail
    add_entry(ctx, tables.journals, task, entry)
    task.token = saved.version  # its first worker gets the journal like one that takes over a task
    reason = f"continues with the state of {task_id_of(saved.task)}"
    task.last_attempt = LastAttempt("", 0, ctx.wall_ms, reason)
    drop_state(ctx, tables, name)


def drop_state(ctx: Context, tables: MailboxTables, name: Name) -> None:
    """Remove the saved state of a mailbox, if any."""
    if name in tables.saved:
        saved = tables.saved.remove(name)
        tables.count_saved(name[0], saved, -1)
        ctx.refs.drop(name[0], saved.value)
