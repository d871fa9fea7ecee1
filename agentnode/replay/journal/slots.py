"""Slots: the place of one call in the journal, and the keys of the entries about it.

The outcome of a call with a key is stored under that key. Everything else is stored under

    IDENTITY[#COUNT][ (NOTE)] <unit separator> NOTE;TOKEN;KIND;NAMED;COUNTS;HINTS...

The client shows the first part as the entry's `key` and the rest as its `hint`. Notes are ordinary
step entries, so they need no support from the cluster."""

from __future__ import annotations

import functools
from enum import StrEnum
from typing import Final, NamedTuple

from agentnode.base.ports import JournalEntry
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.marks import SEPARATOR, Hints, digest
from coord.common.journal_keys import HINT_MARK

_MAX_IDENTITY_CHARS: Final = 180  # leaves space for the hints, even in four-byte characters


class Note(StrEnum):
    """What an entry says about a call, apart from its outcome."""

    NONE = ""
    FAILED = "failed"
    CANCELLED = "cancelled"
    ABSORBED = "absorbed"  # the function was cancelled, but returned or raised something else
    DEADLINE = "deadline"  # of a wait that overlaps other calls
    PENDING = "pending"  # the wait has begun, and the cluster would not tell the next worker
    ENDED = "ended"  # marks the moment at which an effect ended, if it overlapped other calls
    SIGNAL = "signal"  # the wait received the signal that a cancelled wait had taken
    RETURNED = "returned"  # the wait took a message that no call observed, and sent it back


class Address(NamedTuple):
    """What the journal knows a call by. `counts` says how many calls of this identity had started,
    for each of the groups of a legacy journal. The last one counts them all."""

    kind: Kind
    named: bool
    identity: str
    counts: tuple[int, ...]
    hints: Hints

    @property
    def label(self) -> str:
        """The identity, and its count from the second call on."""
        count = self.counts[-1]
        return self.identity if count == 1 else f"{self.identity}#{count}"

    @property
    def scope(self) -> str:
        """The name of the call within its task, which does not depend on hints."""
        return f"{self.kind} {self.identity if self.named else self.label}"

    def key(self, note: Note = Note.NONE, token: int = 0) -> str:
        """Return the key of an entry about this call. A call whose failure was dropped may fail
        again, so such notes include the fencing `token`."""
        kind, named, _, counts, hints = self
        return self.label + _after_label(note, token, kind, named, counts, hints)


@functools.lru_cache(1_024)
def _after_label(
    note: Note, token: int, kind: Kind, named: bool, counts: tuple[int, ...], hints: Hints
) -> str:
    """Return the rest of a key, which the calls from one line usually share."""
    fields = note, str(token or ""), kind, "01"[named], ",".join(map(str, counts))
    shown = f" ({note})" if note else ""
    return shown + HINT_MARK + ";".join(fields + hints[:-1]) + hints.marks


def shortened(identity: str) -> str:
    """Return an identity that fits into a key together with its hints."""
    if len(identity) <= _MAX_IDENTITY_CHARS:
        return identity
    return identity[: _MAX_IDENTITY_CHARS - 12] + digest(identity, 12)


def address_in(key: str) -> tuple[Address, Note] | None:
    """Return what a key is about, or None if it is a plain key."""
    shown, mark, hint = key.rpartition(HINT_MARK)
    if not mark:
        return None
    try:
        hint, separator, marks = hint.partition(SEPARATOR)
        text, _, kind, named, listed, *hints = *hint.split(";"), separator + marks
        note, counts = Note(text), tuple(map(int, listed.split(",")))
        label = shown.removesuffix(f" ({note})") if note else shown
        identity = label if counts[-1] == 1 else label.removesuffix(f"#{counts[-1]}")
        return Address(Kind(kind), named == "1", identity, counts, Hints(*hints)), note
    except TypeError, ValueError:
        return None


class Recorded(NamedTuple):
    """An entry, and its position in the order in which the handler observes outcomes."""

    position: int
    entry: JournalEntry


class Slot:
    """What is known about one call. `key` is that of its outcome. A `failure`, which may be a
    cancellation, takes precedence over the outcome."""

    __slots__ = (
        "absorbs",
        "address",
        "alias",
        "cancelled",
        "deadline_ms",
        "dropped",
        "failure",
        "hints",
        "is_paid",
        "key",
        "pending_at",
        "taken",
    )

    def __init__(self, address: Address, key: str) -> None:
        self.address = address
        self.key = key
        self.alias = ""  # if set, it stands for the call in its idempotency key
        self.failure: Recorded | None = None
        self.cancelled = False
        self.absorbs = 0  # so many cancellations came before its outcome or failure
        self.dropped = False  # an earlier failure no longer counts
        self.deadline_ms: int | None = None  # of a wait, in cluster time
        self.pending_at = 0  # the position of the note that a wait has begun
        self.taken = False  # by a call of this run
        self.hints: Hints | None = None  # of a call with a key, if its entry is to record them
        self.is_paid = False  # it has recorded a model call or a charge in this run

    @property
    def scope(self) -> str:
        """The part of their identity that calls inside this one share."""
        return self.address.scope


def function_of(address: Address) -> str:
    """Return the function's name in the address of a step without a key."""
    return address.identity.rpartition(":")[0] or address.identity[:-12]
