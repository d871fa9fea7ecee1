"""The format of a strict journal, and the records that it gives the judge.

Keys have the form that `journal/slots.py` describes. A strict run fills the hints with

    site      what the branches of a fan-out share: the number of events before they began, and
              "-" with a digest of the name of the function that the handler started for them
    branch    the number of its branch, or "" for the handler's own task or thread
    function  `STRICT_HINT`, by which workers and nodes recognize the format
    state     the digest of an effect's data, since its key has none, or that of a step's node
    cleanup   `ANSWER` if the call answers a failure, or `LATE` if the handler has returned

The marks name the enclosing step, and may identify the source (`agentnode.replay.strict.edits`).
An entry under a plain key has all this in its `marks` field."""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

from agentnode.base.ports import Handover, JournalEntry, JournalState, JournalWrite
from agentnode.replay.journal.call import APPROVAL, CHILD, Kind, is_decision
from agentnode.replay.journal.history import Aside, History, aside_key
from agentnode.replay.journal.marks import Hints, hints_in, marks_in, scope_mark
from agentnode.replay.journal.slots import Address, Note, Slot, address_in, shortened
from agentnode.replay.strict.judge import Notes, Record, Standing
from coord.common.journal_keys import (
    ASIDE_KEY,
    CHILD_FOLLOW_UP,
    FORK_TOKEN,
    PARKED_KEY,
    RESOLVED_KEY,
    STRICT_HINT,
    child_call_in,
)

SLEEP: Final = "sleep"
ANSWER: Final = "x"
LATE: Final = "z"
_TAG: Final = f";{STRICT_HINT};"
_FORK_TOKEN_BYTES: Final = len(FORK_TOKEN)
_SUBJECT: Final = "the replay"
_EFFECTS: Final = (
    JournalState.EFFECT_BEGUN,
    JournalState.EFFECT_DONE,
    JournalState.EFFECT_NOT_DONE,
)
_DIGEST_CHARS: Final = 16


class Remark(StrEnum):
    """An aside about the replay. Its content is JSON."""

    ENCLOSES = "encloses"  # the key of a step that makes calls of its own
    DEFERRED = "deferred"  # the IDs of records: see `Judge.defer`
    MOVED = "moved"  # the ID of a record that is observed at this position
    KEPT = "kept"  # an item of `Notes.kept`
    STALLED = "stalled"  # the ID and scope of a record that a replay has not reached, and why
    RECOVERED = "recovered"  # a later replay has caught up
    BEGUN = "begun"  # the key and marks of an unfinished effect that begins again with other data
    REVOKED = "revoked"  # see `agentnode.replay.strict.revoking`

    @classmethod
    def of(cls, entry: JournalEntry) -> Remark | None:
        """Return the kind of an entry that is a remark."""
        is_remark = entry.stored_key.startswith(ASIDE_KEY + _SUBJECT)
        return cls(entry.key.split(" ")[-2]) if is_remark else None

    def item(self, content: object, number: int, token: int) -> JournalWrite:
        """Return the item that writes it. `number` is unique under the fencing token."""
        key = aside_key(f"{_SUBJECT} {number}", self, token)
        return JournalWrite(JournalState.STEP, key, json.dumps(content).encode())


def uses_strict_rules(entries: Iterable[JournalEntry], wait_key: str) -> bool | None:
    """Return whether a strict run has written these entries, or None if they do not show that."""
    for entry in entries:
        if _TAG in entry.hint or _TAG in entry.marks:
            return True
        is_call = entry.marks or entry.state in _EFFECTS or Aside.KEY_READ.describes(entry)
        if is_call or address_in(entry.stored_key) is not None:
            return False
    return _TAG in wait_key if address_in(wait_key) else None


def id_of(address: Address, count: int) -> str:
    """Return what the judge knows a call by. The outcome under a plain key has the count 0."""
    hints = address.hints
    return f"{marks_in(hints.marks).scope}/{address.kind} {address.identity}{hints.state}#{count}"


def name_and_data(address: Address) -> tuple[str, str]:
    """Return the name of a call, and the digest of its data."""
    name, _, digest = address.identity.rpartition(":")
    if address.named or len(digest) != _DIGEST_CHARS or digest.strip("0123456789abcdef"):
        return address.identity, address.hints.state
    return name, digest


def is_follow_up(identity: str) -> bool:
    """Return whether a key is that of a call with which the SDK starts or awaits a child."""
    found = CHILD_FOLLOW_UP.match(identity)
    return found is not None and found[1] != "cancel"


@dataclass(slots=True, eq=False, kw_only=True)
class Stored(Record):
    """A record with its place in the journal. `number` is 0 for a wait that has no entry."""

    slot: Slot
    number: int

    def __str__(self) -> str:
        kind, _, name = self.name.partition(" ")
        if kind == Kind.WAIT and not self.has_outcome:
            return f"the pending wait {name!r}"
        return f"{kind} {name!r} of entry {self.number}"


