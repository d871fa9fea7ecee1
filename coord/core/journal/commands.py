"""The journal domain, and the command that records a task's steps and effects.

The holder of a task writes entries under its fencing token, each key once, so a restarted handler
reuses what is recorded and continues from there. An effect is written twice: that it has begun,
before it can happen, and how it ended. If the worker is lost in between, the journal shows that the
outcome is unknown."""

from __future__ import annotations

from dataclasses import field, replace
from typing import Final

from coord.common.pointers import POINTER_BYTES
from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Thing, Verb
from coord.core.base.bounds import (
    MAX_TOKEN,
    check_bytes,
    check_items,
    check_range,
    check_utf8_size,
    invalid,
    validate_name,
)
from coord.core.base.context import Caller, Context
from coord.core.base.levels import (
    BATCHED_CHILDREN_LEVEL,
    CHARGES_LEVEL,
    INPUTS_LEVEL,
    ITEMIZED_USES_LEVEL,
    MARKS_LEVEL,
    MODEL_CALLS_LEVEL,
    MODEL_REQUESTS_LEVEL,
    RIGHTS_LEVEL,
)
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected, stale_token
from coord.core.base.replies import ReplyKind
from coord.core.base.sizes import ITEM_BYTES
from coord.core.base.values import Value, size_of
from coord.core.blobs.attaching import OUTCOME, check_upload, take_upload, use_up
from coord.core.domain import (
    Chore,
    CommandSpec,
    Domain,
    Steps,
    Trim,
    ValueTable,
    compression_trim,
    under_way,
)
from coord.core.journal import legacy, resolving, sealing
from coord.core.journal.calls import Recorded
from coord.core.journal.forking import FORK, SENTENCES
from coord.core.journal.inputs import drop_input, hold_input
from coord.core.journal.invariants import check, check_step, mark
from coord.core.journal.queries import unsealing_us
from coord.core.journal.rebuilding import rebuild
from coord.core.journal.state import (
    ENTRY_US,
    Entry,
    EntryState,
    Journal,
    JournalTables,
    add_entry,
    check_end,
    check_room,
    convert,
    entries_of,
    has_left_journals,
    make_tables,
    remove_left_journals,
    set_outcome,
    tables_size,
    take_signal,
)
from coord.core.state import State
from coord.core.tasks.attempts.leases import (
    ItemOutcome,
    check_holder,
    held_under,
    note_progress,
    settle_task,
)
from coord.core.tasks.attempts.spending import Charges
from coord.core.tasks.cache.sharing import Unshared, unshare
from coord.core.tasks.commands.limits import charges_us, check_report, count_charges
from coord.core.tasks.commands.shared import HOLDS
from coord.core.tasks.errors import task_not_found
from coord.core.tasks.family import child_in_signal
from coord.core.tasks.lifecycle.hedges import is_hedged
from coord.core.tasks.records import Lease, Task, serial_of
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import arm

_STEP: Final = int(EntryState.STEP)
_BEGUN: Final = int(EntryState.BEGUN)
_NOT_DONE: Final = int(EntryState.NOT_DONE)
_TAKEN: Final = int(EntryState.TAKEN)
_WAITED: Final = int(EntryState.WAITED)
_TIMED_OUT: Final = int(EntryState.TIMED_OUT)
_WAIT_ENDS: Final = frozenset({_WAITED, _TIMED_OUT})
ENDS: Final = frozenset({int(EntryState.DONE), _NOT_DONE})
_BEGINS: Final = frozenset({_STEP, _BEGUN, _WAITED})
_WRITTEN: Final = (EntryState.STEP, EntryState.BEGUN, EntryState.DONE, EntryState.NOT_DONE)
_STATES: Final = frozenset(int(state) for state in _WRITTEN)
_STATE_NAMES: Final = ", ".join(state.name for state in _WRITTEN)
_WITH_OUTCOME: Final = frozenset({int(EntryState.STEP), int(EntryState.DONE)})
_MAX_MARKS_BYTES: Final = 1_024
_EMPTY: Final = Journal()  # never changed
_HEDGED_EFFECT: Final = (
    "a hedged task cannot use ctx.once, because its second copy would repeat the effect: remove"
    " hedge_after_ms, or move the effect to the parent"
)


@dataclass(slots=True)
class JournalItem:
    """One entry as its writer wants it. `repeatable`: an effect that is begun does no harm if it
    happens twice, so one of unknown outcome is begun anew. With the state WAITED, the item ends
    the wait `key` with the signal that its `outcome` names: that of a finished child, or one that
    the application has sent. With TIMED_OUT, it ends the sleep `key`."""

    task_id: str
    fencing_token: int
    key: str
    state: int  # an `EntryState`
    outcome: Value = b""
    repeatable: bool = False
    report: Charges | None = None  # it counts whether or not the entry is written
    input: bytes = field(default=b"", hash=False)  # the leader may replace it with `NO_SPACE`
    duration_ms: int = 0
    marks: str = field(default="", hash=False)


