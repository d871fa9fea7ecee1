"""The commands of journals, and their replies."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from coord.core.base.refusal import Rejected
from coord.core.tasks.spending import Charges


class EntryState(IntEnum):
    """What an entry says. Numbers are those of coord.v1.JournalState."""

    STEP = 1  # a step has returned this outcome
    BEGUN = 2  # an effect was begun, and nobody has said how it ended
    DONE = 3  # an effect has happened, with this outcome
    NOT_DONE = 4  # an effect certainly did not happen
    # ---- written by the commands of `coord.core.waits`
    SIGNAL = 5  # a signal has come, and nobody has taken it; its key is its id
    TAKEN = 6  # a wait has taken it
    WAITED = 7  # a wait has ended with this signal
    TIMED_OUT = 8  # a wait, or a sleep, has ended because its time was over


@dataclass(slots=True)
class JournalItem:
    """One entry as its writer wants it. `repeatable`: an effect that is begun does no harm if it
    happens twice, so one of unknown outcome is begun anew."""

    task_id: str
    fencing_token: int
    key: str
    state: int  # an `EntryState`
    outcome: bytes = b""
    repeatable: bool = False
    report: Charges | None = None  # it counts whether or not the entry is written


@dataclass(slots=True)
class WriteJournal:
    items: list[JournalItem]


@dataclass(slots=True)
class ForkTask:
    """Submit a copy of a task with the first `after` entries of its journal. `payload` None: that
    of the source."""

    task_id: str
    after: int
    payload: bytes | None = None
    idempotency_key: str = ""


class Written(NamedTuple):
    """The reply to one item. `known`: the journal had the entry of that number already, and it
    stays as it is. The outcome in it is read from the state when the response is made."""

    number: int
    known: bool = False
    rejected: Rejected | None = None


class JournalWritten(NamedTuple):
    """One per item, in order."""

    items: tuple[Written, ...]
