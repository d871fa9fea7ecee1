"""The types of journals that users of the client see."""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum
from typing import Any, Final, NamedTuple

from coord.client.scheduling_types import Charges
from coord.client.transport.errors import CoordError

HINT_MARK: Final = "\x1f"
"""Separates the key of an entry from the hint that a worker stores with it."""

JOURNAL_FORMAT: Final = 2
"""The newest journal format that this client reads: see `coord.v1.ClaimRequest`."""


class JournalState(IntEnum):
    """What an entry of a journal says."""

    UNKNOWN = 0
    STEP = 1
    """A step has returned the outcome."""
    EFFECT_BEGUN = 2
    """An effect was begun, and nobody has said how it ended: it may have happened or not."""
    EFFECT_DONE = 3
    """An effect has happened, with the outcome."""
    EFFECT_NOT_DONE = 4
    """An effect certainly did not happen. It may be begun again."""
    SIGNAL = 5
    """A signal has come, and no wait has taken it. Its key is its id."""
    SIGNAL_TAKEN = 6
    """A signal has come, and a wait has taken it, with its value."""
    WAITED = 7
    """A wait has ended with a signal. The outcome is its value."""
    TIMED_OUT = 8
    """A wait has ended because its time was over."""

    @classmethod
    def _missing_(cls, value: object) -> JournalState:
        return cls.UNKNOWN  # a newer node may know more states than this client


class JournalEntry(NamedTuple):
    """An entry in the journal of a task: a step, an effect, a wait or a signal. `number` is its
    place, from 1. `outcome_bytes` is the size of the outcome, also where that was left out.
    `signal` is the name of the signal that the entry is about. A worker uses `hint` to tell calls
    with the same key apart."""

    number: int
    state: JournalState
    key: str
    outcome: bytes
    outcome_bytes: int
    fencing_token: int  # of whoever wrote the entry
    attempt: int
    worker: str
    written_unix_ms: int
    signal: str = ""
    hint: str = ""

    @property
    def stored_key(self) -> str:
        """The key as it was written: with the hint, if there is one."""
        return f"{self.key}{HINT_MARK}{self.hint}" if self.hint else self.key


def split_key(stored_key: str) -> tuple[str, str]:
    """Return the key and the hint of a stored key."""
    key, mark, hint = stored_key.rpartition(HINT_MARK)
    return (key, hint) if mark and ";" in hint else (stored_key, "")


class JournalWrite(NamedTuple):
    """An entry to write: a step, or the beginning or end of an effect. An effect that is
    `repeatable` may begin again if its outcome is unknown."""

    state: JournalState
    key: str
    outcome: bytes = b""
    repeatable: bool = False
    charges: Charges | None = None  # reported with the entry, as by `Limits.charge`


class JournalResult(NamedTuple):
    """The result of a `JournalWrite`. It was written if both fields are None. `known` is the entry
    that the journal already had under the key."""

    known: JournalEntry | None
    error: CoordError | None


class Handover(NamedTuple):
    """What earlier holders of a task have left: who had it last (`attempt` 0: not known), why that
    attempt ended, and the end of the journal. `open_effects` are effects that were begun, before
    those entries, and not ended. `wait_key` is the wait that suspended the task, if the journal has
    no outcome for it yet, and `wait_deadline_ms` is its deadline in cluster time (0: none)."""

    worker: str
    attempt: int
    reason: str
    ended_unix_ms: int
    journal_length: int
    journal: tuple[JournalEntry, ...]
    open_effects: tuple[JournalEntry, ...]
    wait_key: str = ""
    wait_deadline_ms: int = 0


def summary_of(failure: Mapping[str, Any]) -> str:
    """Return the recorded exception of a step or effect as one line: `OSError: disk full`."""
    kind, message = failure["types"][0].rpartition(":")[2], failure["message"].partition("\n")[0]
    return f"{kind}: {message}" if message else str(kind)