@dataclass(slots=True)
class WriteJournal:
    """Write entries. Each item succeeds or fails independently."""

    items: list[JournalItem]


class Written(NamedTuple):
    """The reply to one item. `known`: the journal had the entry of that number already, and it
    stays as it is. The outcome in it is read from the state when the response is made."""

    number: int
    known: bool = False
    rejected: Rejected | None = None


class JournalWritten(NamedTuple):
    """One per item, in order."""

    items: tuple[Written, ...]


def _items_size(reply: JournalWritten) -> int:
    return ITEM_BYTES * len(reply.items)


def _validate_item(item: JournalItem) -> Rejected | None:
    if item.state not in _STATES:
        return invalid("state", f"state must be one of {_STATE_NAMES}")
    if not item.key:
        return invalid("key", "key must not be empty")
    if item.outcome and item.state not in _WITH_OUTCOME:
        return invalid("outcome", "only a step and an effect that is done have an outcome")
    return (
        validate_name("task_id", item.task_id)
        or check_range("fencing_token", item.fencing_token, 0, MAX_TOKEN)
        or check_utf8_size("key", item.key, LIMITS.max_journal_key_bytes)
        or check_bytes("outcome", item.outcome, LIMITS.max_payload_bytes)
        or (None if item.report is None else check_report(item.report))
        or (check_utf8_size("marks", item.marks, _MAX_MARKS_BYTES) if item.marks else None)
    )


def _validate_write(command: WriteJournal, level: int) -> Rejected | None:
    if level >= BATCHED_CHILDREN_LEVEL and _WAIT_ENDS & {item.state for item in command.items}:
        return check_items("items", command.items, _validate_item_or_wait)
    return check_items("items", command.items, _validate_item)


def _validate_item_or_wait(item: JournalItem) -> Rejected | None:
    if item.state not in _WAIT_ENDS:
        return _validate_item(item)
    if item.state == _TIMED_OUT:
        return _validate_item(replace(item, state=_BEGUN))
    if not (name := _signal_in(item)) or (name.startswith("$") and not child_in_signal(name)):
        return invalid("outcome", "the outcome of a wait must name a signal or a child's signal")
    return _validate_item(replace(item, state=_STEP))


def _signal_in(item: JournalItem) -> str:
    name = item.outcome
    if type(name) is not bytes or len(name) > LIMITS.max_journal_key_bytes:
        return ""
    return name.decode() if name.isascii() else ""


def _write_cost(state: State, namespace: str, command: WriteJournal) -> int:
    cost = sum([ENTRY_US + charges_us(item.report) for item in command.items])
    return cost + unsealing_us(state, {item.task_id for item in command.items})


def _adds(command: WriteJournal) -> bool:
    """Return whether a command adds entries. One that only says how effects ended is never refused
    for want of room: the outcome would be lost."""
    return any(item.state in _BEGINS for item in command.items)


def _settle_held(ctx: Context, tables: JournalTables, command: WriteJournal) -> None:
    """Bring up to date the tasks that their holder names."""
    for item in command.items:
        settle_task(ctx, tables.tasks, serial_of(item.task_id))


def _write_journal(ctx: Context, tables: JournalTables, command: WriteJournal) -> JournalWritten:
    written = [
        (_write_pointer if size_of(item.outcome) == POINTER_BYTES else _write)(ctx, tables, item)
        for item in command.items
    ]
    return JournalWritten(tuple(written))


def _write_pointer(ctx: Context, tables: JournalTables, item: JournalItem) -> Written:
    """Write an entry whose outcome may point to an upload, and give that to the task."""
    blobs = tables.tasks.blobs
    missing = check_upload(ctx, blobs, item.outcome)
    if missing is not None:
        return Written(0, False, missing)
    written = _write(ctx, tables, item)
    if written.known or written.rejected is not None:
        use_up(ctx, blobs, item.outcome)
    else:
        take_upload(ctx, blobs, item.outcome, serial_of(item.task_id), OUTCOME)
    return written


def _write(ctx: Context, tables: JournalTables, item: JournalItem) -> Written:
    if item.report is not None:
        count_charges(ctx, tables.tasks, item.task_id, item.fencing_token, item.report)
    if item.state in ENDS:
        return _end_effect(ctx, tables, item)
    held = held_under(ctx, tables.tasks, item.task_id, item.fencing_token)
    if isinstance(held, ItemOutcome):
        return Written(0, False, held.rejected)
    task, lease = held
    journal = tables.journals.get(task.serial) or _EMPTY
    if item.state in _WAIT_ENDS:
        return _end_wait(ctx, tables, task, lease, item)
    is_step = item.state == _STEP
    if item.state == _BEGUN and is_hedged(tables.tasks, task):
        return Written(0, False, invalid("hedged", _HEDGED_EFFECT))
    number = (journal.steps if is_step else journal.effects).get(item.key)
    if number is None:
        refused = check_room(ctx, tables, task, item.key, item.outcome)
        if refused is not None:
            return Written(0, False, refused)
        number = add_entry(ctx, tables, task, _entry_by(ctx, task, lease, item))
    elif is_step or not _may_begin_again(tables.entries[task.serial, number], item):
        return Written(number, True)
    else:
        entry = tables.entries.edit((task.serial, number))
        entry.token, entry.attempt, entry.worker = task.token, task.attempt, lease.worker
        entry.state, entry.wall_ms = _BEGUN, ctx.wall_ms
        drop_input(ctx, tables.tasks, task, entry.input)
        entry.input, entry.duration_ms = hold_input(ctx, tables.tasks, task, item.input), 0
        tables.journals.edit(task.serial).open.add(number)
    task.mod_revision = ctx.next_revision()
    if lease.progress_due_at_ms:
        note_progress(ctx, task, lease)
        arm(ctx, task)
    return Written(number)