class Past:
    """What earlier executions of the handler have left."""

    def __init__(
        self, entries: Sequence[JournalEntry], history: History, left: Handover | None, source: str
    ) -> None:
        self.entries, self._history = entries, history
        self.records: dict[str, list[Stored]] = defaultdict(list)  # by the enclosing step's mark
        self.notes = Notes()
        self.parked: dict[str, Any] | None = None  # the note that awaits an operator
        self.kept_reasons: set[str] = set()
        self.kept_edits: set[str] = set()
        self.stalls: Counter[str] = Counter()
        self.stalled_in: str | None = None  # a scope, while `explain` reports a stall there
        self.effects: dict[str, tuple[JournalEntry, Hints]] = {}  # by key
        self.rerun_effects: set[str] = set()  # the keys of those not begun again since a rerun
        self.failed_effects: set[str] = set()  # the keys of those whose failures are final
        self._parked_token = 0
        self.repeats: dict[Slot, int] = {}  # the positions of the failures that were dropped
        self.enclosing: dict[Slot, int] = {}  # with the number of the remark
        self._open: dict[Slot, int] = {}  # with the number of the entry that shows the call
        self._moved: dict[str, int] = {}
        for entry in entries:
            self._read(entry, source)
        if left is not None and left.wait_key:
            self._read_pending(left.wait_key)
        self._end = 1 if left is None else left.journal_length + 1
        self._add_outcomes()
        self._add_open_calls()
        for records in self.records.values():
            self._link_cancellations(records)
        if FORK_TOKEN in [one.outcome[:_FORK_TOKEN_BYTES] for one in entries]:
            self._skip_replaced_children()

    def _read(self, entry: JournalEntry, source: str) -> None:
        key, history = entry.stored_key, self._history
        if entry.state in _EFFECTS:
            self.effects[key] = entry, hints_in(entry.marks)
        elif (remark := Remark.of(entry)) is not None:
            self._read_remark(remark, entry)
        elif Aside.KEY_READ.describes(entry):
            self._open[self._slot_in(entry.outcome.decode())] = entry.number
        elif key.startswith(PARKED_KEY):
            self.parked, self._parked_token = json.loads(entry.outcome), entry.fencing_token
        elif key.startswith(RESOLVED_KEY) and self.parked is not None:
            self._read_decision(self.parked, entry, source)
            self.parked = None
        elif found := history.addresses.get(key):
            slot = history.slot(found[0])
            if found[1] in (Note.PENDING, Note.DEADLINE):
                self._open[slot] = entry.number
            elif found[1] in (Note.FAILED, Note.CANCELLED) and slot.dropped:
                self.repeats.setdefault(slot, entry.number)
                if slot.address.kind is Kind.WAIT:
                    self._open.pop(slot, None)

    def _slot_in(self, key: str) -> Slot:
        found = address_in(key)
        assert found is not None
        return self._history.slot(found[0])

    def _read_pending(self, key: str) -> None:
        if address_in(key) is not None:
            self._open.setdefault(self._slot_in(key), 0)
        elif "\x1f" not in key:
            self._open.setdefault(_plain_slot(Kind.WAIT, key, Hints()), 0)

    def _read_remark(self, remark: Remark, entry: JournalEntry) -> None:
        content = json.loads(entry.outcome)
        match remark:
            case Remark.ENCLOSES:
                self.enclosing[self._slot_in(content)] = entry.number
            case Remark.DEFERRED:
                self.notes.deferred.update(dict.fromkeys(content, entry.number))
            case Remark.MOVED:
                self._moved[content] = entry.number
            case Remark.KEPT:
                self.notes.kept[content[0]] = content[1]
            case Remark.STALLED:
                self.stalls[content[0]] += 1
                self.stalled_in = content[1] if entry is self.entries[-1] else None
            case Remark.BEGUN:
                self.effects[content[0]] = self.effects[content[0]][0], hints_in(content[1])

    def _read_decision(self, note: dict[str, Any], decision: JournalEntry, source: str) -> None:
        """See `parking.note_of`. The client writes the note for a retry from a step."""
        notes = self.notes
        self.stalls.clear()
        is_kept = json.loads(decision.outcome) == "keep"
        if is_kept or note.get("drop"):
            self.kept_edits.update(note.get("edits", ()))
        if is_kept:
            self.kept_reasons.add(note["reason"])
            notes.kept.update(note.get("kept", {}))
            if note.get("unordered"):
                notes.unordered_until = decision.number
            notes.skipped.update(note.get("skipped", ()))
            if note.get("source") == source:  # the decision says nothing about later edits
                names = note.get("names", {}).items()
                notes.kept_names.update({new: (old, decision.number) for new, old in names})
                if not note.get("by_values"):
                    notes.kept_in_order.update(new for new, _ in names)
        elif note.get("drop") != [] or "from" in note:
            starts = [*note.get("drop", ()), *note["passes"], *note.get("from", ())]
            notes.reruns.append(range(min(starts, default=decision.number), decision.number))
            notes.kept_names.clear()
            notes.kept_in_order.clear()
            passed = set(note["passes"])
            self.rerun_effects.update(
                key
                for key, (entry, _) in self.effects.items()
                if entry.number in passed and entry.fencing_token <= self._parked_token
            )

    def _add_outcomes(self) -> None:
        history = self._history
        cancelled: dict[tuple[Kind, str], int] = {}
        for slot in history.slots.values():
            address = slot.address
            if slot.failure is not None:
                self._add(slot, *slot.failure, address.counts[-1]).is_cancellation = slot.cancelled
                if slot.cancelled:
                    cancelled[address.kind, address.identity] = slot.failure.position
            elif not address.named and (found := history.outcome(slot)):
                self._add(slot, *found, address.counts[-1])
        for (kind, key), (position, entry) in history.outcomes.items():
            if not entry.hint:
                hints = self.effects[key][1] if kind is Kind.EFFECT else hints_in(entry.marks)
                record = self._add(_plain_slot(kind, key, hints), position, entry, 0)
                if cancelled.get((kind, record.slot.address.identity), 0) > position:
                    self.records[marks_in(hints.marks).scope].pop()  # the cancellation replaces it

    def _add_open_calls(self) -> None:
        history = self._history
        for key, (entry, hints) in self.effects.items():
            if entry.state is not JournalState.EFFECT_NOT_DONE:
                self._open[_plain_slot(Kind.EFFECT, key, hints)] = entry.number
        failed = {slot.scope for slot in history.failures.values()}
        for slot, number in self._open.items():
            if slot.scope in failed and slot.address.kind is Kind.EFFECT:
                self.failed_effects.add(slot.key)
            if slot.scope not in failed and not history.outcome(slot):
                self._add(slot, number, None, 0 if slot.address.named else slot.address.counts[-1])
        for slot, number in reversed(self.enclosing.items()):  # inner steps first
            is_unfinished = not (slot.failure or history.outcome(slot) or slot in self._open)
            if is_unfinished and self.records.get(scope_mark(slot.scope)):
                self._add(slot, number, None, slot.address.counts[-1])

    def _add(self, slot: Slot, position: int, entry: JournalEntry | None, count: int) -> Stored:
        address = slot.address
        name, data = name_and_data(address)
        record = Stored(
            id=id_of(address, count),
            name=f"{address.kind} {name}",
            data=data,
            branch=address.hints.branch if address.hints.function else "unknown",
            function="".join(address.hints.site.partition("-")[1:]),
            began_at=_began_at(address.hints),
            position=position or self._end,
            is_action=address.kind is not Kind.WAIT and _is_action(address, name, entry),
            has_outcome=entry is not None,
            is_decision=_is_decision(address, name, entry),
            is_follow_up=address.named and is_follow_up(name),
            is_answer=address.hints.cleanup == ANSWER,
            is_late=address.hints.cleanup == LATE,
            standing=Standing.REQUIRED,
            slot=slot,
            number=position if entry is None else entry.number,
        )
        if entry is not None:
            record.position = max(position, self._moved.get(record.id, 0))
        self.records[marks_in(address.hints.marks).scope].append(record)
        return record

    def _skip_replaced_children(self) -> None:
        """A fork replaces a child that its source has lost by giving the call another token. The
        copied calls that started and awaited the former child are then never made again."""
        calls = [(one, *child_call_in(one.stored_key)) for one in self.entries]
        tokens = {one.outcome for one, name, _ in calls if not name and one.key.startswith(CHILD)}
        replaced: set[str] = set()
        for entry, token, what in calls:
            if what == "start" and json.dumps(token).encode() not in tokens:
                replaced.add(token)
                if not entry.hint:  # otherwise the entry has no child's ID
                    replaced.add(json.loads(entry.outcome))
        for record in self.records.get("", ()):
            if child_call_in(record.slot.address.identity)[0] in replaced:
                self.notes.skipped.add(record.id)

    @staticmethod
    def _link_cancellations(records: list[Stored]) -> None:
        """See `FailureRules.describe_cancellation`."""
        if not any(one.is_cancellation for one in records):
            return
        observed_at = {"": 0}
        for record in sorted(records, key=lambda one: one.position):
            if record.is_cancellation and record.slot.failure is not None:
                content = json.loads(record.slot.failure.entry.outcome)
                if (position := observed_at.get(content["after"])) is not None:
                    record.made_before = max(1, position + content["began_after"])
            if record.has_outcome:
                observed_at[record.slot.scope] = record.position


def _plain_slot(kind: Kind, key: str, hints: Hints) -> Slot:
    return Slot(Address(kind, True, shortened(key), (1,), hints), key)


def _began_at(hints: Hints) -> int:
    count = hints.site.partition("-")[0]
    return int(count) if count.isdigit() else 0


def _is_action(address: Address, name: str, entry: JournalEntry | None) -> bool:
    is_command = entry is not None and bool(entry.detail)
    is_child = name.startswith(CHILD) and not is_follow_up(name)
    return address.kind is Kind.EFFECT or is_command or is_child


def _is_decision(address: Address, name: str, entry: JournalEntry | None) -> bool:
    """A child counts too, because a person may have rejected something inside it."""
    if address.kind is not Kind.WAIT:
        return not address.named and name.startswith((APPROVAL, CHILD))
    if address.named:
        return not is_follow_up(name)
    signal = "" if entry is None else entry.signal
    return name != SLEEP and (not signal or is_decision([signal]))
