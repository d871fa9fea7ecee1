"""The derived data of journals, after a snapshot is loaded."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.base.values import OWNERLESS, Ref, Value
from coord.core.journal.inputs import count_input, count_sealed_inputs
from coord.core.journal.packing import Packed, header_of
from coord.core.journal.state import (
    APPROVAL,
    Journal,
    JournalTables,
    count_reference,
    index_approval,
)
from coord.core.tasks.accounting import grow_journal
from coord.core.tasks.records import share_sizes
from coord.core.tasks.tables import TaskTables


def rebuild(ctx: Context, tables: JournalTables) -> None:
    """Derive the indexes and the sizes from the rows."""
    tasks, sizes = tables.tasks, dict.fromkeys([serial for serial, _ in tables.storage.rows], 0)
    for (serial, number), entry in tables.storage.rows.items():
        journal = tables.storage.indexes.get(serial)
        if journal is None:
            journal = Journal()
            tables.storage.indexes.put(serial, journal)
        sizes[serial] += entry.size
        journal.count(ctx.limits, entry)
        journal.note(number, entry)
        if journal.approvals:
            index_approval(ctx, tables, serial, journal.approvals, entry)
        if isinstance(entry.outcome, Ref):
            owner = tasks.tasks.get(serial)
            ctx.refs.restored(OWNERLESS if owner is None else owner.queue[0], entry.outcome)
            if owner is not None:
                count_reference(owner, entry.outcome, 1)
        if entry.input:
            _rebuild_input(ctx, tasks, serial, entry.input)
    for serial, packed in tables.storage.sealed.items():
        sizes[serial] = _rebuild_sealed(ctx, tables, serial, packed)
    for serial, size in sizes.items():
        task = tasks.tasks.get(serial)
        if task is None:
            tasks.left_journals.add(serial)
            tasks.left_journals_size += size
        else:
            grow_journal(tasks, task, size)
            share_sizes(task)


def _rebuild_input(ctx: Context, tasks: TaskTables, serial: int, held: Value) -> None:
    task = tasks.tasks.get(serial)
    ctx.refs.restored(OWNERLESS if task is None else task.queue[0], held)
    if task is None:
        tasks.input_sizes.count(held, 1)
    else:
        count_input(tasks, task, held, 1)


def _rebuild_sealed(ctx: Context, tables: JournalTables, serial: int, packed: Packed) -> int:
    """Count a sealed journal and return its size. Only one with approvals has to be decoded."""
    header, task = header_of(packed), tables.tasks.tasks.get(serial)
    tables.storage.saved_bytes += header.saved_bytes
    ctx.refs.add(OWNERLESS if task is None else task.queue[0], header.refs, header.referenced_bytes)
    if task is not None:
        task.journal_refs, task.journal_ref_bytes = header.refs, header.referenced_bytes
        if header.input_bytes:
            tables.tasks.input_sizes.add(serial, task.queue, header.input_bytes)
    count_sealed_inputs(tables.tasks, packed, 1)
    if APPROVAL.encode() in packed.data:
        journal, entries = tables.storage.decoded(serial)
        for entry in entries:
            index_approval(ctx, tables, serial, journal.approvals or {}, entry)
    return header.size