def _end_wait(
    ctx: Context, tables: JournalTables, task: Task, lease: Lease, item: JournalItem
) -> Written:
    """Write the same entry as `coord.core.waits.commands` does for a sleep, or for a signal
    that has arrived. The holder may have read a child's result while the job that sends the signal
    is still due. Then the wait gets a signal of its own, because a fork before it needs one."""
    journal, name = tables.journals.get(task.serial) or _EMPTY, _signal_in(item)
    if (known := journal.waits.get(item.key)) is not None:
        return Written(known, True)
    if (refused := check_room(ctx, tables, task, item.key, b"")) is not None:
        return Written(0, False, refused)
    if name and not child_in_signal(name):
        if journal.signals is None or name not in journal.signals.unread:
            return Written(0, False, invalid("outcome", f"there is no unread signal {name!r}"))
        unshare(ctx, tables.tasks, task, Unshared.SIGNAL)
    task.wait, task.mod_revision = None, ctx.next_revision()
    value: Value = b""
    if journal.signals is not None and name in journal.signals.unread:
        _, value = take_signal(ctx, tables, task, journal.signals.unread[name][0])
    elif name:
        signal = Entry(f"{name}@{ctx.revision}", _TAKEN, value, 0, 0, "", ctx.wall_ms, name)
        add_entry(ctx, tables, task, signal)
    writer = task.token, task.attempt, lease.worker, ctx.wall_ms
    return Written(add_entry(ctx, tables, task, Entry(item.key, item.state, value, *writer, name)))


def _may_begin_again(entry: Entry, item: JournalItem) -> bool:
    return entry.state == _NOT_DONE or (entry.state == _BEGUN and item.repeatable)


def _entry_by(ctx: Context, task: Task, lease: Lease, item: JournalItem) -> Entry:
    token, attempt, worker = task.token, task.attempt, lease.worker
    entry = Entry(item.key, item.state, item.outcome, token, attempt, worker, ctx.wall_ms)
    entry.marks = item.marks
    if item.input:
        entry.input, entry.duration_ms = item.input, item.duration_ms
    return entry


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
    full = check_end(ctx, journal, task, item.outcome)
    if full is not None:
        return Written(0, False, full)
    entry = tables.entries.edit((serial, number))
    entry.state, entry.wall_ms = item.state, ctx.wall_ms
    entry.duration_ms = item.duration_ms if entry.input else 0
    tables.journals.edit(serial).open.remove(number)
    set_outcome(ctx, tables, task, entry, item.outcome)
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


WRITE: Final = CommandSpec(
    WriteJournal,
    _write_journal,
    access=Access("coord.v1.Journal/Write", HOLDS),
    validate=_validate_write,
    settle=_settle_held,
    cost=_write_cost,
    grows=_adds,
    continues=under_way,
    legacy_digest=legacy.write_digest,
    trims=(
        Trim(CHARGES_LEVEL, legacy.without_charges),
        compression_trim("items", "outcome"),
        Trim(INPUTS_LEVEL, legacy.without_inputs, optional=True),
        Trim(MODEL_CALLS_LEVEL, legacy.without_calls, optional=True),
        Trim(MODEL_REQUESTS_LEVEL, legacy.without_requests, optional=True),
        Trim(MARKS_LEVEL, legacy.without_marks, optional=True),
        Trim(ITEMIZED_USES_LEVEL, legacy.without_paid_uses, optional=True),
    ),
)

JOURNAL: Final = Domain(
    "journal",
    tables=make_tables,
    commands=(WRITE, FORK, resolving.RESOLVE, sealing.SEAL),
    rebuild=rebuild,
    sentences={**SENTENCES, **resolving.SENTENCES},
    check=check,
    size=tables_size,
    replies={
        40: ReplyKind(Written),
        41: ReplyKind(JournalWritten, _items_size),
        385: ReplyKind(Recorded),
    },
    chore=Chore(3, has_left_journals, remove_left_journals),
    steps=Steps(mark, check_step),
    value_tables=(ValueTable(entries_of, convert),),
)
