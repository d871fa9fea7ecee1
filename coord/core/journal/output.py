"""Where a task's durable output is in its journal: see coord.v1.StoredOutput.

The state machine treats these entries like any step. Only their keys are read here."""

from __future__ import annotations

from typing import Final, NamedTuple

from coord.core.journal.queries import journal_of
from coord.core.journal.state import Entry
from coord.core.state import State

OUTPUT_KEY: Final = "output\x1foutput;"
_FIRST_KEY: Final = OUTPUT_KEY + "1;1"
_MAX_DIGITS: Final = 18


class Segment(NamedTuple):
    """An entry with the chunks from number `first` up to the `first` of the next segment."""

    first: int
    entry: Entry


def has_durable_output(state: State, serial: int) -> bool:
    """Return whether a task stores its output."""
    journal = journal_of(state).journals.get(serial)
    return journal is not None and _FIRST_KEY in journal.steps


def output_segments(state: State, serial: int) -> list[Segment]:
    """Return the segments that later ones have not replaced, in order."""
    tables = journal_of(state)
    journal = tables.journals.get(serial)
    found: list[Segment] = []
    if journal is None:
        return found
    for key, number in journal.steps.items():
        first = _first_in(key) if key.startswith(OUTPUT_KEY) else 0
        if first:
            while found and found[-1].first >= first:
                found.pop()
            found.append(Segment(first, tables.entries[serial, number]))
    return found


def _first_in(key: str) -> int:
    """Return the number of the first chunk, or 0 if the key is malformed."""
    digits = key.rpartition(";")[2]
    return int(digits) if digits.isascii() and digits.isdigit() and len(digits) < _MAX_DIGITS else 0
