"""What the journal of a task says about its calls, and which failures still count."""

from __future__ import annotations

import json
import math
from collections import deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from enum import StrEnum
from typing import Final

from agentnode.base.ports import Handover, JournalEntry, JournalState, JournalWrite
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.marks import digest
from agentnode.replay.journal.slots import Address, Note, Recorded, Slot, address_in
from coord.client.journal_types import ACTED_ON, is_aside, summary_of
from coord.common import journal_keys
from coord.common.journal_keys import (
    ASIDE_KEY,
    HINT_MARK,
    OBSERVED_HINT,
    PARKED_KEY,
    RESOLVED_KEY,
    UNLOCKED_HINT,
    UNOBSERVED_KEY,
)

PATH_KEY: Final = f"path{HINT_MARK}path;"
KEY_READ: Final = journal_keys.KEY_READ
CONTEXT_READ: Final = journal_keys.CONTEXT_READ  # followed by the attribute
GENERATED_KEY: Final = f"generated defaults{HINT_MARK}generated;"
PATCH_HINT: Final = journal_keys.PATCH_HINT
_NOTES: Final = (PATH_KEY, PARKED_KEY, RESOLVED_KEY)
BACKOFF_KEY: Final = f"backoff{HINT_MARK}backoff;"  # see `agentnode.replay.calls.tries`
DROP_KEY: Final = journal_keys.DROP_KEY
_NO_CALLS: Final = (UNOBSERVED_KEY, KEY_READ, CONTEXT_READ, BACKOFF_KEY)
_RESTART: Final = journal_keys.RESTART_KEY  # written by the cluster
_INHERITED: Final = journal_keys.INHERITED  # likewise
_OUTCOMES: Final = {
    JournalState.STEP: Kind.STEP,
    JournalState.EFFECT_DONE: Kind.EFFECT,
    JournalState.WAITED: Kind.WAIT,
    JournalState.TIMED_OUT: Kind.WAIT,
}
_MAX_RAISED_CHARS: Final = 200
_UNFINISHED: Final = (JournalState.EFFECT_BEGUN, JournalState.EFFECT_NOT_DONE)


def aside_key(subject: str, what: str, number: int) -> str:
    """Return the key of an aside."""
    return f"{ASIDE_KEY}{subject}: {what} {number}{HINT_MARK}{OBSERVED_HINT}"


class Aside(StrEnum):
    """What an aside says about a call: see `ASIDE_KEY`."""

    CALL = "call"  # the hints of a wait or message with a key, whose entry the cluster writes
    KEY_READ = "key read"  # the address of a step that has read its idempotency key
    RETRIED = "retried"  # the `Call.target` of an atomic step after its failure under this token
    ENCLOSES = "encloses"  # a step has started an atomic one, which its failure does not undo
    UNREAD = "unread"  # the value of a step, which did not match its annotation
    GENERATED = "generated"  # the values of `Call.generated`
    CHANGES = "changes"  # see `agentnode.replay.journal.mutations`
    CHATS = "gemini chats"  # which of its chats a call has added messages to
    MESSAGES = "messages"  # see `agentnode.replay.strict.agent_objects`

    def key(self, slot: Slot, token: int = 0) -> str:
        """Return the key of its entry. The changes of a step belong to one fencing `token`."""
        return aside_key(slot.scope, self, token)

    def describes(self, entry: JournalEntry) -> bool:
        """Return whether an entry is an aside of this kind, without a token."""
        return is_aside(entry) and entry.key.endswith(f": {self} 0")

    def item(self, slot: Slot, content: bytes, token: int = 0) -> JournalWrite:
        """Return the item that writes it."""
        return JournalWrite(JournalState.STEP, self.key(slot, token), content)


def failure_id(key: str) -> str:
    """Return the short name by which other entries refer to the failure under a key."""
    return digest(key, 8)


