"""Types for task journals."""

from __future__ import annotations

import json
from collections.abc import Mapping
from enum import IntEnum
from typing import Any, Final, NamedTuple

from coord.client import legacy_notes
from coord.client.scheduling_types import Charges
from coord.client.transport.errors import CoordError
from coord.common.journal_keys import (
    ASIDE_KEY,
    HINT_MARK,
    OBSERVED_HINT,
)

ACTED_ON: Final = "acted on "
"""In a list of dropped failures, this precedes the ID of a child that a retry leaves failed."""

LOCK_SIGNAL: Final = "$lock:"
"""Followed by the number of a `ctx.lock` block, this is the signal of its request and its wait."""

JOURNAL_FORMAT: Final = 7
"""The newest journal format that this client reads: see `coord.v1.ClaimRequest`."""


class JournalState(IntEnum):
    """The kind and state of a journal entry."""

    UNKNOWN = 0
    STEP = 1
    """A step finished with the recorded outcome."""
    EFFECT_BEGUN = 2
    """A side effect began, but no outcome was recorded. It may or may not have happened."""
    EFFECT_DONE = 3
    """A side effect happened, with the recorded outcome."""
    EFFECT_NOT_DONE = 4
    """A side effect definitely did not happen, and can be begun again."""
    SIGNAL = 5
    """A signal arrived and has not been consumed. The key is the signal's ID."""
    SIGNAL_TAKEN = 6
    """A signal arrived, and a wait consumed it and its value."""
    WAITED = 7
    """A wait ended with a signal, whose value is the outcome."""
    TIMED_OUT = 8
    """A wait timed out."""

    @classmethod
    def _missing_(cls, value: object) -> JournalState:
        return cls.UNKNOWN  # a newer node may know more states than this client


class JournalEntry(NamedTuple):
    """An entry in a task's journal: a step, side effect, wait or signal. `number` is its position,
    starting at 1. `outcome_bytes` is the size of the outcome, even if the outcome was omitted.
    `signal` is the name of the related signal. Workers use `hint` to distinguish calls with the
    same key, and `marks` to check a replay. `detail` is what a command has recorded besides the
    outcome, as JSON.

    If the agent records inputs, `input` has the encoded arguments unless the outcome was omitted,
    `input_bytes` is their size, and `duration_ms` is how long the call ran."""

    number: int
    state: JournalState
    key: str
    outcome: bytes
    outcome_bytes: int
    fencing_token: int  # of the lease that wrote the entry
    attempt: int
    worker: str
    written_unix_ms: int
    signal: str = ""
    hint: str = ""
    detail: str = ""
    input: bytes = b""
    input_bytes: int = 0
    duration_ms: int = 0
    marks: str = ""

    @property
    def stored_key(self) -> str:
        """The key as stored, including the hint if there is one."""
        return f"{self.key}{HINT_MARK}{self.hint}" if self.hint else self.key


def is_discarded(entry: JournalEntry) -> bool:
    """Return whether an operator has discarded the entry, so that a replay must ignore it."""
    return entry.detail.startswith('{"discarded":')


def is_aside(entry: JournalEntry) -> bool:
    """Return whether an entry is an aside. The key of an observed call ends with `@TOKEN`."""
    is_marked = entry.hint == OBSERVED_HINT and entry.key.startswith(ASIDE_KEY)
    return is_marked and entry.key.rpartition(" ")[2].isdigit()


def discarded_as(entry: JournalEntry) -> tuple[str, str]:
    """Return what a discarded entry was ("step", "wait" or "signal"), and its signal's name."""
    fields = json.loads(entry.detail)
    return fields["discarded"], fields["signal"]


class JournalWrite(NamedTuple):
    """An entry to write: a step, or the beginning or end of a side effect. A `repeatable` effect
    may begin again if its outcome is unknown."""

    state: JournalState
    key: str
    outcome: bytes = b""
    repeatable: bool = False
    charges: Charges | None = None  # reported with the entry, as in `Limits.charge`
    input: bytes = b""  # see `JournalEntry`
    duration_ms: int = 0
    marks: str = ""


class JournalCall(NamedTuple):
    """Makes a command a durable call of a task: it takes effect once, and writes the journal entry
    `key` in the same step."""

    task_id: str
    fencing_token: int
    key: str


