"""The domain of waits in the middle of a task, and of the signals that end them.

A signal stays in the journal of its task until a wait takes it, whichever comes first. So no signal
is lost because it came too early, and none is taken twice. A wait that cannot end immediately
returns the task to its queue as SUSPENDED: it has no holder, no lease and no slot. The end of the
wait is a journal entry under its key. The handler then starts again from the top, asks for the same
wait, and gets that entry.

A timeout only makes the task ready again. Its entry is written when the next holder asks, and the
wait has timed out even if a signal has arrived meanwhile.

A handler that waits for several things at the same time suspends its task without a key. Any signal
resumes it, and the next holder decides which of its waits has ended.

A worker may keep its handler alive instead: see `coord.core.tasks.attempts.keeping_alive`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from typing import Any, Final

from coord.common.causes import ReturnCause
from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access
from coord.core.base.bounds import (
    MAX_TOKEN,
    check_bytes,
    check_range,
    check_utf8_size,
    invalid,
    validate_name,
)
from coord.core.base.context import Context
from coord.core.base.journal_blocks import number_in
from coord.core.base.levels import (
    APPROVALS_LEVEL,
    CHILDREN_LEVEL,
    IDLE_RESTART_LEVEL,
    LIVE_WAITS_LEVEL,
    REQUEST_IDS_LEVEL,
    RUN_LOCKS_LEVEL,
)
from coord.core.base.limits import LIMITS, Limits
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.replies import ReplyKind
from coord.core.base.values import Value
from coord.core.domain import CommandSpec, Domain, Trim, always, compression_trim, under_way
from coord.core.journal.approvals import approval_in
from coord.core.journal.queries import unsealing_us
from coord.core.journal.state import (
    Entry,
    EntryState,
    Journal,
    JournalTables,
    Signals,
    add_entry,
    check_room,
    take_signal,
)
from coord.core.state import State
from coord.core.tasks.attempts import keeping_alive
from coord.core.tasks.attempts.leases import ItemOutcome, held_under, settle_task
from coord.core.tasks.attempts.reservations import refund_rates
from coord.core.tasks.attempts.suspension import suspend
from coord.core.tasks.cache.sharing import Unshared, unshare
from coord.core.tasks.cache.state import takes_turns
from coord.core.tasks.causes import last_return_cause
from coord.core.tasks.commands.shared import (
    FOLLOW_TRIM,
    HOLDS,
    SUBMITS,
    SUCCESSORS_US,
    addressed,
    task_id_in,
)
from coord.core.tasks.errors import task_finished, task_not_found
from coord.core.tasks.family import child_in_signal
from coord.core.tasks.lifecycle.waking import Wakeup, wake
from coord.core.tasks.mail import OUTDATED, Receipt, mailbox_in, questions_in
from coord.core.tasks.receipts import RECEIPT_TRIM, with_receipt
from coord.core.tasks.records import Lease, Task, Wait, serial_of
from coord.core.tasks.states import SUSPENDED
from coord.core.tasks.tables import TaskTables
from coord.core.waits import approvals, errors, legacy
from coord.core.waits.invariants import check
from coord.core.waits.queries import first_unread
from coord.core.waits.state import WaitTables

_SIGNAL: Final = int(EntryState.SIGNAL)
_TAKEN: Final = int(EntryState.TAKEN)
_WAITED: Final = int(EntryState.WAITED)
_TIMED_OUT: Final = int(EntryState.TIMED_OUT)
_SLEEP: Final = ("agentnode.no-signal",)  # what the SDK looks for to record the end of a sleep

_COMMAND_US: Final = 30


def _make_tables(limits: Limits, parts: Mapping[str, Any]) -> WaitTables:
    """Return the tables for the journals that were made before."""
    return WaitTables(parts["journal"])


def _size(tables: WaitTables) -> int:
    """Return 0, because signals count towards their tasks."""
    return 0


def _cost(state: State, namespace: str, command: WaitTask | SignalTask) -> int:
    task_id = _target(state.task_tables, command)
    own_us = _COMMAND_US if task_id == command.task_id else SUCCESSORS_US
    return own_us + unsealing_us(state, (task_id,))


def _settle(ctx: Context, tables: WaitTables, command: WaitTask | SignalTask) -> None:
    """Bring the task of the command up to date."""
    tasks = tables.journals.tasks
    settle_task(ctx, tasks, serial_of(_target(tasks, command)))


def _target(tasks: TaskTables, command: WaitTask | SignalTask) -> str:
    return addressed(tasks, command) if isinstance(command, SignalTask) else command.task_id


@dataclass(slots=True)
class WaitTask:
    """Wait in the middle of an attempt for a signal with one of these names or, without names, only
    for the timeout. `key` names the wait in the journal. A `timeout_ms` of None waits indefinitely,
    and 0 only polls. With `keeps_key`, no other task gets this task's concurrency key meanwhile.

    With `journal_length`, the number of entries that the caller has seen, the task only sleeps
    until the next signal of any name or the timeout. Such a wait has no key and records nothing.

    With `keep_alive`, a live wait takes the place of the suspension where that is allowed.
    `suspend_now` turns the lease's live wait into a suspension, even if the wait could end."""

    task_id: str
    fencing_token: int
    key: str
    names: tuple[str, ...]
    timeout_ms: int | None
    keeps_key: bool = False
    journal_length: int | None = None
    keep_alive: bool = False
    suspend_now: bool = False


