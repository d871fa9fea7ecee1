"""Invariants of journals."""

from __future__ import annotations

from typing import Final
from zlib import crc32

from coord.common.journal_keys import RESTART_KEY
from coord.core.base.invariants import invariant
from coord.core.base.levels import JOURNALS_LEVEL
from coord.core.base.values import Ref, crc_of, size_of
from coord.core.journal.packing import header_of
from coord.core.journal.state import (
    Entry,
    EntryId,
    EntryState,
    Journal,
    JournalTables,
    Signals,
    saved_bytes,
)
from coord.core.state import State
from coord.core.tasks.input_sizes import InputSizes


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
    tables: JournalTables = state.parts["journal"]
    found: dict[int, list[tuple[int, Entry]]] = {}
    for (serial, number), entry in tables.entries.items():
        found.setdefault(serial, []).append((number, entry))
    _check_sealed(tables)
    _check_inputs(state, found)
    left = 0
    for serial, entries in found.items():
        size = sum(entry.size for _, entry in entries)
        task = state.tasks.get(serial)
        if task is None:
            left += size
            invariant(serial in state.task_tables.left_journals, "a journal has its task", serial)
            continue
        invariant(task.journal_size == size, "bytes of a journal", (task.task_id, size))
        values = [value for _, entry in entries for value in (entry.outcome, entry.input)]
        sizes = [value.size for value in values if isinstance(value, Ref)]
        counted = (task.journal_refs, task.journal_ref_bytes) == (len(sizes), sum(sizes))
        invariant(counted, "references of a journal", (task.task_id, task.journal_refs))
        saved = sum([saved_bytes(state.limits, entry.outcome) for _, entry in entries])
        invariant(tables.journals[serial].saved == saved, "bytes that references save", serial)
        newest = max(entry.token for _, entry in entries)
        invariant(newest <= task.token, "entries are those of past holders", task.task_id)
        _check_index(tables.journals[serial], entries)
    invariant(state.task_tables.left_journals_size == left, "bytes of left journals", left)
    for serial, task in state.tasks.items():
        invariant(serial in found or not task.journal_size, "a journal has its entries", serial)
    if state.level < JOURNALS_LEVEL:
        new = any(task.last_attempt is not None for task in state.tasks.values())
        invariant(not found and not new, "journals and handovers need their level", len(found))


def _check_inputs(state: State, found: dict[int, list[tuple[int, Entry]]]) -> None:
    wanted = InputSizes()
    for serial, entries in found.items():
        size, task = sum([size_of(entry.input) for _, entry in entries]), state.tasks.get(serial)
        for _, entry in entries:
            wanted.count(entry.input, 1)
        if task is not None and size:
            wanted.add(serial, task.queue, size)
    counted = _totals_of(state.task_tables.input_sizes)
    invariant(counted == _totals_of(wanted), "bytes of inputs", counted)


def _totals_of(sizes: InputSizes) -> tuple[object, ...]:
    tasks, queues = dict(sizes.by_task.items()), dict(sizes.by_queue.items())
    return sizes.total, sizes.on_disk, sizes.refs, tasks, queues, dict(sizes.by_namespace.items())


def _check_sealed(tables: JournalTables) -> None:
    storage, saved = tables.storage, 0
    for serial, packed in storage.sealed.items():
        has_rows = serial in storage.indexes or (serial, 1) in storage.rows
        invariant(not has_rows, "a sealed journal has no other rows", serial)
        header, entries = header_of(packed), tables.entries.of(serial)
        totals = (len(entries), sum([entry.size for entry in entries]))
        invariant((header.length, header.size) == totals, "totals of a sealed journal", serial)
        saved += header.saved_bytes
    invariant(storage.saved_bytes == saved, "bytes that sealing saves", saved)


def _check_index(journal: Journal, entries: list[tuple[int, Entry]]) -> None:
    numbers = [number for number, _ in entries]
    invariant(numbers == list(range(1, journal.last + 1)), "entries are numbered", numbers)
    wanted = Journal()
    for number, entry in entries:
        wanted.note(number, entry)
    invariant(_index_of(journal) == _index_of(wanted), "index of a journal", _index_of(journal))


def _index_of(journal: Journal) -> tuple[object, ...]:
    signals = journal.signals or Signals()
    unread = {name: list(numbers) for name, numbers in signals.unread.items()}
    steps, effects, waits = journal.steps, journal.effects, journal.waits
    return steps, effects, journal.open, waits, signals.by_id, unread


_OUTCOMES: Final = frozenset(
    {EntryState.STEP, EntryState.DONE, EntryState.WAITED, EntryState.TIMED_OUT}
)

Marks = dict[EntryId, tuple[int, str, int, int]]
"""The state, the key and the outcome of each entry, and the token of its task's last restart."""


def mark(state: State) -> Marks:
    """Return the marks of a state."""
    tables: JournalTables = state.parts["journal"]
    restarts = {
        at[0]: one.token
        for at, one in tables.entries.items()
        if at[1] == 1 and one.key == RESTART_KEY
    }
    return {
        at: (
            one.state,
            one.key,
            crc_of(one.outcome, crc32(one.signal.encode())),
            restarts.get(at[0], 0),
        )
        for at, one in tables.entries.items()
        if not one.is_discarded
    }


def check_step(before: Marks, after: Marks) -> None:
    """Raise InvariantViolation if something that was recorded has changed."""
    for at, was in before.items():
        if at in after and was[0] in _OUTCOMES and after[at][3] == was[3]:
            invariant(after[at] == was, "a recorded outcome stays", (at, was, after[at]))
