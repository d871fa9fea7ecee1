"""Where a task's durable output is in its journal: see coord.v1.StoredOutput.

The state machine treats these entries like any step, except that the newest ones survive a restart.
Only their keys are read here."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from coord.common.journal_keys import (
    FIRST_OUTPUT_KEY,
    OUTPUT_KEY,
    RESTARTED_OUTPUT_KEY,
    first_chunk_in,
)
from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.values import size_of
from coord.core.journal.queries import journal_of
from coord.core.journal.state import Entry, EntryState, JournalTables
from coord.core.state import State
from coord.core.tasks.records import Task

_KEPT_SEGMENTS: Final = 128
_KEPT_BYTES: Final = 1024 * 1024


class Segment(NamedTuple):
    """An entry with the chunks from number `first` up to the `first` of the next segment."""

    first: int
    entry: Entry


def has_durable_output(state: State, serial: int) -> bool:
    """Return whether a task stores its output."""
    journal = journal_of(state).journals.get(serial)
    return journal is not None and (
        FIRST_OUTPUT_KEY in journal.steps or RESTARTED_OUTPUT_KEY in journal.steps
    )


def output_segments(tables: JournalTables, serial: int) -> list[Segment]:
    """Return the segments that later ones have not replaced, in order."""
    journal = tables.journals.get(serial)
    found: list[Segment] = []
    if journal is None:
        return found
    for key, number in journal.steps.items():
        first = first_chunk_in(key) if key.startswith(OUTPUT_KEY) else 0
        if first:
            while found and found[-1].first >= first:
                found.pop()
            found.append(Segment(first, tables.entries[serial, number]))
    return found


def output_after_restart(ctx: Context, tables: JournalTables, task: Task) -> list[Entry]:
    """Return the entries with which the journal of a restarting task begins again: a marker, which
    makes the output of its token and all earlier ones final, and the newest segments."""
    kept: list[Entry] = []
    size = 0
    for _, entry in reversed(output_segments(tables, task.serial)):
        size += size_of(entry.outcome)
        if len(kept) == _KEPT_SEGMENTS or (kept and size > _KEPT_BYTES):
            break
        kept.append(replace(entry))
    if not kept:
        return kept
    marker = Entry(
        RESTARTED_OUTPUT_KEY, int(EntryState.STEP), b"", task.token, task.attempt, "", ctx.wall_ms
    )
    return [marker, *reversed(kept)]
