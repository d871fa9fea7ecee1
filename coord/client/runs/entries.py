"""Journal entries as the calls that a handler's author would recognize. This is not public API."""

from __future__ import annotations

import re
from typing import Final

from coord.client.journal_types import JournalEntry, JournalState, is_aside, is_discarded
from coord.common.journal_keys import is_unnamed_step, note_in

_ARGUMENTS_HASH: Final = re.compile(r":[\w-]{8,}(?=(#\d+)?$)")
_OF_ADAPTER: Final = re.compile(r"(.+?)(?:\[[^]]+\])?#\d+@[0-9a-f]{12}")
_BOOKKEEPING: Final = re.compile(
    r"child (t\d+(-[0-9a-f]{32})?|[0-9a-f]{24,}) [a-z]+ \d+"
    r"|(child \S+|agent_run|begin_graph):[\w-]{8,}(#\d+)?"
    r"|needs_approval:.*@[0-9a-f]{12}|\$reply:\d+:arrived|board\..* look \d+"
)
_SIGNALS: Final = (JournalState.SIGNAL, JournalState.SIGNAL_TAKEN)

SHOWN_NOTES: Final = (
    "",
    "failed",
    "cancelled",
    "parked",
    "resolved",
    "discarded",
    "fetch",
    "observed",
)
"""Entries with any other `note_of` are only for a replay."""


def note_of(entry: JournalEntry) -> str:
    """Return what an entry says about a call, such as "failed"; empty if it is the outcome."""
    return note_in(entry.hint)


def name_of(entry: JournalEntry) -> str:
    """Return the key of an entry without its note and the hash of its arguments."""
    if entry.state in _SIGNALS and not is_discarded(entry):
        return entry.signal
    name = entry.key.removesuffix(f" ({note_of(entry)})")
    is_hashed = is_discarded(entry) or is_unnamed_step(entry.hint)
    return _ARGUMENTS_HASH.sub("", name) if is_hashed else name


def adapter_call(name: str) -> str:
    """Return the call in the `name_of` an entry that a framework's adapter wrote, or else ""."""
    return found[1] if (found := _OF_ADAPTER.fullmatch(name)) else ""


def call_name(entry: JournalEntry) -> str:
    """Return a short name for the call that an entry belongs to."""
    if entry.signal.startswith("$approval:"):
        return f"approval {entry.signal.split(':', 2)[-1]}"
    return adapter_call(name := name_of(entry)) or name


def is_internal(entry: JournalEntry) -> bool:
    """Return whether an entry is the SDK's bookkeeping, and not a call of the handler."""
    if entry.state in _SIGNALS and not is_discarded(entry):  # a wait shows the one that it took
        return entry.state is JournalState.SIGNAL_TAKEN or entry.signal.startswith("$")
    is_note = note_of(entry) not in SHOWN_NOTES or is_aside(entry)
    return is_note or bool(_BOOKKEEPING.fullmatch(entry.key.removesuffix(" (failed)")))
