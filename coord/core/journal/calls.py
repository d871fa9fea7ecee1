"""Commands that carry their journal entry, so that an operation and its record are atomic.

The holder of a task names the entry in a `JournalCall`. The command's handler calls `open_call`
before it changes anything, and `record_call` afterwards. A repeat finds the entry and does nothing,
whichever worker sends it."""

from __future__ import annotations

from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.bounds import MAX_TOKEN, check_range, check_utf8_size, invalid, validate_name
from coord.core.base.context import Context
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.values import Value
from coord.core.journal.state import Entry, EntryState, JournalTables, add_entry, check_room
from coord.core.tasks.attempts.leases import ItemOutcome, held_under, note_progress, settle_task
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.transitions import arm

_STEP: Final = int(EntryState.STEP)


class JournalCall(NamedTuple):
    """The task whose handler makes a command, and the key of the entry that records it."""

    task_id: str
    fencing_token: int
    key: str


class Recorded(NamedTuple):
    """The reply to such a command: the number of its entry."""

    number: int


def validate_call(call: JournalCall | None) -> Rejected | None:
    """Return why a call is malformed, or None."""
    if call is None:
        return None
    if not call.key:
        return invalid("call.key", "call.key must not be empty")
    return (
        validate_name("call.task_id", call.task_id)
        or check_range("call.fencing_token", call.fencing_token, 0, MAX_TOKEN)
        or check_utf8_size("call.key", call.key, LIMITS.max_journal_key_bytes)
    )


def settle_call(ctx: Context, tables: JournalTables, call: JournalCall | None) -> None:
    """Bring the task of a call up to date."""
    if call is not None:
        settle_task(ctx, tables.tasks, serial_of(call.task_id))


def open_call(
    ctx: Context,
    tables: JournalTables,
    call: JournalCall,
    outcome: Value = b"",
    detail: str = "",
    state: int = _STEP,
    *,
    must_fit: bool = True,
) -> Task | Recorded | Rejected:
    """Return the task if the caller holds it and its journal has room for such an entry. Return the
    entry if the call was made before. `state` is that of a step, or of a wait that has ended."""
    held = held_under(ctx, tables.tasks, call.task_id, call.fencing_token)
    if isinstance(held, ItemOutcome):
        assert held.rejected is not None
        return held.rejected
    task = held[0]
    journal = tables.journals.get(task.serial)
    if journal is not None:
        number = (journal.steps if state == _STEP else journal.waits).get(call.key)
        if number is not None:
            return Recorded(number)
    refused = check_room(ctx, tables, task, call.key + detail, outcome) if must_fit else None
    return refused or task


def record_call(
    ctx: Context,
    tables: JournalTables,
    task: Task,
    call: JournalCall,
    outcome: Value = b"",
    detail: str = "",
    state: int = _STEP,
    signal: str = "",
) -> Recorded:
    """Write the entry of a call. `task` comes from `open_call`."""
    lease = task.lease
    assert lease is not None
    entry = Entry(
        call.key,
        state,
        outcome,
        task.token,
        task.attempt,
        lease.worker,
        ctx.wall_ms,
        signal,
        detail,
    )
    number = add_entry(ctx, tables, task, entry)
    task.mod_revision = ctx.next_revision()
    if lease.progress_due_at_ms:
        note_progress(ctx, task, lease)
        arm(ctx, task)
    return Recorded(number)