class Waited(NamedTuple):
    """`number` is the journal entry that says how the wait ended. With 0, the wait continues and
    the task is suspended."""

    number: int


class KeptAlive(NamedTuple):
    """A live wait has begun. See coord.v1.SuspendResponse."""

    revision: int
    journal_length: int = 0
    may_defer_end: bool = False


def _without_live_waits(command: WaitTask) -> None:
    command.keep_alive = command.suspend_now = False


def _validate_wait(command: WaitTask, level: int) -> Rejected | None:
    if command.journal_length is None and not command.key:
        return invalid("key", "key must not be empty")
    if command.journal_length is not None and (command.key or command.timeout_ms == 0):
        return invalid("journal_length", "journal_length needs an empty key and a timeout above 0")
    if not command.names and not command.timeout_ms:
        return invalid("names", "a wait needs the name of a signal, or a time")
    return (
        validate_name("task_id", command.task_id)
        or check_range("fencing_token", command.fencing_token, 0, MAX_TOKEN)
        or check_utf8_size("key", command.key, LIMITS.max_journal_key_bytes)
        or check_range("timeout_ms", command.timeout_ms or 0, 0, LIMITS.max_duration_ms)
        or _validate_names(command.names)
    )


def _validate_names(names: tuple[str, ...]) -> Rejected | None:
    if len(names) > LIMITS.max_waited_signals:
        return invalid("names", f"a wait names at most {LIMITS.max_waited_signals} signals")
    for name in names:
        refused = validate_name("names", name)
        if refused is not None:
            return refused
    return None


def _wait(ctx: Context, tables: WaitTables, command: WaitTask) -> Rejected | Waited | KeptAlive:
    """Return how a wait has ended, or suspend the task."""
    journals = tables.journals
    held = held_under(ctx, journals.tasks, command.task_id, command.fencing_token)
    if isinstance(held, ItemOutcome):
        assert held.rejected is not None
        return held.rejected
    task, lease = held
    if command.suspend_now and lease.wait is not None:
        suspend(ctx, journals.tasks, task, lease, lease.wait)
        return Waited(0)
    # Even the timeout of a wait for a signal is specific to its run.
    if command.names != _SLEEP and not all(map(child_in_signal, command.names)):
        unshare(ctx, journals.tasks, task, Unshared.SIGNAL)
    journal = journals.journals.get(task.serial) or Journal()
    if command.journal_length is not None:
        if journal.last > command.journal_length:
            return Waited(journal.last)
        return _suspend(ctx, journals, task, lease, command)
    known = journal.waits.get(command.key)
    if known is not None:
        return Waited(known)
    refused = check_room(ctx, journals, task, command.key, b"")
    if refused is not None:
        return refused
    is_over = _has_timed_out(ctx, task, command.key)
    signal = None if is_over else first_unread(journal, command.names)
    if signal is not None:
        name, value = take_signal(ctx, journals, task, signal)
        return _end(ctx, journals, task, _entry_by(ctx, task, lease, command.key, name, value))
    if is_over or command.timeout_ms == 0:
        return _end(ctx, journals, task, _entry_by(ctx, task, lease, command.key, "", b""))
    return _suspend(ctx, journals, task, lease, command)


