"""An operator's decision about a run that is parked because its code has changed.

The worker describes the change in a journal entry, the *note*. The state machine cannot read large
outcomes, so the operator's client reads the note and sends what follows from it. The note's number
guards the command against a decision about an outdated note.

An operator who has replayed a run with new code can also keep its outcomes in advance. The command
then carries the *foreseen* note, and adds it to the journal together with the decision.

A dead or cancelled task is retried from one of its steps in the same way: the client writes the
note, and the command adds it together with the decision to rerun.

Discarded entries stay in place, because other entries refer to their numbers. A step or wait
becomes a step under a key that no call has. A signal keeps its ID, so that a second delivery of an
old approval cannot approve the new content."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Mapping
from typing import Final

from coord.common.advice import cited
from coord.common.journal_keys import (
    FETCH,
    FORESEEN_NOTE_KEY,
    OBSERVED,
    PARKED_KEY,
    RESOLVED_KEY,
    RESTART_KEY,
    RETRY_NOTE_KEY,
    discarded_key,
)
from coord.common.records import dataclass
from coord.core.base.access import Access
from coord.core.base.bounds import MAX_TOKEN, check_range, check_utf8_size, invalid, validate_name
from coord.core.base.context import Context
from coord.core.base.journal_blocks import block_begun_by
from coord.core.base.levels import FORESEEN_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.request import Done
from coord.core.base.sentences import Case, Sentence, Values
from coord.core.domain import CommandSpec, Trim, under_way
from coord.core.journal.queries import journal_of, unsealing_us
from coord.core.journal.state import (
    ENTRY_US,
    Entry,
    EntryState,
    Journal,
    JournalTables,
    add_entry,
    check_room,
    set_outcome,
    unlist_request,
)
from coord.core.locks.of_runs import end_block
from coord.core.state import State
from coord.core.tasks.accounting import grow_journal
from coord.core.tasks.attempts.leases import settle_task
from coord.core.tasks.boards import BOARD_SIGNAL
from coord.core.tasks.commands.shared import MANAGES_TASK, task_id_in
from coord.core.tasks.errors import task_not_found
from coord.core.tasks.family import TASK_SIGNAL, WORKFLOW_SIGNAL
from coord.core.tasks.lifecycle.readmitting import check_readmission, readmit
from coord.core.tasks.mail import MAILBOX, REPLY
from coord.core.tasks.parking import has_changed, parked_reason
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.states import CANCELLED, DEAD
from coord.core.tasks.versioning import offer_again

_KEEP: Final = b'"keep"'
_RERUN: Final = b'"rerun"'
_STEP: Final = int(EntryState.STEP)
_SIGNAL: Final = int(EntryState.SIGNAL)
_TAKEN: Final = int(EntryState.TAKEN)
_WAITED: Final = int(EntryState.WAITED)
_DISCARDABLE: Final = frozenset({_STEP, _WAITED, int(EntryState.TIMED_OUT)})
# The cluster delivers these once, so a run that discarded one would lose it or wait forever.
_DELIVERED_ONCE: Final = (TASK_SIGNAL, WORKFLOW_SIGNAL, MAILBOX, REPLY, BOARD_SIGNAL)
_TEXTS: Final = {
    "state": "it is not parked; {explain} shows its state",
    "payload": "it is parked because its payload does not fit the handler; roll back, or deploy a"
    " handler that accepts the payload",
    "no_note": "its worker could not record what has changed; roll back, or cancel the task",
    "outdated": "a worker has parked it for another change since the preview; review it again",
    "finished": "it has finished since the preview",
    "moved": "it has restarted or was rerun since the preview; check it again",
    "retried": "it was retried since the preview; check it again",
    "tried": "a worker is trying to continue it; check it again in a moment",
    "not_started": "it is a fork that has not started; resolve it once a worker has parked it",
}


@dataclass(slots=True)
class ResolveTask:
    """Let a parked run continue with its recorded outcomes or, with `rerun`, without the entries
    in `discard` and the `signals` that it has not observed. With `foreseen`, the run need not be
    parked; `journal_length` and `restart_token` identify the journal that this note describes. With
    `ended_revision`, the task is dead or cancelled since that revision, and is retried."""

    task_id: str
    note: int
    rerun: bool = False
    discard: tuple[int, ...] = ()
    signals: tuple[str, ...] = ()
    foreseen: str = ""
    journal_length: int = 0
    restart_token: int = 0
    ended_revision: int = 0


def _without_foreseen(command: ResolveTask) -> None:
    command.foreseen, command.journal_length, command.restart_token = "", 0, 0
    command.ended_revision = 0


def _is_foreseen(command: ResolveTask) -> bool:
    return bool(command.foreseen)


def _validate_foreseen(command: ResolveTask) -> Rejected | None:
    if not command.foreseen:
        if command.journal_length or command.restart_token:
            return invalid("foreseen", "journal_length and restart_token require foreseen")
        if command.ended_revision:
            return invalid("foreseen", "ended_revision requires foreseen")
        return None
    if command.ended_revision and not command.rerun:
        return invalid("rerun", "ended_revision requires rerun")
    if command.note or (command.rerun and not command.ended_revision):
        return invalid("foreseen", "foreseen cannot be combined with note or rerun")
    if not (command.foreseen.startswith("{") and command.foreseen.endswith("}")):
        return invalid("foreseen", "foreseen must be a JSON object")
    return (
        check_utf8_size("foreseen", command.foreseen, LIMITS.max_payload_bytes)
        or check_range("journal_length", command.journal_length, 0, MAX_TOKEN)
        or check_range("restart_token", command.restart_token, 0, MAX_TOKEN)
        or check_range("ended_revision", command.ended_revision, 0, MAX_TOKEN)
    )


def _validate(command: ResolveTask, level: int) -> Rejected | None:
    if not command.rerun and (command.discard or command.signals):
        return invalid("rerun", "discard and signals require rerun")
    for name in command.signals:
        if refused := validate_name("signals", name):
            return refused
        if name.startswith(_DELIVERED_ONCE):
            return invalid("signals", f"signal {name!a} cannot be discarded: it is sent only once")
    return (
        validate_name("task_id", command.task_id)
        or check_range("note", command.note, 0, MAX_TOKEN)
        or _validate_foreseen(command)
    )


def _cost(state: State, namespace: str, command: ResolveTask) -> int:
    journal = journal_of(state).journals.get(serial_of(command.task_id))
    cost = ENTRY_US * (2 + len(command.discard)) + (0 if journal is None else journal.last)
    return cost + (unsealing_us(state, [command.task_id]) if command.foreseen else 0)


def _settle(ctx: Context, tables: JournalTables, command: ResolveTask) -> None:
    settle_task(ctx, tables.tasks, serial_of(command.task_id))


def _resolve(ctx: Context, tables: JournalTables, command: ResolveTask) -> Rejected | Done:
    task = tables.tasks.task_here(ctx, command.task_id)
    if task is None:
        return task_not_found(command.task_id)
    journal = tables.journals.get(task.serial) or Journal()
    if command.ended_revision:
        return _retry_from(ctx, tables, task, command)
    if command.foreseen:
        return _keep_in_advance(ctx, tables, task, journal, command)
    if why := _obstacle(task, journal, command.note):
        return _unresolvable(task, why)
    if refused := _check_discards(tables, task, command):
        return refused
    task = tables.tasks.tasks.edit(task.serial)
    if command.rerun:
        _discard(ctx, tables, task, command, command.note)
        task.wait = None
    # There is at most one decision for each note, so even a full journal takes it.
    key, decision = f"{RESOLVED_KEY}{command.note}", _RERUN if command.rerun else _KEEP
    add_entry(ctx, tables, task, Entry(key, _STEP, decision, 0, 0, "", ctx.wall_ms))
    offer_again(ctx, tables.tasks, task)
    return Done(task.mod_revision)


def _retry_from(
    ctx: Context, tables: JournalTables, task: Task, command: ResolveTask
) -> Rejected | Done:
    """Discard entries of a finished task, and retry it. One that can only run again with its
    workflow stays as it is, and the client resumes that."""
    if task.state not in {DEAD, CANCELLED} or task.mod_revision != command.ended_revision:
        return _unresolvable(task, "retried")
    obstacle = check_readmission(tables.tasks, task, ctx.level)
    if obstacle is not None and (task.flow is None or obstacle.reason is Reason.TASK_CLEANED_UP):
        return obstacle
    journal, note = tables.journals.get(task.serial) or Journal(), command.foreseen.encode()
    number = journal.last + 1
    key = f"{RETRY_NOTE_KEY}{number}"
    if not command.discard:
        return invalid("discard", "ended_revision requires an entry to discard")
    if task.token < task.serial:
        return _unresolvable(task, "not_started")
    refused = _check_discards(tables, task, command) or check_room(ctx, tables, task, key, note)
    if refused is not None:
        return refused
    task = tables.tasks.tasks.edit(task.serial)
    _discard(ctx, tables, task, command, number)
    add_entry(ctx, tables, task, Entry(key, _STEP, note, task.token, 0, "", ctx.wall_ms))
    decision = Entry(f"{RESOLVED_KEY}{number}", _STEP, _RERUN, 0, 0, "", ctx.wall_ms)
    add_entry(ctx, tables, task, decision)
    if obstacle is None:
        readmit(ctx, tables.tasks, task)
    return Done(ctx.next_revision())


def _check_discards(tables: JournalTables, task: Task, command: ResolveTask) -> Rejected | None:
    for number in command.discard:
        if not _is_discardable(tables.entries.get((task.serial, number))):
            return invalid("discard", f"entry {number} is not a step or wait that can run again")
    return None


def _unresolvable(task: Task, why: str) -> Rejected:
    return refuse(Reason.TASK_NOT_RESOLVABLE, ("task_id", task.task_id), ("why", why))


def _open_note(journal: Journal) -> int:
    """Return the number of the latest note if it has no decision, and 0 otherwise."""
    notes = [number for key, number in journal.steps.items() if key.startswith(PARKED_KEY)]
    return max(notes) if notes and f"{RESOLVED_KEY}{max(notes)}" not in journal.steps else 0


def _obstacle(task: Task, journal: Journal, note: int) -> str:
    if not has_changed(task):
        return "payload" if parked_reason(task) else "state"
    if not (latest := _open_note(journal)):
        return "no_note"
    return "" if note == latest else "outdated"


def _keep_in_advance(
    ctx: Context, tables: JournalTables, task: Task, journal: Journal, command: ResolveTask
) -> Rejected | Done:
    """Add the entries that parking and resolving would have left. The task keeps its state, its
    lease and its wait, unless it is already parked."""
    if why := _obstacle_in_advance(tables, task, journal, command):
        return _unresolvable(task, why)
    number, note = journal.last + 1, command.foreseen.encode()
    key = f"{FORESEEN_NOTE_KEY}{number}"
    if refused := check_room(ctx, tables, task, key, note):
        return refused
    task = tables.tasks.tasks.edit(task.serial)
    # Replays ignore notes with the tokens of other tasks, which forks copy.
    add_entry(ctx, tables, task, Entry(key, _STEP, note, task.token, 0, "", ctx.wall_ms))
    decision = Entry(f"{RESOLVED_KEY}{number}", _STEP, _KEEP, 0, 0, "", ctx.wall_ms)
    add_entry(ctx, tables, task, decision)
    if has_changed(task) and task.lease is None:
        offer_again(ctx, tables.tasks, task)
    else:
        task.mod_revision = ctx.next_revision()
    return Done(task.mod_revision)


def _obstacle_in_advance(
    tables: JournalTables, task: Task, journal: Journal, command: ResolveTask
) -> str:
    """A note stays valid while the journal only grows, because it refers to entries by number."""
    if task.finished:
        return "finished"
    if task.token < task.serial:
        return "not_started"
    restart = tables.entries.get((task.serial, journal.steps.get(RESTART_KEY, 0)))
    token = 0 if restart is None else restart.token
    if token != command.restart_token or journal.last < command.journal_length:
        return "moved"
    for number in range(command.journal_length + 1, journal.last + 1):
        entry = tables.entries[task.serial, number]
        if entry.key.startswith(RESOLVED_KEY) and entry.outcome != _KEEP:
            return "moved"
    # That worker may park the run again without a new note, which would leave nothing to resolve.
    return "tried" if task.lease is not None and _open_note(journal) else ""


def _is_discardable(entry: Entry | None) -> bool:
    return (
        entry is not None
        and entry.state in _DISCARDABLE
        and not entry.key.startswith((RESTART_KEY, PARKED_KEY, RESOLVED_KEY))
        and not entry.key.endswith((FETCH, *OBSERVED))
        and not entry.signal.startswith(_DELIVERED_ONCE)
    )


def _discard(
    ctx: Context, tables: JournalTables, task: Task, command: ResolveTask, note: int
) -> None:
    """Discard the entries, each wait together with the signal that it took: forks and restarts
    pair the two by their order."""
    journal = tables.journals.edit(task.serial)
    numbers, names = set(command.discard), set(command.signals)
    taken: dict[str, deque[int]] = {}
    for number in range(1, journal.last + 1):
        entry = tables.entries[task.serial, number]
        if entry.state == _TAKEN:
            taken.setdefault(entry.signal, deque()).append(number)
        elif entry.state == _SIGNAL and entry.signal in names:
            numbers.add(number)
        elif entry.state == _WAITED:
            signal = [taken[entry.signal].popleft()] if taken.get(entry.signal) else []
            if number in numbers or (number > note and entry.signal in names):
                numbers.update([number, *signal])
    # An approval is decided only once, so a request that stays keeps its decision.
    requests = journal.approvals or {}
    kept = {name: number for name, number in requests.items() if number not in numbers}
    journal.approvals = kept or None
    for number in sorted(numbers):
        entry = tables.entries[task.serial, number]
        if not entry.is_discarded and entry.signal not in kept:
            _discard_entry(ctx, tables, task, journal, number)
    if journal.signals is not None:
        for name in command.signals:
            if name not in kept:
                journal.signals.unread.pop(name, None)


def _discard_entry(
    ctx: Context, tables: JournalTables, task: Task, journal: Journal, number: int
) -> None:
    entry = tables.entries.edit((task.serial, number))
    unlist_request(tables, (task.serial, number))
    if block := block_begun_by(entry):
        end_block(ctx, tables.tasks.locks, (task.serial, block))
    is_signal = entry.state in {_SIGNAL, _TAKEN}
    if is_signal:
        set_outcome(ctx, tables, task, entry, b"")
    size = entry.size
    if is_signal:
        kind, entry.state = "signal", _TAKEN
    else:
        kind, index = ("step", journal.steps) if entry.state == _STEP else ("wait", journal.waits)
        index.pop(entry.key, None)
        entry.key, entry.state = discarded_key(entry.key, number), _STEP
        journal.steps[entry.key] = max(number, journal.steps.get(entry.key, 0))
    entry.signal, entry.detail = "", json.dumps({"discarded": kind, "signal": entry.signal})
    grow_journal(tables.tasks, task, entry.size - size)


def _subject(command: ResolveTask) -> str:
    return f"{task_id_in(command)} ({'rerun' if command.rerun else 'keep'})"


def _refusal_text(values: Values) -> str:
    task_id = values["task_id"]
    why = _TEXTS[values["why"]].format(explain=cited("coord task explain", task_id))
    return f"task {task_id} cannot be resolved: {why}"


SENTENCES: Final[Mapping[Case, Sentence]] = {Reason.TASK_NOT_RESOLVABLE: _refusal_text}

RESOLVE: Final = CommandSpec(
    ResolveTask,
    _resolve,
    access=Access("coord.v1.Journal/Resolve", MANAGES_TASK, _subject),
    validate=_validate,
    settle=_settle,
    cost=_cost,
    grows=_is_foreseen,
    continues=under_way,
    trims=(Trim(FORESEEN_LEVEL, _without_foreseen),),
)