def drop_entry(
    keys: Iterable[str], *, attempt_failed: bool, token: int, acted_on: Sequence[str] = ()
) -> tuple[str, bytes]:
    """Return the key and content of an entry that drops the failures under `keys`. If the attempt
    has failed, it also drops those after the last success. `acted_on` (see `Raised`) is for
    explanations. It shares the list, because the entry's format has no other field."""
    listed = [*map(failure_id, keys), *[ACTED_ON + one for one in acted_on]]
    content = json.dumps({"attempt_failed": attempt_failed, "failures": listed})
    return f"{DROP_KEY}{token};{digest(content)}", content.encode()


def _effects_with_notes(entries: Sequence[JournalEntry]) -> set[str]:
    """Return the keys of the effects whose position is that of a note."""
    notes = (entry for entry in entries if entry.hint.startswith(f"{Note.ENDED};"))
    return {json.loads(note.outcome) for note in notes}


def _effects_that_ended_late(entries: Sequence[JournalEntry]) -> set[str]:
    """Return the keys of the effects that ended after a later entry was written."""
    found, earliest_ms = set(), math.inf
    for entry in reversed(entries):
        if entry.state is JournalState.EFFECT_DONE and entry.written_unix_ms > earliest_ms:
            found.add(entry.stored_key)
        if entry.fencing_token:  # it is not a signal
            earliest_ms = min(earliest_ms, entry.written_unix_ms)
    return found