def _suspend(
    ctx: Context, tables: JournalTables, task: Task, lease: Lease, command: WaitTask
) -> Waited | KeptAlive:
    ends_at_ms = ctx.now_ms + command.timeout_ms if command.timeout_ms else 0
    keeps = command.keeps_key or (takes_turns(task) and task.unshared is None)
    wait = Wait(command.key, command.names, ends_at_ms, keeps)
    if command.keep_alive and not keeping_alive.must_suspend(tables.tasks, task, lease, wait):
        keeping_alive.begin(ctx, tables.tasks, task, lease, wait)
        task.mod_revision = ctx.next_revision()
        journal, may_defer = (
            tables.journals.get(task.serial),
            keeping_alive.may_defer_end(task, lease),
        )
        return KeptAlive(task.mod_revision, 0 if journal is None else journal.last, may_defer)
    if ctx.level >= IDLE_RESTART_LEVEL and _is_idle_restart(tables, task, wait):
        refund_rates(tables.tasks, task)
    suspend(ctx, tables.tasks, task, lease, wait)
    return Waited(0)


def _is_idle_restart(tables: JournalTables, task: Task, wait: Wait) -> bool:
    """Return whether a task has restarted only to find its mailbox empty."""
    if last_return_cause(task) != ReturnCause.RESTARTED:
        return False
    journal = tables.journals.get(task.serial)  # a plain release can give the same reason
    return journal is not None and not journal.waits and any(map(mailbox_in, wait.names))


def _has_timed_out(ctx: Context, task: Task, key: str) -> bool:
    """Return whether the task was claimed again because this wait timed out, or the wait has
    timed out while it was live."""
    waits = task.wait, task.lease and task.lease.wait
    return any(one and one.key == key and 0 < one.ends_at_ms <= ctx.now_ms for one in waits)


def _entry_by(ctx: Context, task: Task, lease: Lease, key: str, signal: str, value: Value) -> Entry:
    """Return the entry for the end of a wait: with a signal, or by its timeout."""
    state = _WAITED if signal else _TIMED_OUT
    return Entry(key, state, value, task.token, task.attempt, lease.worker, ctx.wall_ms, signal)


def _end(ctx: Context, tables: JournalTables, task: Task, entry: Entry) -> Waited:
    task.wait = None
    task.mod_revision = ctx.next_revision()
    return Waited(add_entry(ctx, tables, task, entry))


WAIT: Final = CommandSpec(
    WaitTask,
    _wait,
    access=Access("coord.v1.Waits/Suspend", HOLDS, task_id_in),
    validate=_validate_wait,
    settle=_settle,
    cost=_cost,
    legacy_digest=legacy.WAIT_DIGEST,
    trims=(*legacy.WAIT_TRIMS, Trim(LIVE_WAITS_LEVEL, _without_live_waits)),
)


@dataclass(slots=True)
class SignalTask:
    """Send a task a signal. One with a known `signal_id` is a repeat."""

    task_id: str
    name: str
    value: Value
    signal_id: str
    receipt: Receipt | None = None
    follow_replaced: bool = field(default=False, hash=False)
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


class Signalled(NamedTuple):
    """With `known`, the signal had arrived before. With `woken`, the task was waiting for it."""

    known: bool
    woken: bool


def _validate_signal(command: SignalTask, level: int) -> Rejected | None:
    if not command.signal_id:
        return invalid("signal_id", "signal_id must not be empty: it tells a repeat from a new one")
    return (
        validate_name("task_id", command.task_id)
        or validate_name("name", command.name)
        or check_utf8_size("signal_id", command.signal_id, LIMITS.max_journal_key_bytes)
        or check_bytes("value", command.value, LIMITS.max_payload_bytes)
    )