class JournalResult(NamedTuple):
    """The result of a `JournalWrite`. The entry was written if both fields are None. `known` is the
    existing entry with the same key, if any."""

    known: JournalEntry | None
    error: CoordError | None


class Handover(NamedTuple):
    """Context from a task's earlier attempts: the last worker (`attempt` is 0 if unknown), why its
    attempt ended, and the most recent journal entries.

    `open_effects` are older side effects that were begun but never ended. `wait_key` identifies the
    wait that suspended the task, if it has no recorded outcome yet. `wait_deadline_ms` is that
    wait's deadline in cluster time, or 0 if it has none. `locks` pairs each `ctx.lock` block that
    holds its lock with its fencing token, and each one that waits with 0.
    """

    worker: str
    attempt: int
    reason: str
    ended_unix_ms: int
    journal_length: int
    journal: tuple[JournalEntry, ...]
    open_effects: tuple[JournalEntry, ...]
    wait_key: str = ""
    wait_deadline_ms: int = 0
    locks: tuple[tuple[int, int], ...] = ()


class LostKeyHandover(Handover):
    """The handover of a task whose exclusive concurrency key another task has taken, under the
    fencing token `key_lost_at`. A new field would break the programs that unpack a handover."""

    key_lost_at: int

    @classmethod
    def of(cls, left: Handover, key_lost_at: int) -> LostKeyHandover:
        """Return a copy of `left` with this token."""
        copy = cls(*left)
        copy.key_lost_at = key_lost_at
        return copy

    def _replace(self, **fields: Any) -> LostKeyHandover:
        return self.of(super()._replace(**fields), self.key_lost_at)

    __replace__ = _replace  # for `copy.replace`


class RunChange(NamedTuple):
    """Why a run is parked after a change of its code, and what `Tasks.resolve` does with it. `note`
    is the number of the journal entry that describes the change. Entries come without outcomes.

    With `keep`, each new call in `pairs` gets the outcome of its entry, and the steps in `later` go
    to further changed calls of the same functions, in order. With either decision, a repeatable
    effect that has not succeeded runs with its new arguments.

    With `rerun`, the steps and waits in `discards` run again, and unread `signals` of these names
    are discarded. `passes` are the effects, messages and children after the change: they are not
    undone, and a call whose arguments now differ can happen a second time. `rejections` are the
    negative decisions on the approvals that a rerun discards.

    `cause` is the code for `reason`, as in `Task.return_cause`. If a call has other data than it
    was recorded with, `differs_from` is the number of that entry.
    """

    task_id: str
    note: int
    reason: str
    pairs: tuple[tuple[str, JournalEntry], ...]
    later: tuple[JournalEntry, ...]
    discards: tuple[JournalEntry, ...]
    signals: tuple[str, ...]
    passes: tuple[JournalEntry, ...]
    rejections: tuple[JournalEntry, ...] = ()

    # These are no items of the tuple, because programs unpack it. `CodedChange` overrides them.
    @property
    def cause(self) -> str:
        """The code for `reason`."""
        return str(legacy_notes.cause_in(self.reason))

    @property
    def differs_from(self) -> int:
        """The entry that recorded other data than a call has now, or 0."""
        return legacy_notes.entry_with_other_data(self.reason)


class CodedChange(RunChange):
    """A change whose worker has recorded the codes, so they need not be derived from `reason`."""

    cause: str = ""
    differs_from: int = 0

    @classmethod
    def of(cls, change: RunChange, cause: str, differs_from: int) -> CodedChange:
        """Return a copy of `change` with these codes."""
        coded = cls(*change)
        vars(coded).update(cause=cause, differs_from=differs_from)
        return coded

    def _replace(self, **fields: Any) -> CodedChange:
        return self.of(super()._replace(**fields), self.cause, self.differs_from)

    __replace__ = _replace  # for `copy.replace`

    def __repr__(self) -> str:
        return repr(RunChange(*self))


def summary_of(failure: Mapping[str, Any]) -> str:
    """Return the recorded exception of a step or effect as one line: `OSError: disk full`."""
    kind, message = failure["types"][0].rpartition(":")[2], failure["message"].partition("\n")[0]
    return f"{kind}: {message}" if message else str(kind)