class History:
    """An index of the journal. If it `is_exact`, an entry drops only the failures that it lists."""

    def __init__(self, *, is_exact: bool = False) -> None:
        self._is_exact = is_exact
        self.outcomes: dict[tuple[Kind, str], Recorded] = {}
        self.slots: dict[Address, Slot] = {}
        self.addresses: dict[str, tuple[Address, Note] | None] = {}  # the keys parsed so far
        self.identities: set[str] = set()  # of the slots
        self.unfinished_effects: set[str] = set()
        self.begun_effects: list[JournalEntry] = []  # earlier runs may have made them happen
        self.signals: dict[str, deque[JournalEntry]] = {}  # not taken yet, by name
        self.failures: dict[str, Slot] = {}  # those that count, by the key of their entry
        self.restart: JournalEntry | None = None  # it holds the input from `ctx.restart`
        self.inherited: dict[str, bytes] = {}  # outcomes of the children of a fork's source, by ID
        self.returned: set[str] = set()  # the keys of messages that went back to their mailboxes
        self.collected: dict[str, list[JournalEntry]] = {}  # see `agentnode.replay.calls.batches`
        self.notes: list[JournalEntry] = []  # about parking, and operators' decisions
        self.observed_sizes: list[int] = []  # see `agentnode.replay.calls.observed`
        self.asides: dict[str, JournalEntry] = {}  # by their keys
        self.generated: dict[str, bytes] = {}  # see `agentnode.replay.calls.generated`
        self.patches: dict[str, bool] = {}
        self.unlocked: set[int] = set()  # see `agentnode.replay.calls.locks`
        self.failed_under: dict[str, int] = {}  # by call, the token of its last dropped failure
        self.has_plain_steps = False
        self.last_failed_attempt = 0  # the position at which an attempt last failed
        self.last_success = 0  # the position of the last step, effect or signal
        self._passed_on: dict[str, Slot] = {}  # the wait that got a signal, by the key of the giver
        self._abandoned: list[range] = []
        self._effect_failures: dict[tuple[str, int], bytes] = {}  # by identity and fencing token

    def load(self, entries: Sequence[JournalEntry]) -> None:
        """Index the journal that earlier runs have left."""
        self.begun_effects = [one for one in entries if one.state is JournalState.EFFECT_BEGUN]
        noted, late = _effects_with_notes(entries), _effects_that_ended_late(entries)
        for entry in entries:
            if entry.hint.startswith(OBSERVED_HINT):
                if is_aside(entry):
                    self.asides[entry.stored_key] = entry
                else:
                    self.observed_sizes.append(entry.outcome_bytes)
                continue
            if entry.stored_key.endswith(_INHERITED):
                self.inherited[entry.key.split(" ")[1]] = entry.outcome
                continue
            if entry.stored_key.startswith(GENERATED_KEY):
                self.generated[entry.stored_key] = entry.outcome
                continue
            last_success = self.last_success
            self.learn(entry)
            if entry.state is JournalState.EFFECT_DONE:
                key = entry.stored_key
                if key in noted or key in late:
                    # It kept the number of its announcement. Counting it as a success there would
                    # revive failures that were dropped before it ended.
                    self.last_success = last_success
                if key in late and key not in noted:
                    # It ended after its worker had lost the task. No handler has observed it, so
                    # it is treated as new when one does.
                    del self.outcomes[Kind.EFFECT, key]

    def learn(self, entry: JournalEntry) -> None:
        """Index the next entry of the journal."""
        key, state = entry.stored_key, entry.state
        if state is JournalState.SIGNAL:
            self.signals.setdefault(entry.signal, deque()).append(entry)
        elif state in _UNFINISHED:
            self.unfinished_effects.add(key)
        elif key == _RESTART:
            self.restart = entry
        elif key.startswith(_NOTES):
            self.notes.append(entry)
        elif entry.hint == PATCH_HINT:
            self.patches[entry.key] = json.loads(entry.outcome)
        elif entry.hint.startswith(UNLOCKED_HINT):
            self.unlocked.add(int(entry.hint.removeprefix(UNLOCKED_HINT)))
            self.last_success = entry.number
        elif key.startswith(DROP_KEY):
            self._drop(entry.number, **json.loads(entry.outcome))
        elif state in _OUTCOMES and not key.startswith(_NO_CALLS):
            self._learn_outcome(entry)

    def _learn_outcome(self, entry: JournalEntry) -> None:
        key, state = entry.stored_key, entry.state
        found = self.addresses[key] = address_in(key)
        address, note = found or (None, Note.NONE)
        if address is not None and note:
            self._note(self.slot(address), note, entry)
            return
        if address is not None:
            self.slot(address)
        elif state is JournalState.STEP:
            self.has_plain_steps = True
        self.outcomes[_OUTCOMES[state], key] = Recorded(entry.number, entry)
        if state is not JournalState.TIMED_OUT:
            self.last_success = entry.number

    def has_calls(self, left: Handover | None) -> bool:
        """Return whether earlier runs have left anything about a call."""
        is_recorded = self.slots or self.outcomes or self.unfinished_effects or self.asides
        return bool(is_recorded or (left and left.wait_key))

    def slot(self, address: Address) -> Slot:
        """Return the slot with this address. It is created if the journal has none."""
        found = self.slots.get(address)
        if found is None:
            key = address.identity if address.named else address.key()
            found = self.slots[address] = Slot(address, key)
            self.identities.add(address.identity)
        return found

    def outcome(self, slot: Slot) -> Recorded | None:
        """Return the outcome of a call, if it has one."""
        return self.outcomes.get((slot.address.kind, slot.key))

    def raised_by(self, identity: str, token: int) -> str:
        """Return the first exception that an effect raised under a fencing token, in one line."""
        record = self._effect_failures.get((identity, token))
        if record is None:
            return ""
        return summary_of(json.loads(record))[:_MAX_RAISED_CHARS]

    def has_last_failed(self, slot: Slot) -> bool:
        """Return whether a call's last run has failed without an effect, and that was dropped."""
        token = self.failed_under.get(slot.scope)
        if token is None or Aside.ENCLOSES.key(slot) in self.asides:
            return False
        return Aside.RETRIED.key(slot, token) not in self.asides

    def is_abandoned(self, position: int) -> bool:
        """Return whether an entry was made between a dropped failure and the end of its attempt. A
        retry may take another path than the one that led there."""
        return any(position in span for span in self._abandoned)

    def spare_signals(self) -> Iterator[tuple[Slot, str]]:
        """Yield the waits that took a signal at the moment they were cancelled, with its name. A
        wait with a key keeps the signal for its next call."""
        for slot in self.failures.values():
            address = slot.address
            if address.kind is Kind.WAIT and not address.named and slot.key not in self._passed_on:
                found = self.outcome(slot)
                if found is None or found.entry.stored_key in self.returned:
                    continue
                if found.entry.state is JournalState.WAITED:
                    yield slot, found.entry.signal

    def _receivers(self, key: str) -> Iterator[Slot]:
        """Yield the waits that have got the signal of a wait, one from the other."""
        signal = self.outcomes[Kind.WAIT, key].entry
        while (slot := self._passed_on.get(key)) is not None:
            found = self.outcome(slot)
            if found is None or found.entry is not signal:
                return
            yield slot
            key = slot.key

    def _take_back(self, key: str) -> None:
        for slot in list(self._receivers(key)):
            del self.outcomes[Kind.WAIT, slot.key]
            self._passed_on.pop(slot.key, None)
        self._passed_on.pop(key, None)

    def _note(self, slot: Slot, note: Note, entry: JournalEntry) -> None:
        if note is Note.DEADLINE:
            slot.deadline_ms = json.loads(entry.outcome)
        elif note is Note.ABSORBED:
            slot.absorbs = json.loads(entry.outcome)
        elif note is Note.RETURNED:
            self.returned.add(json.loads(entry.outcome))
        elif note is Note.ENDED:
            at = Kind.EFFECT, json.loads(entry.outcome)
            if at in self.outcomes:
                self.outcomes[at] = self.outcomes[at]._replace(position=entry.number)
                self.last_success = entry.number
        elif note is Note.SIGNAL:
            source, key = json.loads(entry.outcome)
            self._take_back(source)
            self._passed_on.pop(key, None)
            self._passed_on[source] = slot
            signal = self.outcomes[Kind.WAIT, source].entry
            self.outcomes[Kind.WAIT, key] = Recorded(entry.number, signal)
            self.last_success = entry.number
        elif note is Note.PENDING:
            slot.pending_at = entry.number
        else:
            if slot.failure is not None:
                del self.failures[slot.failure.entry.stored_key]
            slot.failure, slot.cancelled = Recorded(entry.number, entry), note is Note.CANCELLED
            self.failures[entry.stored_key] = slot
            if slot.address.kind is Kind.EFFECT and note is Note.FAILED:
                at_token = slot.address.identity, entry.fencing_token
                self._effect_failures.setdefault(at_token, entry.outcome)

    def _drop(self, position: int, attempt_failed: bool, failures: Collection[str]) -> None:
        listed, first = set(failures), position
        for key, slot in reversed(self.failures.items()):
            if slot.failure is not None and failure_id(key) in listed:
                listed.update(json.loads(slot.failure.entry.outcome).get("caused_by", ()))
        for key, slot in list(self.failures.items()):
            assert slot.failure is not None
            at = slot.failure.position
            # A cancellation after a dropped failure was its consequence, as in a TaskGroup.
            follows = at > self.last_success or (slot.cancelled and at > first)
            is_dropped = failure_id(key) in listed or (
                attempt_failed and follows and not self._is_exact
            )
            if is_dropped and slot.key not in self._passed_on:
                first = min(first, at)
                self.drop(slot)
        self._abandoned.append(range(first, position))
        if attempt_failed:
            self.last_failed_attempt = position

    def drop(self, slot: Slot) -> None:
        """Forget the failure of a call, so that it runs again."""
        assert slot.failure is not None
        del self.failures[slot.failure.entry.stored_key]
        self.failed_under[slot.scope] = slot.failure.entry.fencing_token
        outcome = self.outcome(slot)
        if outcome is None:
            slot.absorbs = 0
        elif outcome.position < slot.failure.position:  # it was cancelled before it was observed
            at = slot.address.kind, slot.key
            self.outcomes[at] = outcome._replace(position=slot.failure.position)
        slot.failure, slot.cancelled, slot.dropped = None, False, True