def _signal(ctx: Context, tables: WaitTables, command: SignalTask) -> Rejected | Signalled:
    """Keep a signal for a task, or wake the task that waits for it."""
    for name, text in ("name", command.name), ("signal_id", command.signal_id):
        if ctx.level >= APPROVALS_LEVEL and approval_in(text):
            return errors.reserved_signal(name)
        if ctx.level >= RUN_LOCKS_LEVEL and number_in(text):
            return invalid(name, f"{name} {text!a} is reserved for ctx.lock: choose another")
    journals = tables.journals
    task = journals.tasks.task_here(ctx, addressed(journals.tasks, command))
    if task is None:
        return task_not_found(command.task_id)
    journal = journals.journals.get(task.serial)
    signals = None if journal is None else journal.signals
    if signals is not None and command.signal_id in signals.by_id:
        return Signalled(known=True, woken=False)
    if task.finished:
        return task_finished(task)
    if task.wait is not None and (outdated := _check_current(ctx, task, task.wait, command.name)):
        return outdated
    refused = _check_unread(ctx, signals) or check_room(
        ctx, journals, task, command.signal_id, command.value, command.name, times=2
    )
    if refused is not None:
        return refused
    task = journals.tasks.tasks.edit(task.serial)
    wait = task.wait if task.state is SUSPENDED and not task.parked else None
    if wait is not None and wait.key and command.name in wait.names:
        _wake(ctx, journals, task, wait, command)
        return Signalled(known=False, woken=True)
    wakes = wait is not None and not wait.key
    if wakes:
        wake(ctx, journals.tasks, task, Wakeup.SIGNAL)
    task.mod_revision = ctx.next_revision()
    entry = Entry(command.signal_id, _SIGNAL, command.value, 0, 0, "", ctx.wall_ms, command.name)
    add_entry(ctx, journals, task, entry)
    return Signalled(known=False, woken=wakes)


def _check_current(ctx: Context, task: Task, wait: Wait, name: str) -> Rejected | None:
    """Refuse an answer that does not name the question that the task waits for."""
    if ctx.level < REQUEST_IDS_LEVEL or name in wait.names or OUTDATED + name not in wait.names:
        return None
    questions = questions_in(wait.names)
    return errors.needs_question_id(task, name, questions[0]) if questions else None


def _check_unread(ctx: Context, signals: Signals | None) -> Rejected | None:
    limit = ctx.limits.max_unread_signals
    unread = 0 if signals is None else sum(map(len, signals.unread.values()))
    if signals is not None and unread >= limit and ctx.level >= CHILDREN_LEVEL:
        unread -= sum([1 for name in signals.unread if child_in_signal(name)])
    if signals is not None and unread >= limit and ctx.level >= RUN_LOCKS_LEVEL:
        unread -= sum([1 for name in signals.unread if number_in(name)])
    return limit_exceeded("unread_signals_of_one_task", limit) if unread >= limit else None


def _wake(ctx: Context, tables: JournalTables, task: Task, wait: Wait, command: SignalTask) -> None:
    """End the wait of a suspended task with the signal that has just come."""
    tasks, wall_ms = tables.tasks, ctx.wall_ms
    wake(ctx, tasks, task, Wakeup.SIGNAL)
    name, value = command.name, command.value
    add_entry(ctx, tables, task, Entry(command.signal_id, _TAKEN, b"", 0, 0, "", wall_ms, name))
    last = task.last_attempt
    worker = "" if last is None else last.worker
    ended = Entry(wait.key, _WAITED, value, task.token, task.attempt + 1, worker, wall_ms, name)
    add_entry(ctx, tables, task, ended)


SIGNAL: Final = CommandSpec(
    SignalTask,
    with_receipt(_signal, lambda tables: tables.journals.tasks.mail),
    access=Access("coord.v1.Waits/Signal", SUBMITS, task_id_in),
    validate=_validate_signal,
    settle=_settle,
    cost=_cost,
    grows=always,
    continues=under_way,
    legacy_digest=legacy.signal_digest,
    trims=(RECEIPT_TRIM, FOLLOW_TRIM, compression_trim("", "value")),
)

WAITS: Final = Domain(
    "waits",
    tables=_make_tables,
    commands=(WAIT, SIGNAL, *approvals.COMMANDS),
    sentences=errors.SENTENCES,
    check=check,
    size=_size,
    replies={
        42: ReplyKind(Waited),
        43: ReplyKind(Signalled),
        470: ReplyKind(approvals.ApprovalDecided),
        790: ReplyKind(KeptAlive),
    },
)
