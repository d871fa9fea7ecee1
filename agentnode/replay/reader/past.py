"""Reads stored data: the calls in a default journal, as records for the strict judge.

Two kinds of record need not be reached:

- Those that a failed attempt made after a failure which its retry repeats. An action among them,
  such as a refund, stays required until the run has continued past it.
- Those inside a finished step. Some entries do not name their enclosing step: those of 0.3.0 and
  earlier, the failures of calls with a key, and the calls of the SDK and its adapters. These are
  *unscoped*, and count as the handler's own until a step turns up that may enclose them."""

from __future__ import annotations

import json
import re
from bisect import bisect
from collections.abc import Iterable, Sequence
from typing import Final

from agentnode.base.ports import ClaimedTask, Handover, JournalEntry, JournalState
from agentnode.replay.execution.escaping import child_in
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.history import DROP_KEY, PATH_KEY, Aside, History
from agentnode.replay.journal.marks import hints_in, marks_in
from agentnode.replay.journal.slots import Address, Note, Slot, address_in
from agentnode.replay.strict.judge import Record
from agentnode.replay.strict.records import Past, Stored
from coord.common.journal_keys import CHILD_FOLLOW_UP

READER: Final = "reader"  # the mark `code` of the entries that this package has written
_UNKNOWN: Final = "unknown"  # equals no branch of the run, and none of their functions
_CALLS: Final = (JournalState.STEP, JournalState.WAITED, JournalState.TIMED_OUT)
_SIGNALS: Final = (JournalState.SIGNAL, JournalState.SIGNAL_TAKEN)
_STEP_SCOPE: Final = re.compile(r"step (?P<identity>.+?)(?:#(?P<count>\d+))?")


def has_plain_calls(entries: Iterable[JournalEntry], wait_key: str) -> bool:
    """Return whether a journal without hints has calls. No strict run begins with such a call."""
    is_waiting = bool(wait_key) and "\x1f" not in wait_key
    return is_waiting or any(one.state in _CALLS and not one.hint for one in entries)


def predates_journals(claim: ClaimedTask) -> bool:
    """Return whether a task's last attempt was below feature level 4, when effects were in the
    key-value store. The cluster knows neither the number nor the end of such an attempt. The same
    is true of a task that was released unstarted, but that has not failed."""
    left = claim.handover
    if left is None or left.attempt or left.ended_unix_ms or not claim.is_spared:
        return False
    return claim.attempt > 1 or bool(left.reason)


def id_in(address: Address, count: int) -> str:
    """Return what the judge knows a call by. The outcome under a plain key has the count 0."""
    return f"{address.kind} {address.identity}#{count}"


