"""Reads stored data: default journals, including those of 0.3.0 and 0.4.0, which have fewer marks.

The calls in a journal, as records for the verifier."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final, Protocol

from agentnode.base.ports import ClaimedTask, JournalEntry, JournalState
from agentnode.replay.default.changes.deploys import Deploys
from agentnode.replay.default.changes.verifier import Record, Role
from agentnode.replay.default.reused_keys import is_derived
from agentnode.replay.journal.call import APPROVAL, CHILD, Call, Kind, is_decision
from agentnode.replay.journal.history import Aside, History
from agentnode.replay.journal.marks import PAID, Hints, Marks, hints_in, marks_in, scope_mark
from agentnode.replay.journal.slots import Address, Note, Slot, address_in, function_of, shortened
from coord.common.journal_keys import split_key

_CLUSTER_SIGNALS: Final = ("$task:", "$workflow:", "$mailbox:", "$reply:", "$board:", "$lock:")
# The calls that follow up on a child, a request, an approval, a lock or a watch.
_FOLLOW_UP: Final = re.compile(r"wait (child \S+ \w+ \d+$|\$(reply|approval|lock):|board\.watch )")
_NO_CALLS: Final = (JournalState.SIGNAL, JournalState.SIGNAL_TAKEN, JournalState.EFFECT_NOT_DONE)
EFFECTS: Final = (JournalState.EFFECT_BEGUN, JournalState.EFFECT_DONE)
WAITS: Final = (JournalState.WAITED, JournalState.TIMED_OUT)


def role_of(kind: Kind, function: str, *, is_command: bool) -> Role:
    """Return the role of a call, unless it is a sleep or a step that reads its idempotency key."""
    if kind is not Kind.STEP:
        return Role.EFFECT if kind is Kind.EFFECT else Role.DECISION
    if function.startswith(CHILD):
        return Role.CHILD
    if not is_command:
        return Role.STEP
    if function.startswith(APPROVAL):
        return Role.DECISION
    # Applying an update twice would count twice, so it is no more repeatable than a message.
    is_write = function.startswith("board.") and not function.startswith("board.update")
    return Role.WRITE if is_write else Role.SEND


@dataclass(slots=True, eq=False, kw_only=True)
class Fact(Record):
    """A record, with what the matcher knows about its call. A call with a key has a `slot` of its
    own, whose address holds the hints from its entry."""

    slot: Slot
    entry: JournalEntry
    function: str
    marks: Marks
    source: str  # the mark of the file that recorded it; "" for release 0.3.0
    code: str  # likewise of the program; "" for release 0.4.0
    has_outcome: bool = True
    is_granted: bool | None = None  # of an approval, once it is decided or has timed out

    @property
    def hints(self) -> Hints:
        return self.slot.address.hints

    def __str__(self) -> str:
        address, is_pending = self.slot.address, self.entry.number != self.position
        name = address.identity if address.named or address.kind is Kind.WAIT else self.function
        if address.kind is Kind.WAIT and (is_pending or not self.has_outcome):
            return f"the pending wait {name!r}"
        return f"{address.kind} {name!r} of entry {self.position}"


def is_child(call: Call) -> bool:
    """Return whether a call is the step that identifies a child."""
    return call.internal and not call.named and call.identity.startswith(CHILD)


class _Path(Protocol):
    """See `Past`."""

    entries: Sequence[JournalEntry]
    calls: list[tuple[JournalEntry, str, Address | None, Note]]
    commitments: dict[str, int]
    key_reads: set[str]
    on_path: set[str]
    off_path: set[str]
    first_token: int


class FactReader:
    """Reads the calls of a path, and adds them to `deploys`."""

    def __init__(self, path: _Path, history: History, claim: ClaimedTask, deploys: Deploys) -> None:
        self._path, self._history, self._claim, self._deploys = path, history, claim, deploys
        self.deployed = "", ""  # the marks that the next step without any would inherit
        self._dropped = history.dropped_calls()
        self._dropped_scopes = set(map(scope_mark, self._dropped))

    def read(self) -> dict[str, Fact]:
        """Return the facts by their calls."""
        deploys = {
            entry.fencing_token: (marks.source, marks.code)
            for entry, _, address, _ in self._path.calls
            if address and not address.named and (marks := marks_in(address.hints.marks)).source
        }
        found: dict[str, tuple[Slot, JournalEntry]] = {}
        for entry, call, address, note in self._path.calls:
            self.deployed = deploys.get(entry.fencing_token, self.deployed)
            hints = Hints() if address is None else address.hints
            is_call = note in (Note.NONE, Note.PENDING)
            if is_call and (slot := self._slot_of(entry, call, address)) is not None:
                found[call], hints = (slot, entry), slot.address.hints
            self._deploys.add(call, hints, self.deployed)
        left = self._claim.handover
        if left is not None and left.wait_key:  # the cluster keeps this wait outside the journal
            key, hint = split_key(left.wait_key)
            entry = JournalEntry(0, JournalState.TIMED_OUT, key, b"", 0, 0, 0, "", 0, hint=hint)
            call, address, _ = call_of(entry, self._history)
            if call not in found and (slot := self._slot_of(entry, call, address)) is not None:
                found[call] = slot, entry
                self._deploys.add(call, slot.address.hints, ("", ""))
        return {call: self._fact(call, *one) for call, one in found.items()}

    def _slot_of(self, entry: JournalEntry, call: str, address: Address | None) -> Slot | None:
        """Return the slot of an entry that a replay should reach, or else None."""
        history, kind = self._history, Kind(call.partition(" ")[0])
        if entry.state in _NO_CALLS or (address is None and entry.hint):
            return None
        if kind is Kind.WAIT and not self._is_decision(entry, call):
            return None
        if address is not None and not address.named:
            slot = history.slot(address)
            return slot if slot.failure is None or call in self._path.key_reads else None
        key, identity = (
            entry.stored_key if address is None else address.identity,
            call[len(kind) + 1 :],
        )
        slot = Slot(Address(kind, True, identity, (1,), Hints()), key)
        described = history.asides.get(Aside.CALL.key(slot))
        text = entry.marks or (described.outcome.decode() if described else "")
        hints = hints_in(text) if text or address is None else address.hints
        slot.address = slot.address._replace(hints=hints)
        # An entry without hints may belong to a finished step, inside which nothing is replayed.
        return slot if hints.marks or kind is Kind.WAIT else None

    def _is_decision(self, entry: JournalEntry, call: str) -> bool:
        """Return whether the entry of a wait shows a decision that the handler has waited for."""
        if call not in self._path.commitments or call in self._cancelled:
            return False
        signals = json.loads(entry.outcome) if entry.state is JournalState.STEP else [entry.signal]
        is_own = is_decision(signals) and not _FOLLOW_UP.match(call)
        return is_own and entry.stored_key not in self._history.returned

    @cached_property
    def _cancelled(self) -> set[str]:
        return {call for _, call, _, note in self._path.calls if note is Note.CANCELLED}

    @cached_property
    def _answers(self) -> dict[str, JournalEntry]:
        """The decisions on approvals, whether or not a wait has taken them, by their signals."""
        ends = (one for one in self._path.entries if one.state in (*WAITS, JournalState.SIGNAL))
        return {one.signal or one.key: one for one in ends}

    def _fact(self, call: str, slot: Slot, entry: JournalEntry) -> Fact:
        history, address = self._history, slot.address
        marks = marks_in(address.hints.marks)
        if entry.marks and not address.named:
            ended = marks_in(hints_in(entry.marks).marks)
            marks = marks._replace(flags=marks.flags + ended.flags, arguments=ended.arguments)
        function = marks.function if address.named else function_of(address)
        function = "" if address.kind is Kind.WAIT else function
        role = role_of(address.kind, function, is_command=bool(entry.detail))
        role = Role.EFFECT if call in self._path.key_reads else role
        has_outcome = history.outcome(slot) is not None or entry.state is JournalState.EFFECT_DONE
        position = entry.number or self._path.commitments[call]
        is_retried = position < history.last_failed_attempt or (
            0 < entry.attempt < self._claim.attempt - self._claim.lost_leases and bool(entry.number)
        )
        answer = self._answers.get(entry.signal) if function.startswith(APPROVAL) else None
        is_copied = 0 < entry.fencing_token < self._path.first_token and role is not Role.STEP
        is_binding = binds_fork(entry) or (answer is not None and binds_fork(answer, answer.state))
        return Fact(
            position=position,
            role=role,
            has_key=address.named and not is_derived(slot.key),
            is_paid=PAID in marks.flags,
            is_edited=self._deploys.is_edited(call),
            is_retried=is_retried,
            is_optional=self._follows_failure(call, slot, position, role, is_retried),
            is_excused=call in self._path.off_path or (is_copied and not is_binding),
            slot=slot,
            entry=entry,
            function=function,
            marks=marks,
            source=self._deploys.of(call)[0],
            code=self._deploys.of(call)[1],
            has_outcome=has_outcome,
            is_granted=None if answer is None else _is_granted(answer),
        )

    def _follows_failure(
        self, call: str, slot: Slot, at: int, role: Role, is_retried: bool
    ) -> bool:
        """Return whether a call is on the path that a failure led to, which a retry may avoid."""
        history, cleanup = self._history, bool(slot.address.hints.cleanup)
        if marks_in(slot.address.hints.marks).scope in self._dropped_scopes:
            return True
        if call in self._path.on_path:
            return False
        if role is Role.STEP and not slot.address.named:
            was_cancelled = slot.dropped and _was_cancelled(history, slot)
            return cleanup or history.is_abandoned(at) or was_cancelled
        return (cleanup and is_retried) or history.is_abandoned(at) or call in self._dropped


def _is_granted(answer: JournalEntry) -> bool:
    with contextlib.suppress(ValueError, LookupError, TypeError):  # it has timed out
        return bool(json.loads(answer.outcome)["approved"])
    return False


def binds_fork(entry: JournalEntry, state: JournalState = JournalState.WAITED) -> bool:
    """Return whether an entry has a user's signal or approval. These are the only commitments that
    bind a fork, whose purpose is to try other code or input."""
    return entry.state is state and not entry.signal.startswith(_CLUSTER_SIGNALS)


def _was_cancelled(history: History, slot: Slot) -> bool:
    """Return whether a call was cancelled after its outcome was recorded."""
    found = history.outcome(slot)
    return found is not None and found.position != found.entry.number


def call_of(entry: JournalEntry, history: History) -> tuple[str, Address | None, Note]:
    """Return the call that an entry is about, with its address unless the entry has a plain key."""
    key = entry.stored_key
    if Aside.KEY_READ.describes(entry):
        key = entry.outcome.decode()
    if found := history.addresses[key] if key in history.addresses else address_in(key):
        return found[0].scope, *found
    state = entry.state
    kind = Kind.STEP if state is JournalState.STEP else Kind.WAIT if state in WAITS else Kind.EFFECT
    return f"{kind} {shortened(key)}", None, Note.NONE


def is_commitment(entry: JournalEntry, address: Address | None, note: Note) -> bool:
    """Return whether an entry records a commitment. Only commands have a detail."""
    if entry.state in (JournalState.SIGNAL, JournalState.SIGNAL_TAKEN):
        return False
    if Aside.KEY_READ.describes(entry):
        return True
    if entry.detail or entry.state in (*EFFECTS, JournalState.WAITED) or note is Note.PENDING:
        return True
    if address is None or address.named:
        return False
    return awaits_signal(address) or (not note and address.identity.startswith(CHILD))


def awaits_signal(address: Address) -> bool:
    return address.kind is Kind.WAIT and address.identity != "sleep"
