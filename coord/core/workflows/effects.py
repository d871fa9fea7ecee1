"""What tasks have done to the world outside, as their journals say: see `coord.core.journal`."""

from __future__ import annotations

from enum import IntEnum

from coord.core.journal.state import EntryState
from coord.core.tasks.states import COMPLETED
from coord.core.workflows.tables import FlowTables


class Trace(IntEnum):
    """What there is to undo of a task."""

    NOTHING = 0
    SOMETHING = 1
    UNKNOWN = 2  # an effect was begun, and nobody knows whether it has happened


def trace_of(tables: FlowTables, serial: int) -> Trace:
    """Return what a task has left that a compensation is to undo: its result, or effects."""
    journal, task = tables.journals.journals.get(serial), tables.tasks.tasks.get(serial)
    if task is None:
        return Trace.NOTHING
    if journal is not None and journal.open:
        return Trace.UNKNOWN
    if task.state is COMPLETED:
        return Trace.SOMETHING
    entries = tables.journals.entries
    for number in () if journal is None else journal.effects.values():
        if entries[serial, number].state == EntryState.DONE:
            return Trace.SOMETHING
    return Trace.NOTHING
