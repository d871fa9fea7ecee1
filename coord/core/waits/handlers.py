"""Waits in the middle of a task, and the signals that end them.

A signal goes to a task, and stays in its journal until a wait takes it, whichever comes first. So
no signal is lost because it came too early, and none is taken twice. A wait that cannot end at once
gives the task back to its queue, in the state SUSPENDED: it has no holder, no lease and no slot.
Its end is an entry of the journal, under the key of the wait. The handler starts again from its top
then, asks for the same wait, and gets that entry.

A time-out only hands out the task again. Its entry is written when the next holder asks, and it
stands even if a signal has come meanwhile.

A handler that waits for several things at the same time suspends its task without a key. Any signal
resumes it, and the next holder decides which of its waits has ended."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.journal.state import (
    Entry,
    EntryState,
    Journal,
    JournalTables,
    Signals,
    add_entry,
    check_room,
    entry_size,
    signal_in,
    signal_outcome,
)
from coord.core.tasks.attempts import held_under
from coord.core.tasks.commands import ItemOutcome
from coord.core.tasks.expiry import settle_task
from coord.core.tasks.family import CHILDREN_LEVEL, child_in_signal
from coord.core.tasks.journals import grow_journal
from coord.core.tasks.records import Lease, Task, Wait, serial_of
from coord.core.tasks.refusals import task_finished, task_not_found
from coord.core.tasks.states import SUSPENDED
from coord.core.tasks.suspension import resume, suspend
from coord.core.waits.commands import Signalled, SignalTask, Waited, WaitTask
from coord.core.waits.tables import WaitTables

_SIGNAL: Final = int(EntryState.SIGNAL)
_TAKEN: Final = int(EntryState.TAKEN)
_WAITED: Final = int(EntryState.WAITED)
_TIMED_OUT: Final = int(EntryState.TIMED_OUT)


def wait_task(ctx: Context, tables: WaitTables, command: WaitTask) -> Rejected | Waited:
    """Return how a wait has ended, or suspend the task."""
    journals = tables.journals
    held = held_under(ctx, journals.tasks, command.task_id, command.fencing_token)
    if isinstance(held, ItemOutcome):
        assert held.rejected is not None
        return held.rejected
    task, lease = held
    journal = journals.journals.get(task.serial) or Journal()
    if command.journal_length is not None:
        if journal.last > command.journal_length:
            return Waited(journal.last)
        return _suspend(ctx, journals, task, lease, command)
    known = journal.waits.get(command.key)
    if known is not None:
        return Waited(known)
    refused = check_room(ctx, journals, task, entry_size(command.key, b""))
    if refused is not None:
        return refused
    is_over = _has_timed_out(ctx, task, command.key)
    signal = None if is_over else _first(journal, command.names)
    if signal is not None:
        outcome = _take(journals, task, journal, signal)
        return _end(ctx, journals, task, _entry_by(ctx, task, lease, command.key, outcome))
    if is_over or command.timeout_ms == 0:
        return _end(ctx, journals, task, _entry_by(ctx, task, lease, command.key, None))
    return _suspend(ctx, journals, task, lease, command)


def _suspend(
    ctx: Context, tables: JournalTables, task: Task, lease: Lease, command: WaitTask
) -> Waited:
    ends_at_ms = ctx.now_ms + command.timeout_ms if command.timeout_ms else 0
    wait = Wait(command.key, command.names, ends_at_ms, command.keeps_key)
    suspend(ctx, tables.tasks, task, lease, wait)
    return Waited(0)


def _has_timed_out(ctx: Context, task: Task, key: str) -> bool:
    """Return whether the task was handed out again because its time was over."""
    wait = task.wait
    return wait is not None and wait.key == key and 0 < wait.ends_at_ms <= ctx.now_ms


def _first(journal: Journal, names: tuple[str, ...]) -> int | None:
    """Return the number of the oldest signal with one of these names that nobody has taken."""
    unread = {} if journal.signals is None else journal.signals.unread
    return min([unread[name][0] for name in names if name in unread], default=None)


def _take(tables: JournalTables, task: Task, journal: Journal, number: int) -> bytes:
    """Take a signal, and return its outcome. Its name and its id stay."""
    entry = tables.entries.edit((task.serial, number))
    outcome, signals = entry.outcome, journal.signals
    name = signal_in(outcome)[0]
    entry.state, entry.outcome = _TAKEN, signal_outcome(name, b"")
    grow_journal(tables.tasks, task, len(entry.outcome) - len(outcome))
    assert signals is not None
    signals.unread[name].popleft()
    if not signals.unread[name]:
        del signals.unread[name]
    return outcome


def _entry_by(ctx: Context, task: Task, lease: Lease, key: str, outcome: bytes | None) -> Entry:
    """Return the entry for the end of a wait: with a signal, or because its time was over."""
    state = _TIMED_OUT if outcome is None else _WAITED
    return Entry(key, state, outcome or b"", task.token, task.attempt, lease.worker, ctx.wall_ms)


def _end(ctx: Context, tables: JournalTables, task: Task, entry: Entry) -> Waited:
    task.wait = None
    task.mod_revision = ctx.next_revision()
    return Waited(add_entry(tables, task, entry))


def signal_task(ctx: Context, tables: WaitTables, command: SignalTask) -> Rejected | Signalled:
    """Keep a signal for a task, or wake the task that waits for it."""
    journals = tables.journals
    task = journals.tasks.task_here(ctx, command.task_id)
    if task is None:
        return task_not_found(command.task_id)
    journal = journals.journals.get(task.serial)
    signals = None if journal is None else journal.signals
    if signals is not None and command.signal_id in signals.by_id:
        return Signalled(known=True, woken=False)
    if task.finished:
        return task_finished(task)
    outcome = signal_outcome(command.name, command.value)
    refused = _check_unread(ctx, signals) or check_room(
        ctx, journals, task, 2 * entry_size(command.signal_id, outcome)
    )
    if refused is not None:
        return refused
    task = journals.tasks.tasks.edit(task.serial)
    wait = task.wait if task.state is SUSPENDED and not task.parked else None
    if wait is not None and wait.key and command.name in wait.names:
        _wake(ctx, journals, task, wait, command, outcome)
        return Signalled(known=False, woken=True)
    wakes = wait is not None and not wait.key
    if wakes:
        resume(ctx, journals.tasks, journals.tasks.queues.edit(task.queue), task)
        task.wait = None
    task.mod_revision = ctx.next_revision()
    add_entry(journals, task, Entry(command.signal_id, _SIGNAL, outcome, 0, 0, "", ctx.wall_ms))
    return Signalled(known=False, woken=wakes)


def _check_unread(ctx: Context, signals: Signals | None) -> Rejected | None:
    limit = ctx.limits.max_unread_signals
    unread = 0 if signals is None else sum(map(len, signals.unread.values()))
    if signals is not None and unread >= limit and ctx.level >= CHILDREN_LEVEL:
        unread -= sum([1 for name in signals.unread if child_in_signal(name)])
    return limit_exceeded("unread_signals_of_one_task", limit) if unread >= limit else None


def _wake(
    ctx: Context,
    tables: JournalTables,
    task: Task,
    wait: Wait,
    command: SignalTask,
    outcome: bytes,
) -> None:
    """End the wait of a suspended task with the signal that has just come."""
    tasks, wall_ms = tables.tasks, ctx.wall_ms
    resume(ctx, tasks, tasks.queues.edit(task.queue), task)
    task.wait = None
    name = signal_outcome(command.name, b"")
    add_entry(tables, task, Entry(command.signal_id, _TAKEN, name, 0, 0, "", wall_ms))
    last = task.last_attempt
    worker = "" if last is None else last.worker
    ended = Entry(wait.key, _WAITED, outcome, task.token, task.attempt + 1, worker, wall_ms)
    add_entry(tables, task, ended)


def settle_named(
    ctx: Context, tables: WaitTables, command: WaitTask | SignalTask, session_id: int
) -> None:
    """Bring the task of the command up to date."""
    settle_task(ctx, tables.journals.tasks, serial_of(command.task_id))