class DefaultPast(Past):
    """`slots` has the calls without a key, by their `Slot.scope`. `stamps` has those of the
    programs that recorded them, each of which begins with the version of Python."""

    def __init__(
        self, entries: Sequence[JournalEntry], history: History, left: Handover | None, source: str
    ) -> None:
        self.slots: dict[str, Slot] = {}
        self.unscoped: set[Record] = set()
        self.stamps: set[str] = set()
        self._kept: dict[str, str] = {}  # changed calls, and the calls whose outcomes they get
        self._off_path: set[str] = set()
        self._marked_since = 0  # the number of the first entry that shows its source
        super().__init__(entries, history, left, source)
        self._excuse_abandoned()

    def _read(self, entry: JournalEntry, source: str) -> None:
        super()._read(entry, source)
        is_key_read = Aside.KEY_READ.describes(entry)
        found = address_in(entry.outcome.decode() if is_key_read else entry.stored_key)
        hints = hints_in(entry.marks) if found is None else found[0].hints
        if (marks := marks_in(hints.marks)).source:
            self._marked_since = self._marked_since or entry.number
            if marks.program_stamp and marks.code != READER:
                self.stamps.add(marks.program_stamp)
        if entry.stored_key.startswith(PATH_KEY):
            note = json.loads(entry.outcome)
            self._off_path.update(note.get("inserted", ()), note.get("off", ()))
            self._off_path.difference_update(note.get("on", ()))
            self._kept.update(note.get("kept", {}))

    def kept_pairs(self) -> list[tuple[Address, Slot]] | None:
        """Return the changed calls to which an operator has given the outcomes of other calls, each
        with that outcome's slot. Return None unless those are all steps without a key."""
        pairs = []
        for changed, original in self._kept.items():
            slot = self.slots.get(original)
            if slot is None or slot.address.kind is not Kind.STEP or slot.failure is not None:
                return None
            if not (self._history.outcome(slot) and (found := _STEP_SCOPE.fullmatch(changed))):
                return None
            counts = (int(found["count"] or 1),)
            pairs.append((slot.address._replace(identity=found["identity"], counts=counts), slot))
        return pairs

    def _add_outcomes(self) -> None:
        """A call that ran again after a failure may have a second slot, with other hints."""
        for slot in self._history.slots.values():
            earlier = None if slot.address.named else self.slots.setdefault(slot.scope, slot)
            if earlier is not None and not (earlier.failure or self._history.outcome(earlier)):
                self.slots[slot.scope] = slot
        for slot in list(self._open):
            if (current := self.slots.get(slot.scope, slot)) is not slot:
                self._open.setdefault(current, self._open.pop(slot))
        super()._add_outcomes()

    def _add(self, slot: Slot, position: int, entry: JournalEntry | None, count: int) -> Stored:
        address = slot.address
        if (
            address.named
            and (aside := self._history.asides.get(Aside.CALL.key(slot)))
            and not count
        ):
            address = address._replace(hints=hints_in(aside.outcome.decode()))
            slot = Slot(address, slot.key)
        record = super()._add(slot, position, entry, count)
        record.id, record.branch, record.function = id_in(address, count), _UNKNOWN, _UNKNOWN
        if address.named:
            record.data = ""
        if entry is not None:
            record.position = max(position, self._moved.get(record.id, 0))
        is_marked = address.hints.marks or (
            not address.named and 0 < self._marked_since <= position
        )
        if address.kind is not Kind.WAIT and not is_marked:
            self.unscoped.add(record)
        return record

    @staticmethod
    def _link_cancellations(records: list[Stored]) -> None:
        """Only the reader's own cancellations say what came before them."""

        def is_linked(one: Stored) -> bool:
            failure = one.slot.failure if one.is_cancellation else None
            return failure is None or "after" in json.loads(failure.entry.outcome)

        Past._link_cancellations([*filter(is_linked, records)])

    def _excuse_abandoned(self) -> None:
        history = self._history
        records = [one for scope in self.records.values() for one in scope]
        drops = [one.number for one in self.entries if one.stored_key.startswith(DROP_KEY)]
        last = max((one.position for one in records), default=0)
        for record in records:
            is_wait = record.slot.address.kind is Kind.WAIT
            if history.is_abandoned(at := record.position):
                is_optional = not record.is_action or drops[bisect(drops, at)] < last
            else:
                is_optional = (
                    is_wait and not record.has_outcome and at < history.last_failed_attempt
                )
            if is_optional or record.slot.scope in self._off_path:
                self.notes.skipped.add(record.id)
                self.unscoped.discard(record)


def handled_children(entries: Iterable[JournalEntry]) -> set[str]:
    """Return the IDs of the children whose failures the handler has caught, and followed with
    another call. The default rules dropped such a failure too, but did not retry the child."""
    handled, seen = set[str](), set[str]()
    for entry in entries:
        key = entry.stored_key
        if child := child_in(key):
            seen.add(child)
        elif seen and key.startswith(DROP_KEY):
            if json.loads(entry.outcome)["attempt_failed"]:
                seen.clear()
        elif seen and entry.state not in _SIGNALS and not CHILD_FOLLOW_UP.match(entry.key):
            found = address_in(key)
            if not entry.hint if found is None else found[1] is not Note.CANCELLED:
                handled |= seen
                seen.clear()
    return handled
