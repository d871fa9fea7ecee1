"""The journal of a task: the outcomes of its steps, and what it did to the world outside.

Whoever holds the task writes entries under its fencing token, each key once. So a handler that
starts again takes what is there, and goes on behind it. An effect has two entries in one: that it
was begun stands there before it can happen, and how it ended after that. If a worker is lost in
between, nobody knows whether the effect has happened, and the journal says so."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.access import RIGHTS_LEVEL, Thing, Verb
from coord.core.base.bounds import invalid
from coord.core.base.context import Caller, Context
from coord.core.base.refusal import Rejected, limit_exceeded, stale_token
from coord.core.journal.commands import (
    EntryState,
    JournalItem,
    JournalWritten,
    WriteJournal,
    Written,
)
from coord.core.journal.entries import add_entry, check_room
from coord.core.journal.records import Entry, Journal
from coord.core.journal.sizes import entry_size
from coord.core.journal.tables import JournalTables
from coord.core.tasks.attempts import check_holder, held_under, note_progress
from coord.core.tasks.charging import count_charges
from coord.core.tasks.commands import ItemOutcome
from coord.core.tasks.expiry import settle_task
from coord.core.tasks.journals import grow_journal
from coord.core.tasks.parents import is_hedged
from coord.core.tasks.records import Lease, Task, serial_of
from coord.core.tasks.refusals import task_not_found
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import arm

_STEP: Final = int(EntryState.STEP)
_BEGUN: Final = int(EntryState.BEGUN)
_NOT_DONE: Final = int(EntryState.NOT_DONE)
ENDS: Final = frozenset({int(EntryState.DONE), _NOT_DONE})
_ROWS_FOR_A_STEP: Final = 8  # of a journal that is removed
_HEDGED_EFFECT: Final = (
    "a hedged task cannot use ctx.once, because its second copy would repeat the effect: remove"
    " hedge_after_ms, or move the effect to the parent"
)


def write_journal(ctx: Context, tables: JournalTables, command: WriteJournal) -> JournalWritten:
    """Make entries. The items stand alone, like those of `coord.core.tasks.attempts`."""
    return JournalWritten(tuple([_write(ctx, tables, item) for item in command.items]))


def _write(ctx: Context, tables: JournalTables, item: JournalItem) -> Written:
    if item.report is not None:
        count_charges(ctx, tables.tasks, item.task_id, item.fencing_token, item.report)
    if item.state in ENDS:
        return _end_effect(ctx, tables, item)
    held = held_under(ctx, tables.tasks, item.task_id, item.fencing_token)
    if isinstance(held, ItemOutcome):
        return Written(0, False, held.rejected)
    task, lease = held
    journal = tables.journals.get(task.serial) or Journal()
    is_step = item.state == _STEP
    if item.state == _BEGUN and is_hedged(tables.tasks, task):
        return Written(0, False, invalid("hedged", _HEDGED_EFFECT))
    number = (journal.steps if is_step else journal.effects).get(item.key)
    if number is None:
        refused = check_room(ctx, tables, task, entry_size(item.key, item.outcome))
        if refused is not None:
            return Written(0, False, refused)
        number = add_entry(tables, task, _entry_by(ctx, task, lease, item))
    elif is_step or not _may_begin_again(tables.entries[task.serial, number], item):
        return Written(number, True)
    else:
        entry = tables.entries.edit((task.serial, number))
        entry.token, entry.attempt, entry.worker = task.token, task.attempt, lease.worker
        entry.state, entry.wall_ms = _BEGUN, ctx.wall_ms
        journal.open.add(number)
    task.mod_revision = ctx.next_revision()
    if lease.progress_due_at_ms:
        note_progress(ctx, task, lease)
        arm(ctx, task)
    return Written(number)


def _may_begin_again(entry: Entry, item: JournalItem) -> bool:
    return entry.state == _NOT_DONE or (entry.state == _BEGUN and item.repeatable)


def _entry_by(ctx: Context, task: Task, lease: Lease, item: JournalItem) -> Entry:
    token, attempt, worker = task.token, task.attempt, lease.worker
    return Entry(item.key, item.state, item.outcome, token, attempt, worker, ctx.wall_ms)


def _end_effect(ctx: Context, tables: JournalTables, item: JournalItem) -> Written:
    """Say how an effect ended. Only the token that began it may do so, also when the task has gone
    to somebody else or has ended: nobody else knows."""
    task = tables.tasks.task_here(ctx, item.task_id)
    if task is None:
        return Written(0, False, task_not_found(item.task_id))
    caller = ctx.caller if ctx.level >= RIGHTS_LEVEL else None
    if caller is not None and (refused := check_ender(caller, tables.tasks, task, item)):
        return Written(0, False, refused)
    serial, journal = task.serial, tables.journals.get(task.serial)
    number = 0 if journal is None else journal.effects.get(item.key, 0)
    if journal is None or not number:
        return Written(0, False, _not_begun(task, item, 0))
    entry = tables.entries[serial, number]
    if entry.token != item.fencing_token:
        return Written(0, False, _not_begun(task, item, entry.token if caller is None else 0))
    if entry.state != _BEGUN:
        return Written(number, True)
    limit = 2 * ctx.limits.max_journal_bytes
    if task.journal_size + len(item.outcome) > limit:
        return Written(0, False, limit_exceeded("bytes_of_one_journal", limit))
    entry = tables.entries.edit((serial, number))
    entry.state, entry.outcome, entry.wall_ms = item.state, item.outcome, ctx.wall_ms
    journal.open.remove(number)
    grow_journal(tables.tasks, task, len(item.outcome))
    ctx.next_revision()
    return Written(number)


def check_ender(
    caller: Caller, tasks: TaskTables, task: Task, item: JournalItem
) -> Rejected | None:
    """Return why a caller may not end an effect, or None. Under the present lease only its holder
    may. Earlier holders are not on record, so under their leases any worker of the queue may."""
    if not caller.may(Verb.WORK, Thing.QUEUE, task.queue):
        return task_not_found(item.task_id)
    if item.fencing_token < task.token:
        return None
    return check_holder(caller, tasks, task, item.fencing_token)


def _not_begun(task: Task, item: JournalItem, by: int) -> Rejected:
    return stale_token(("task_id", task.task_id), item.fencing_token, by)


def settle_held(
    ctx: Context, tables: JournalTables, command: WriteJournal, session_id: int
) -> None:
    """Bring up to date the tasks that their holder names."""
    for item in command.items:
        settle_task(ctx, tables.tasks, serial_of(item.task_id))


def has_left_journals(tables: JournalTables) -> bool:
    """Return whether there are journals whose tasks are forgotten."""
    return tables.tasks.left_journals_size > 0


def remove_left_journals(ctx: Context, tables: JournalTables, max_steps: int) -> int:
    """Remove the next entries of such journals; return how many steps that were."""
    tasks, left = tables.tasks, max_steps * _ROWS_FOR_A_STEP
    while left > 0 and tasks.left_journals:
        serial = tasks.left_journals.first()
        ids = list(islice(tables.entries.keys_between((serial, 0), (serial + 1, 0)), left))
        for at in ids:
            entry = tables.entries.remove(at)
            tasks.left_journals_size -= entry_size(entry.key, entry.outcome)
        if len(ids) < left:
            tasks.left_journals.pop_first()
            tables.journals.discard(serial)
        left -= max(1, len(ids))
    return max_steps - left // _ROWS_FOR_A_STEP


def rebuild(ctx: Context, tables: JournalTables) -> None:
    """Derive the indexes and the sizes from the rows."""
    tasks, sizes = tables.tasks, dict.fromkeys([serial for serial, _ in tables.entries], 0)
    for (serial, number), entry in tables.entries.items():
        journal = tables.journals.get(serial)
        if journal is None:
            journal = Journal()
            tables.journals.put(serial, journal)
        sizes[serial] += entry_size(entry.key, entry.outcome)
        journal.note(number, entry)
    for serial, size in sizes.items():
        task = tasks.tasks.get(serial)
        if task is None:
            tasks.left_journals.add(serial)
            tasks.left_journals_size += size
        else:
            grow_journal(tasks, task, size)
